//! Reads the command line of `jmx_exporter`, and the connection settings of a rules file.

use std::path::Path;
use std::sync::Arc;

use jmx::session::Target;
use jmx_rules::JmxConfig;
use jmx_rules::config::{JmxTls, Naming, StoreFile};
use keystore::{KeystoreError, NameCheck, Store, TlsOptions, foreign_ciphers};
use management::settings::yaml::read_file;
use management::{ConfigError, Environment, Location};

use super::args::{Args, JmxArgs};
use super::pulled::{PulledConfig, PulledKind};
use super::{Config, Fingerprint, Mode, invalid_flag, is_listen};

pub(super) fn load(
    args: &Args,
    jmx: &JmxArgs,
    env: &dyn Environment,
) -> Result<Config, ConfigError> {
    let path = jmx.file.as_path();
    let rules = rules_file(path, args, env)?;
    let mut warnings = Vec::new();
    if rules.address.is_none() {
        let message = "hostPort or jmxUrl is missing: expected the address of the JVM, such as \
                       `hostPort: localhost:9999`";
        if !jmx.agent {
            return Err(file_error(path, message));
        }
        warnings.push(format!(
            "{}: {message}. Only a Java agent needs none",
            path.display()
        ));
    }
    let bare = jmx.listen.bytes().all(|byte| byte.is_ascii_digit());
    let listen = if bare {
        format!(":{}", jmx.listen)
    } else {
        jmx.listen.clone()
    };
    if !is_listen(&listen) {
        return Err(invalid_flag(
            "[HOST:]PORT",
            &jmx.listen,
            "PORT or HOST:PORT",
        ));
    }
    let target = target(path, &rules)?;
    let http = &rules.http;
    let mut config = Config::new(Mode::Jmx, args, &listen, &http.metrics_path);
    config.web.tls = http_tls(path, &rules)?;
    config.web.users = http.basic.iter().cloned().collect();
    let pulled = PulledConfig {
        name: "jmx".to_owned(),
        labels: Vec::new(),
        timeout: rules.scrape_timeout,
        start_delay: rules.start_delay,
        fingerprint: Fingerprint::of_rules(path, &rules, env),
        kind: PulledKind::Jmx {
            target,
            addressing: super::Addressing::Unstated,
            rules: Arc::new(rules),
        },
    };

    Ok(Config {
        pulled: vec![pulled],
        watched: Some(jmx.file.clone()),
        warnings,
        ..config
    })
}

/// Reads and compiles a rules file.
///
/// # Errors
/// With the file's name, line and key.
pub(super) fn rules_file(
    path: &Path,
    args: &Args,
    env: &dyn Environment,
) -> Result<JmxConfig, ConfigError> {
    let mut rules = JmxConfig::parse(path, &read_file(path)?, env)?;
    super::place(path, &mut rules.warnings);
    let http = rules
        .http
        .tls
        .iter()
        .map(|tls| ("httpServer.ssl", &tls.ciphers));
    for (key, ciphers) in http.chain([("ssl", &rules.tls.ciphers)]) {
        let foreign = foreign_ciphers(ciphers);
        let warning = |name| {
            format!(
                "{}: {key}.ciphers: {name} is left out, because only TLS 1.3 and TLS 1.2 with \
                 forward secrecy are supported",
                path.display()
            )
        };
        rules.warnings.extend(foreign.map(warning));
    }
    Ok(with_flags(rules, args))
}

/// Applies the flags that hold for all rules, with or without a file.
pub(super) fn with_flags(mut rules: JmxConfig, args: &Args) -> JmxConfig {
    // Only `jmx_0.20` is applied, because an explicit `--naming jmx_1.x` cannot be distinguished from the default.
    if args.naming == "jmx_0.20" {
        rules.naming = Naming::V0;
    }
    rules.jvm_metrics |= args.jvm_metrics && rules.follows_jvm_metrics_flag;
    rules
}

/// The JVM that a rules file names. Without an address, the host is empty.
///
/// # Errors
/// A key store cannot be used, or the address contains an invalid RMI stub.
pub(super) fn target(path: &Path, rules: &JmxConfig) -> Result<Target, ConfigError> {
    let refused = |message: String| file_error(path, &message);
    let place = match &rules.address {
        Some(address) => Target::from_address(address).map_err(|error| refused(error.0))?,
        None => Target::new("", 0),
    };
    let tls = client_tls(&rules.tls).map_err(|error| refused(format!("ssl: {error}")))?;
    let credentials = rules.username.clone().zip(rules.password.clone());
    Ok(Target {
        credentials,
        registry_tls: rules.tls.registry,
        tls,
        ..place
    })
}

fn client_tls(tls: &JmxTls) -> Result<Option<Arc<rustls::ClientConfig>>, KeystoreError> {
    if !tls.enabled {
        return Ok(None);
    }
    let options = TlsOptions {
        key_store: tls.key_store.as_ref().map(store),
        trust_store: tls.trust_store.as_ref().map(store),
        protocols: tls.protocols.clone(),
        ciphers: tls.ciphers.clone(),
        ..TlsOptions::default()
    };
    options.client(NameCheck::Never).map(Arc::new).map(Some)
}

fn http_tls(
    path: &Path,
    rules: &JmxConfig,
) -> Result<Option<Arc<rustls::ServerConfig>>, ConfigError> {
    let Some(tls) = &rules.http.tls else {
        return Ok(None);
    };
    let mut options = TlsOptions {
        key_store: Some(store(&tls.key_store)),
        alias: Some(tls.alias.clone()),
        trust_store: tls.trust_store.as_ref().map(store),
        protocols: tls.protocols.clone(),
        ciphers: tls.ciphers.clone(),
        mutual: tls.mutual,
    };
    let mut server = options.server();
    if matches!(server, Err(KeystoreError::NoKey { .. })) {
        // `jmx_exporter` requires an alias, but then uses any key of the store.
        options.alias = None;
        server = options.server();
    }
    let server = server.map_err(|error| file_error(path, &format!("httpServer.ssl: {error}")))?;
    Ok(Some(Arc::new(server)))
}

fn file_error(path: &Path, message: &str) -> ConfigError {
    ConfigError::message(Location::File(path.to_owned(), None), message)
}

fn store(file: &StoreFile) -> Store {
    Store {
        path: file.path.clone(),
        key_path: None,
        type_name: file.kind.clone(),
        password: file.password.clone(),
    }
}

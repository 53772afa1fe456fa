//! Reads the inputs and modules of the configuration file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::jmx::attach::Selector;
use ::jmx::session::Target;
use ::jmx::url::Address;
use exposition::labels::is_label_name;
use exposition::source::REPLICA;
use jmx_rules::JmxConfig;
use keystore::NameCheck;
use management::settings::Field;
use management::settings::values::Entries;
use management::{ConfigError, Environment};
use nix::unistd::Pid;

use super::keys::inputs::{
    AttachKeys, JmxKeys, JsonKeys, ModuleKeys, PulledKeys, PulledSource, RegistryKeys, RulesKeys,
    TargetKeys,
};
use super::pulled::{JsonConfig, ModuleConfig, PulledConfig, PulledKind};
use super::remote::{Addressing, RemoteKind, addressing, credentials, remote};
use super::{Args, Fingerprint, jmx, mapping, web};

/// An input that is pulled.
pub(super) fn pulled(
    index: usize,
    source: PulledSource,
    at: &Field<'_>,
    args: &Args,
    env: &dyn Environment,
) -> Result<PulledConfig, ConfigError> {
    let kind = kind_of(source, at, args, env, RemoteKind::Input)?;
    let rules = kind.rules();
    let keys: PulledKeys = at.deserialize()?;
    let name = match keys.name {
        Some(name) => name,
        None => format!("{}-{index}", at.at("type").text()?),
    };
    let timeout = keys.timeout.map(|time| time.0);
    let start_delay = keys.start_delay.map(|time| time.0);
    let labels = labels(keys.labels, &at.at("labels"))?;
    if kind.addressing() == Addressing::Replicas && labels.iter().any(|(name, _)| name == REPLICA) {
        return Err(at
            .at("labels")
            .error("`replicas: true` sets the label `replica`: give yours another name"));
    }
    Ok(PulledConfig {
        name,
        labels,
        timeout: timeout.or_else(|| rules?.scrape_timeout),
        start_delay: start_delay
            .or_else(|| Some(rules?.start_delay))
            .unwrap_or_default(),
        fingerprint: Fingerprint::of_field(at, rules, env),
        kind,
    })
}

/// Reads an input that is pulled, or a module of `/probe`.
fn kind_of(
    source: PulledSource,
    at: &Field<'_>,
    args: &Args,
    env: &dyn Environment,
    remote_kind: RemoteKind,
) -> Result<PulledKind, ConfigError> {
    match source {
        PulledSource::Jmx => {
            let (path, rules) = rules(at, args, env)?;
            let target = jmx_target(at, &path, &rules, env, remote_kind)?;
            let addressing = addressing(at, remote_kind)?;
            if addressing == Addressing::Replicas && target.stub.is_some() {
                return Err(at.at("replicas").error(
                    "an address with a stub leads to only one JVM: give the target as HOST:PORT",
                ));
            }
            Ok(PulledKind::Jmx {
                target,
                addressing,
                rules,
            })
        }
        PulledSource::Attach => {
            let (_, rules) = rules(at, args, env)?;
            let process = process(at)?;
            Ok(PulledKind::Attach { process, rules })
        }
        PulledSource::Jolokia => {
            let (_, rules) = rules(at, args, env)?;
            let remote = remote(at, env, remote_kind)?;
            Ok(PulledKind::Jolokia { remote, rules })
        }
        PulledSource::Prometheus => Ok(PulledKind::Prometheus {
            remote: remote(at, env, remote_kind)?,
            is_sidecar: false,
        }),
        PulledSource::Json => {
            let keys: JsonKeys = at.deserialize()?;
            let remote = remote(at, env, remote_kind)?;
            let mapping = keys.mapping.map(|path| mapping(&path.0)).transpose()?;
            Ok(PulledKind::Json(JsonConfig {
                remote,
                mapping: Arc::new(mapping.unwrap_or_default()),
                prefix: keys.prefix,
                strict: keys.strict,
            }))
        }
    }
}

/// The rules file of an input; without one, all beans by their default names.
pub(super) fn rules(
    at: &Field<'_>,
    args: &Args,
    env: &dyn Environment,
) -> Result<(PathBuf, Arc<JmxConfig>), ConfigError> {
    let keys: RulesKeys = at.deserialize()?;
    let path = keys.rules.map(|path| path.0);
    let rules = match &path {
        Some(path) => jmx::rules_file(path, args, env)?,
        None => jmx::with_flags(JmxConfig::parse(at.file(), "", env)?, args),
    };
    let path = path.unwrap_or_else(|| at.file().to_owned());
    Ok((path, Arc::new(rules)))
}

/// Settings of the rules file, replaced by those of the input.
fn jmx_target(
    at: &Field<'_>,
    path: &Path,
    rules: &JmxConfig,
    env: &dyn Environment,
    remote_kind: RemoteKind,
) -> Result<Target, ConfigError> {
    let mut target = jmx::target(path, rules)?;
    if remote_kind == RemoteKind::Input {
        let read = |text: &str| {
            let address = Address::from_host_port(text)
                .or_else(|_| Address::from_url(text))
                .ok()?;
            Target::from_address(&address).ok()
        };
        let expected = "HOST:PORT, or service:jmx:rmi:///jndi/rmi://HOST:PORT/jmxrmi";
        if let Some(address) = at.deserialize::<TargetKeys>()?.target {
            let place = address.field(at).value(expected, read)?;
            target.host = place.host;
            target.port = place.port;
            target.bound = place.bound;
            target.stub = place.stub;
        } else if rules.address.is_none() {
            return Err(at.error(
                "target is missing: expected HOST:PORT of the JVM, here or as `hostPort` in \
                 the rules file",
            ));
        }
    }
    if let Some(login) = credentials(at, env)? {
        target.credentials = Some(login);
    }
    let keys: JmxKeys = at.deserialize()?;
    if let Some(advertised) = keys.advertised_host {
        target.advertised_host = advertised;
    }
    if let Some(tls) = keys.tls {
        let tls = tls.field(at);
        let options = web::tls_options(&tls, env)?;
        target.registry_tls = tls.deserialize::<RegistryKeys>()?.registry;
        let config = options.client(NameCheck::Never);
        target.tls = Some(Arc::new(config.map_err(|error| tls.error(error))?));
    }
    Ok(target)
}

fn process(at: &Field<'_>) -> Result<Selector, ConfigError> {
    let keys: AttachKeys = at.deserialize()?;
    match (keys.pid, keys.command) {
        (Some(pid), None) => Ok(Selector::Pid(Pid::from_raw(pid.to_u32().cast_signed()))),
        (None, Some(pattern)) => Ok(Selector::Pattern(pattern.0)),
        _ => Err(at.error(
            "expected either pid or command, but not both, to choose the process of the JVM",
        )),
    }
}

/// Labels of all series of an input, in the order of their names.
fn labels(
    Entries(mut labels): Entries<String>,
    at: &Field<'_>,
) -> Result<Vec<(String, String)>, ConfigError> {
    let good = |name: &str| is_label_name(name) && !name.starts_with("__");
    if let Some((name, _)) = labels.iter().find(|(name, _)| !good(name)) {
        let found = format!("the label name `{name}`");
        let expected = "letters, digits and `_`, without a digit or `__` at the beginning";
        return Err(at.at(name).unexpected(found, expected));
    }
    labels.sort();
    Ok(labels)
}

/// Modules of `/probe`.
pub(super) fn modules(
    section: &Field<'_>,
    args: &Args,
    env: &dyn Environment,
) -> Result<Vec<ModuleConfig>, ConfigError> {
    let mut modules = Vec::new();
    for (name, at) in section.entries()? {
        let keys: ModuleKeys = at.deserialize()?;
        let kind = kind_of(keys.r#type.0, &at, args, env, RemoteKind::Module)?;
        modules.push(ModuleConfig {
            name: name.text.clone(),
            fingerprint: Fingerprint::of_field(&at, kind.rules(), env),
            kind,
        });
    }
    Ok(modules)
}

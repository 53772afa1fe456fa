//! Settings of inputs that are read over HTTP.

use std::net::SocketAddr;
use std::sync::Arc;

use keystore::{NameCheck, TlsOptions};
use management::settings::Field;
use management::settings::yaml::Key;
use management::{ConfigError, Environment, Secret};

use super::keys::inputs::{HttpKeys, LoginKeys, PathKeys, ReplicaKeys, UrlKeys};
use super::web;

/// An HTTP endpoint that is scraped.
#[derive(Clone, Debug)]
pub struct Remote {
    /// Whole URL.
    pub url: String,
    /// User and password.
    pub credentials: Option<(String, Secret)>,
    /// Further headers.
    pub headers: Vec<(String, String)>,
    /// TLS settings for `https` URLs.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    pub addressing: Addressing,
}

/// Whether the addresses of an input's host are separate replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addressing {
    /// The configuration does not say. Several private addresses are replicas.
    Unstated,
    /// All addresses lead to the same metrics.
    OneServer,
    /// Each address is a process of its own.
    Replicas,
    /// One of those processes.
    Replica(SocketAddr),
}

/// Whether the configuration contains the host and port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RemoteKind {
    Input,
    /// Host and port come with the request.
    Module,
}

// === impl Remote ===

impl Remote {
    /// Scheme, host and port: a path or parameter may be secret.
    pub(super) fn origin(&self) -> String {
        let rest = self.url.find("://").map_or(0, |at| at + 3);
        let end = self.url[rest..].find(['/', '?', '#', '\\']);
        self.url[..end.map_or(self.url.len(), |end| rest + end)].to_owned()
    }

    /// The URL's `host:port`.
    pub(crate) fn authority(&self) -> Option<String> {
        let url = reqwest::Url::parse(&self.url).ok()?;
        Some(format!(
            "{}:{}",
            url.host_str()?,
            url.port_or_known_default()?
        ))
    }

    /// Replaces host and port of the URL.
    pub(super) fn place(&mut self, host: &str, port: u16) {
        let (scheme, rest) = self.url.split_once("://").unwrap_or(("http", &self.url));
        let path = rest.find('/').map_or("", |at| &rest[at..]);
        let host = if host.contains(':') {
            format!("[{host}]")
        } else {
            host.to_owned()
        };
        self.url = format!("{scheme}://{host}:{port}{path}");
    }
}

/// Reads the key `replicas`. A target of `/probe` is always one server.
pub(super) fn addressing(
    at: &Field<'_>,
    remote_kind: RemoteKind,
) -> Result<Addressing, ConfigError> {
    if remote_kind == RemoteKind::Module {
        return Ok(Addressing::OneServer);
    }
    Ok(match at.deserialize::<ReplicaKeys>()?.replicas {
        None => Addressing::Unstated,
        Some(false) => Addressing::OneServer,
        Some(true) => Addressing::Replicas,
    })
}

/// Reads the URL of an input, and the settings of its requests.
pub(super) fn remote(
    at: &Field<'_>,
    env: &dyn Environment,
    remote_kind: RemoteKind,
) -> Result<Remote, ConfigError> {
    let addressing = addressing(at, remote_kind)?;
    let url = match remote_kind {
        RemoteKind::Input => {
            let UrlKeys { url } = at.deserialize()?;
            let url = url.ok_or_else(|| {
                at.error("url is missing: expected the http or https address to read from")
            })?;
            checked_url(&at.at("url"), &url)?
        }
        RemoteKind::Module => {
            let PathKeys { https, path } = at.deserialize()?;
            let scheme = if https { "https" } else { "http" };
            if !path.starts_with('/') {
                return Err(at.error("path must begin with /"));
            }
            checked_url(at, &format!("{scheme}://target{path}"))?
        }
    };
    let credentials = credentials(at, env)?;
    let keys: HttpKeys = at.deserialize()?;
    let headers = match keys.headers {
        Some(section) => headers(&section.field(at))?,
        None => Vec::new(),
    };
    let options = match keys.tls {
        Some(tls) => web::tls_options(&tls.field(at), env)?,
        None => TlsOptions::default(),
    };
    let tls = if url.starts_with("https://") {
        let config = options.client(NameCheck::Always);
        Some(Arc::new(
            config.map_err(|error| at.error(format!("tls: {error}")))?,
        ))
    } else {
        None
    };
    Ok(Remote {
        url,
        credentials,
        headers,
        tls,
        addressing,
    })
}

pub(super) fn credentials(
    at: &Field<'_>,
    env: &dyn Environment,
) -> Result<Option<(String, Secret)>, ConfigError> {
    let keys: LoginKeys = at.deserialize()?;
    let file = keys.password_file.map(|path| path.0);
    match (
        keys.username,
        at.secret("password", keys.password, file, env)?,
    ) {
        (Some(name), Some(password)) => Ok(Some((name, password))),
        (None, None) => Ok(None),
        _ => Err(at.error("username and password belong together: only one of them is set")),
    }
}

/// Validates a URL, which must not contain a user. Errors omit the parts that may be secret: a password, or a token in
/// the query.
fn checked_url(at: &Field<'_>, text: &str) -> Result<String, ConfigError> {
    let plain = text.bytes().all(|byte| byte.is_ascii_graphic());
    let url = reqwest::Url::parse(text).ok().filter(|url| {
        // The parser silently fixes incomplete URLs, but the requested URL must be the configured one.
        let begins = text.starts_with("http://") || text.starts_with("https://");
        let hostless = text
            .split_once("://")
            .is_none_or(|(_, rest)| rest.starts_with('/'));
        plain && begins && !hostless && url.has_host()
    });
    let Some(url) = url else {
        let found = match text.split_once("://") {
            Some((scheme, _)) if scheme.len() < 16 => format!("`{scheme}://…`"),
            _ => "`…`".to_owned(),
        };
        return Err(at.unexpected(
            found,
            "a URL that begins with http:// or https:// and has no spaces",
        ));
    };
    if !url.username().is_empty() || url.password().is_some() {
        return Err(at.error(
            "the URL contains a user name or password: use the keys `username` and \
             `password` instead",
        ));
    }
    Ok(text.to_owned())
}

fn headers(at: &Field<'_>) -> Result<Vec<(String, String)>, ConfigError> {
    let header = |(name, value): (&Key, Field<'_>)| {
        // Without the space, YAML makes the value a part of the name, which the error below would show.
        if name.text.contains([':', '=']) {
            return Err(at.error("invalid HTTP header: write `NAME: VALUE`, with a space"));
        }
        let text = value.written().filter(|_| !value.node().is_null());
        let good = axum::http::HeaderName::try_from(&name.text).is_ok()
            && text.is_some_and(|text| axum::http::HeaderValue::try_from(text).is_ok());
        // A value may be a secret.
        let bad = || value.error("invalid HTTP header: check its name and its value");
        text.filter(|_| good)
            .map(|text| (name.text.clone(), text.to_owned()))
            .ok_or_else(bad)
    };
    at.entries()?.into_iter().map(header).collect()
}

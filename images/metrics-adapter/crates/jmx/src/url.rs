//! Addresses of JMX servers: `service:jmx:rmi:…`, as configurations and attach mode give them.

#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::session::Target;
use crate::rmi::Remote;

/// Longest stub in base64; one with a socket factory has about a thousand bytes.
const STUB_CHARACTERS_MAX: usize = 64 * 1024;

/// Port of an RMI registry where none is named.
const REGISTRY_PORT: u16 = 1099;

/// Where a JVM is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// `hostPort`, or `service:jmx:rmi:///jndi/rmi://HOST:PORT/NAME`: a registry is queried.
    Registry {
        /// Host of the registry; the brackets of an IPv6 address are taken off.
        host: String,
        /// Port of the registry.
        port: u16,
        /// Name bound there, usually `jmxrmi`.
        bound: String,
    },
    /// `service:jmx:rmi://…/stub/BASE64`: the serialised stub itself.
    Stub(String),
}

/// The form that an address should have, or what is wrong with its stub.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct AddressError(pub String);

// === impl Address ===

impl Address {
    /// Reads `HOST:PORT`.
    ///
    /// # Errors
    /// Says what was expected.
    pub fn from_host_port(text: &str) -> Result<Self, AddressError> {
        Self::registry(text, "jmxrmi")
    }

    /// Reads a `JMXServiceURL`. Only RMI is supported.
    ///
    /// # Errors
    /// Says what was expected.
    pub fn from_url(text: &str) -> Result<Self, AddressError> {
        let expected = "service:jmx:rmi:///jndi/rmi://HOST:PORT/jmxrmi";
        let malformed = || AddressError(expected.to_owned());
        let rest = text.strip_prefix("service:jmx:").ok_or_else(malformed)?;
        let (protocol, rest) = rest.split_once("://").ok_or_else(malformed)?;
        if protocol != "rmi" {
            return Err(AddressError(format!(
                "{expected}; the protocol {protocol} is not supported, only rmi"
            )));
        }
        // Between the slashes is where the server binds; a client has no use for it.
        let (_, path) = rest.split_once('/').ok_or_else(malformed)?;
        if let Some(stub) = path.strip_prefix("stub/") {
            return Ok(Self::Stub(stub.to_owned()));
        }
        let jndi = path.strip_prefix("jndi/").ok_or_else(malformed)?;
        let registry = jndi.strip_prefix("rmi://").ok_or_else(|| {
            AddressError(format!("{expected}; only RMI registries are supported"))
        })?;
        let (host_port, bound) = registry.split_once('/').unwrap_or((registry, ""));
        if bound.is_empty() {
            return Err(malformed());
        }
        Self::registry(host_port, bound)
    }

    fn registry(host_port: &str, bound: &str) -> Result<Self, AddressError> {
        let (host, port) =
            split_host_port(host_port).ok_or_else(|| AddressError("HOST:PORT".to_owned()))?;
        let bound = bound.to_owned();
        Ok(Self::Registry { host, port, bound })
    }
}

fn split_host_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, rest) = rest.split_once(']')?;
            (host, rest.strip_prefix(':'))
        }
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    let port = match port {
        Some(port) => port.parse().ok().filter(|port| *port > 0)?,
        None if host.is_empty() || host.bytes().all(|byte| byte.is_ascii_digit()) => return None,
        None => REGISTRY_PORT,
    };
    if host.contains(['/', '@', ' ']) {
        return None;
    }
    let host = if host.is_empty() { "localhost" } else { host };
    Some((host.to_owned(), port))
}

// === impl Target ===

impl Target {
    /// The address in a `JMXServiceURL`, without TLS and login. A URL has the name of an object in a registry, or a
    /// serialised stub. For a stub, the host is that of the URL, or else the one in the stub.
    ///
    /// # Errors
    /// The reason why the URL is invalid, or that its protocol (`jmxmp`, `iiop`, `remote+http` or `t3`) is not
    /// supported.
    pub fn from_url(url: &str) -> Result<Self, AddressError> {
        let mut target = Self::from_address(&Address::from_url(url)?)?;
        let server = url
            .strip_prefix("service:jmx:rmi://")
            .and_then(|rest| rest.split('/').next());
        if target.stub.is_some()
            && let Some(server) = server.filter(|server| !server.is_empty())
        {
            target.host = host(server).to_owned();
        }
        Ok(target)
    }

    /// The target of an address of a configuration.
    ///
    /// # Errors
    /// Says what is wrong with a stub.
    pub fn from_address(address: &Address) -> Result<Self, AddressError> {
        match address {
            Address::Registry { host, port, bound } => Ok(Self {
                bound: bound.clone(),
                ..Self::new(host, *port)
            }),
            Address::Stub(stub) => {
                if stub.len() > STUB_CHARACTERS_MAX {
                    return Err(AddressError(format!(
                        "the stub in the address is longer than {STUB_CHARACTERS_MAX} characters"
                    )));
                }
                let stub = STANDARD.decode(stub.trim()).map_err(|error| {
                    AddressError(format!(
                        "the stub in the address is not valid base64: {error}"
                    ))
                })?;
                let remote =
                    Remote::from_serialized(&stub).map_err(|error| AddressError(error.0))?;
                Ok(Self {
                    stub: Some(stub),
                    ..Self::new(&remote.host, remote.port)
                })
            }
        }
    }
}

/// `host`, `host:port` or `[v6]:port` without its port.
fn host(server: &str) -> &str {
    match server.rfind(']') {
        Some(end) => &server[..=end],
        None => server.split(':').next().unwrap_or(server),
    }
}

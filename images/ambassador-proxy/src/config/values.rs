//! Reads single values of a pool, such as numbers, durations and addresses.
//!
//! If a value is not valid, each function returns what it expects, and the caller adds the file, the line and the key.
//! Values that nutcracker accepts have the same meaning here. `tests/it/config.rs` lists the exceptions.

use std::path::PathBuf;
use std::time::Duration;

use management::settings::Expected;
use routing::config::{Address, Listen, ServerConfig};

/// Longest path of a Unix socket that the kernel accepts, in bytes.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Largest number that nutcracker accepts.
pub(super) const NUMBER_MAX: u32 = i32::MAX.unsigned_abs();
pub(super) const LISTEN_FORM: &str = "host:port with a port from 1 to 65535, or /path with an \
    optional octal mode up to 0777";
pub(super) const SERVER_FORM: &str =
    "host:port:weight or /path:weight, with an optional name after a space";
pub(super) const SHARD_FORM: &str = "the name from `sentinel monitor`, with an optional :weight, and an optional name after a space";

/// Reads a number as nutcracker does: only digits, without a sign or spaces. Leading zeros are ignored.
pub(super) fn digits(text: &str) -> Option<u32> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number = text.parse().ok()?;
    (number <= NUMBER_MAX).then_some(number)
}

/// Reads a number that is at least `min`.
pub(super) fn number(text: &str, min: u32) -> Result<u32, Expected> {
    digits(text)
        .filter(|number| *number >= min)
        .ok_or_else(|| Expected(format!("a whole number from {min} to {NUMBER_MAX}")))
}

pub(super) fn hash_tag(text: &str) -> Result<[u8; 2], Expected> {
    let bytes = text.as_bytes();
    bytes
        .try_into()
        .map_err(|_| "exactly two characters, such as \"{}\"".into())
}

/// Reads a duration with a unit. Without a unit it is in milliseconds, as for nutcracker.
pub(super) fn duration(text: &str) -> Result<Duration, Expected> {
    if let Some(milliseconds) = digits(text) {
        return Ok(Duration::from_millis(milliseconds.into()));
    }
    management::duration::parse(text).map_err(|_| {
        Expected(format!(
            "milliseconds as a whole number up to {NUMBER_MAX}, or with a unit: 400ms, 2s, 1m"
        ))
    })
}

pub(super) fn port(text: &str) -> Option<u16> {
    digits(text)
        .and_then(|port| u16::try_from(port).ok())
        .filter(|port| *port > 0)
}

pub(super) fn socket_path(text: &str) -> Result<PathBuf, Expected> {
    if text.len() > SOCKET_PATH_BYTES_MAX {
        return Err(Expected(format!(
            "a socket path of at most {SOCKET_PATH_BYTES_MAX} bytes"
        )));
    }
    Ok(PathBuf::from(text))
}

/// Reads a host name or IP address, and removes the brackets of an IPv6 address.
pub(super) fn host(text: &str) -> Option<&str> {
    let inner = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .unwrap_or(text);
    let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || "[]/".contains(c);
    (!inner.is_empty() && !inner.contains(is_forbidden)).then_some(inner)
}

/// Reads the address on which clients connect.
pub(super) fn listen(text: &str) -> Result<Listen, Expected> {
    if text.starts_with('/') {
        // The mode 0 means that the permissions are not changed. nutcracker reads it in the same way.
        let (path, mode) = text.rsplit_once(' ').unwrap_or((text, "0"));
        let octal = mode.bytes().all(|byte| (b'0'..=b'7').contains(&byte));
        let mode = u32::from_str_radix(mode, 8)
            .ok()
            .filter(|mode| octal && *mode <= 0o777)
            .ok_or(LISTEN_FORM)?;
        return Ok(Listen::Unix {
            path: socket_path(path)?,
            mode: Some(mode).filter(|m| *m > 0),
        });
    }
    let (name, number) = text.rsplit_once(':').ok_or(LISTEN_FORM)?;
    let (host, port) = host(name).zip(port(number)).ok_or(LISTEN_FORM)?;
    Ok(Listen::Tcp {
        host: host.into(),
        port,
    })
}

/// Reads a server, such as `10.0.0.1:6379:1 name`. `line` is its line in the file.
///
/// The text is split from its end, because an IPv6 address has colons too.
pub(super) fn server(text: &str, line: u64) -> Result<ServerConfig, Expected> {
    let (address_and_weight, name) = match text.rsplit_once(' ') {
        Some((before, name)) => (before, Some(name)),
        None => (text, None),
    };
    if name == Some("") {
        return Err("a name after the space, or no space at the end".into());
    }
    let (address_text, weight) = address_and_weight.rsplit_once(':').ok_or(SERVER_FORM)?;
    let (address, default_label) = address(address_text)?;
    let weight = digits(weight).filter(|weight| *weight > 0);
    let weight = weight
        .ok_or_else(|| Expected(format!("a weight from 1 to {NUMBER_MAX} ({SERVER_FORM})")))?;
    let label = name.map_or(default_label, str::to_owned);
    Ok(ServerConfig {
        label,
        name_given: name.is_some(),
        address,
        weight,
        line,
    })
}

/// Reads a Sentinel, or a node of a cluster, for which the weight may be left out.
pub(super) fn seed_server(text: &str, line: u64) -> Result<ServerConfig, Expected> {
    let with_weight = match text.rsplit_once(' ') {
        Some((address, name)) => format!("{address}:1 {name}"),
        None => format!("{text}:1"),
    };
    server(text, line)
        .or_else(|_| server(&with_weight, line))
        .map_err(|_| "host:port with a port from 1 to 65535".into())
}

/// Reads a shard that Sentinels manage, such as `main-1` or `main-1:2 name`.
pub(super) fn shard(text: &str, line: u64) -> Result<ServerConfig, Expected> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let (first, name) = match words[..] {
        [first] => (first, None),
        [first, name] => (first, Some(name)),
        _ => return Err(SHARD_FORM.into()),
    };
    let (primary, weight) = first.rsplit_once(':').unwrap_or((first, "1"));
    let is_address = primary
        .rsplit_once(':')
        .is_some_and(|(_, end)| port(end).is_some());
    let weight = number(weight, 1)
        .ok()
        .filter(|_| !primary.is_empty() && !is_address);
    Ok(ServerConfig {
        label: name.unwrap_or(primary).to_owned(),
        name_given: true,
        address: Address::unknown_primary(primary),
        weight: weight.ok_or(SHARD_FORM)?,
        line,
    })
}

/// Reads the address of a server. Also returns the label that the server has without a name.
pub(super) fn address(text: &str) -> Result<(Address, String), Expected> {
    if text.starts_with('/') {
        if text.contains(':') {
            return Err(SERVER_FORM.into());
        }
        // nutcracker's label of a Unix socket ends with the colon that stands before the weight.
        return Ok((Address::Unix(socket_path(text)?), format!("{text}:")));
    }
    let (name, number) = text.rsplit_once(':').ok_or(SERVER_FORM)?;
    let host = host(name).ok_or(SERVER_FORM)?;
    let port =
        port(number).ok_or_else(|| Expected(format!("a port from 1 to 65535 ({SERVER_FORM})")))?;
    // The label of a server has no port if that is 11211, so that nutcracker and libmemcached place keys in the same
    // way. Any other port is in the label as it is written in the file.
    let label = if port == 11211 {
        host.into()
    } else {
        format!("{host}:{number}")
    };
    let host = host.to_owned();
    Ok((Address::Tcp { host, port }, label))
}

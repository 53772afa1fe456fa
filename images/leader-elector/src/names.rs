//! The syntax of names and addresses, which flags, peer lists, the API and the backends share.

use std::net::Ipv6Addr;

use raft_leases::election::NAME_BYTES_MAX;

/// Whether this can be the name of an election, a candidate or a member: 1 to 253 letters, digits
/// and any of `- _ . : @`, but not only dots. Every backend can use such a name in its keys.
pub(crate) fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:@".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.bytes().all(is_allowed)
        && !text.bytes().all(|byte| byte == b'.')
}

/// Whether a text can be the name of a holder. In contrast to elections, slashes are allowed, as in
/// `namespace/pod`.
pub(crate) fn is_holder(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:@/".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Whether Kubernetes accepts the name of an object.
pub(crate) fn is_dns_name(name: &str) -> bool {
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_label = |label: &str| {
        label.bytes().next().is_some_and(is_alphanumeric)
            && label.bytes().next_back().is_some_and(is_alphanumeric)
            && label
                .bytes()
                .all(|byte| is_alphanumeric(byte) || byte == b'-')
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Writes `host:port`, with an IPv6 address in brackets.
pub(crate) fn join_host_port(host: &str, port: u16) -> String {
    if host.contains(':') {
        return format!("[{host}]:{port}");
    }
    format!("{host}:{port}")
}

/// Splits `host:port`. Removes the brackets of an IPv6 address.
pub(crate) fn host_port(text: &str) -> Option<(&str, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let port = port.parse().ok()?;
    if let Some(rest) = host.strip_prefix('[') {
        let address = rest.strip_suffix(']')?;
        address.parse::<Ipv6Addr>().ok()?;
        return Some((address, port));
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    let is_valid = !host.is_empty() && host.bytes().all(is_allowed);
    is_valid.then_some((host, port))
}

//! Parses the addresses on which the images listen.

use std::net::{Ipv6Addr, SocketAddr};

/// Describes a valid address in error messages.
pub const EXPECTED: &str =
    "an address and a port, such as 127.0.0.1:9600 or [::1]:9600, or :9600 for all addresses";

/// Error: a text is not a listen address.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("expected {EXPECTED}")]
pub struct InvalidAddress;

/// Parses `IP:PORT` or `:PORT`. The latter yields `[::]`, on which our listeners serve both IPv4 and IPv6.
///
/// # Errors
/// The text has neither form.
pub fn parse(text: &str) -> Result<SocketAddr, InvalidAddress> {
    match text.strip_prefix(':').map(str::parse::<u16>) {
        Some(Ok(port)) => Ok(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))),
        _ => text.parse().map_err(|_| InvalidAddress),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_without_a_host_changes_its_spelling() {
        assert_eq!(parse(":80").unwrap().to_string(), "[::]:80");
        for text in ["0.0.0.0:80", "127.0.0.1:0", "[::]:80", "[::1]:80"] {
            assert_eq!(parse(text).unwrap().to_string(), text);
        }
        for text in ["", ":", "80", "::80", ":65536", ":x", "::1:80", "host:80"] {
            assert_eq!(parse(text), Err(InvalidAddress), "{text}");
        }
    }
}

//! Reads a value of `--forward-udp`.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU16;

use crate::invalid_value::InvalidValue;

/// A port of localhost, and where its datagrams go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForwardRule {
    pub(super) port: u16,
    /// The target as `host:port`.
    pub(super) target: String,
}

impl ForwardRule {
    /// Reads `8125=metrics:9125`.
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidValue> {
        let rule = Self::split(text.trim()).ok_or_else(|| {
            InvalidValue("expected PORT=HOST:PORT, as in 8125=metrics:9125".to_owned())
        })?;
        let address = rule.target.replace("localhost:", "127.0.0.1:").parse();
        if address.is_ok_and(|address| rule.is_own_port(address)) {
            return Err(InvalidValue(
                "expected a target other than the forwarded port itself".to_owned(),
            ));
        }
        Ok(rule)
    }

    fn split(text: &str) -> Option<Self> {
        let (port, target) = text.split_once('=')?;
        let (host, target_port) = target.rsplit_once(':')?;
        target_port.parse::<NonZeroU16>().ok()?;

        let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let is_name = !host.is_empty() && host.bytes().all(is_of_name);
        if !is_name && target.parse::<SocketAddr>().is_err() {
            return None;
        }
        Some(Self {
            port: port.parse::<NonZeroU16>().ok()?.get(),
            target: target.to_owned(),
        })
    }

    /// Whether a datagram to this address would come back, and circle forever.
    pub(super) fn is_own_port(&self, address: SocketAddr) -> bool {
        let ip = address.ip().to_canonical();
        let is_localhost = ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST;
        address.port() == self.port && (is_localhost || ip.is_unspecified())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_needs_both_ports_and_another_target() {
        for right in [
            "8125=metrics:9125",
            "8125=[fd00::1]:8125",
            "8125=localhost:9125",
        ] {
            assert_eq!(ForwardRule::parse(right).unwrap().port, 8125);
        }
        for wrong in [
            "8125",
            "metrics:9125",
            "8125=metrics",
            "8125=:9125",
            "0=metrics:9125",
            "8125=udp://metrics:9125",
            "8125=localhost:8125",
            "8125=[::1]:8125",
        ] {
            assert!(ForwardRule::parse(wrong).is_err(), "{wrong}");
        }
    }
}

//! The allowlist of targets for `/probe`.

use std::net::IpAddr;

/// A target that may be scraped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedTarget {
    pub host: AllowedHost,
    pub port: u16,
}

/// Hosts that may be scraped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedHost {
    /// This name or address.
    Exact(String),
    /// Subdomains of this suffix, which begins with a dot.
    Suffix(String),
    /// Addresses in a network, written as addresses.
    Network(IpAddr, u8),
}

// === impl AllowedTarget ===

impl AllowedTarget {
    /// Reads `host:port`, `*.suffix:port` or `network/bits:port`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let port = port.parse().ok().filter(|port| *port != 0)?;
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        let host = if let Some((network, bits)) = host.split_once('/') {
            let network: IpAddr = network.trim_matches(['[', ']']).parse().ok()?;
            let bits = bits.parse().ok()?;
            let widest = if network.is_ipv4() { 32 } else { 128 };
            (bits <= widest).then_some(AllowedHost::Network(network, bits))?
        } else if let Some(suffix) = host.strip_prefix('*') {
            let plain = suffix.starts_with('.') && suffix.len() > 1 && !suffix.contains('*');
            plain.then(|| AllowedHost::Suffix(suffix.to_owned()))?
        } else {
            (!host.is_empty() && !host.contains('*')).then_some(AllowedHost::Exact(host))?
        };
        Some(Self { host, port })
    }

    /// Whether a target may be scraped. A name is never resolved for this: it would have to be
    /// resolved again to connect, and could then be another address.
    #[must_use]
    pub fn allows(&self, host: &str, port: u16) -> bool {
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        self.port == port
            && match &self.host {
                AllowedHost::Exact(exact) => *exact == host,
                AllowedHost::Suffix(suffix) => {
                    host.parse::<IpAddr>().is_err()
                        && host.len() > suffix.len()
                        && host.ends_with(suffix.as_str())
                }
                AllowedHost::Network(network, bits) => {
                    host.parse().is_ok_and(|ip| within(ip, *network, *bits))
                }
            }
    }
}

fn within(ip: IpAddr, network: IpAddr, bits: u8) -> bool {
    // An IPv4-mapped network such as `::ffff:10.0.0.0/104` is compared as IPv4, without its first 96 bits.
    let bits = if network.to_canonical().is_ipv4() && bits > 32 {
        bits.saturating_sub(96)
    } else {
        bits
    };

    let same = |a: u128, b: u128, width: u32| {
        // A shift by the whole width would overflow: no bits, all addresses.
        (a ^ b).checked_shr(width - u32::from(bits)).unwrap_or(0) == 0
    };
    match (ip.to_canonical(), network.to_canonical()) {
        (IpAddr::V4(a), IpAddr::V4(b)) => same(a.to_bits().into(), b.to_bits().into(), 32),
        (IpAddr::V6(a), IpAddr::V6(b)) => same(a.to_bits(), b.to_bits(), 128),
        _ => false,
    }
}

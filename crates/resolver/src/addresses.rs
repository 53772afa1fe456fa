//! The addresses of one name, and how far each can be trusted.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

/// An address stays trusted for this long after a lookup or a new connection. No container is replaced that fast, and a
/// server without keep-alive needs no lookup per request.
const TRUSTED_FOR: Duration = Duration::from_millis(100);

/// Known addresses keep their order and come before new ones, although DNS servers rotate their responses.
#[derive(Debug, Default)]
pub(crate) struct Addresses(Vec<(SocketAddr, Trust)>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    Until(Instant),
    /// A connection has failed. A lookup alone does not end this: DNS still lists a container that is stopping.
    Lost,
    /// Another name has moved here. Names may share a server, so the next lookup decides.
    Contested,
}

impl Addresses {
    pub(crate) fn all(&self) -> Vec<SocketAddr> {
        self.0.iter().map(|(address, _)| *address).collect()
    }

    /// The addresses to which no other name has moved.
    pub(crate) fn uncontested(&self) -> Vec<SocketAddr> {
        (self.0.iter())
            .filter(|(_, trust)| *trust != Trust::Contested)
            .map(|(address, _)| *address)
            .collect()
    }

    /// Whether a connection to this address needs no lookup.
    pub(crate) fn is_trusted(&self, address: SocketAddr) -> bool {
        matches!(self.trust(address), Some(Trust::Until(end)) if Instant::now() < end)
    }

    /// Applies the result of a lookup. Returns the addresses that are new.
    pub(crate) fn replace(&mut self, found: &[SocketAddr]) -> Vec<SocketAddr> {
        self.0.retain(|(address, _)| found.contains(address));
        let trusted = Trust::Until(Instant::now() + TRUSTED_FOR);
        let mut new = Vec::new();
        for &address in found {
            match self.trust(address) {
                None => {
                    self.0.push((address, trusted));
                    new.push(address);
                }
                Some(Trust::Lost) => {}
                Some(_) => self.set(address, trusted),
            }
        }
        new
    }

    /// Handles a failed lookup, after which the contested addresses belong to the other name.
    pub(crate) fn remove_contested(&mut self) {
        self.0.retain(|(_, trust)| *trust != Trust::Contested);
    }

    /// Records that another name has moved to these addresses. Returns whether this name has one of them.
    pub(crate) fn contest(&mut self, addresses: &[SocketAddr]) -> bool {
        for &address in addresses {
            self.set(address, Trust::Contested);
        }
        addresses.iter().any(|&it| self.trust(it).is_some())
    }

    /// Records a failed connection. Returns whether it is the first since one has succeeded.
    pub(crate) fn lose(&mut self, address: SocketAddr) -> bool {
        let is_first = matches!(self.trust(address), Some(Trust::Until(_)));
        if is_first {
            self.set(address, Trust::Lost);
        }
        is_first
    }

    /// Moves an address behind the others.
    pub(crate) fn try_last(&mut self, address: SocketAddr) {
        self.0.sort_by_key(|(known, _)| *known == address);
    }

    /// Records a new connection.
    pub(crate) fn accept(&mut self, address: SocketAddr) {
        if self.trust(address) != Some(Trust::Contested) {
            self.set(address, Trust::Until(Instant::now() + TRUSTED_FOR));
        }
    }

    fn trust(&self, address: SocketAddr) -> Option<Trust> {
        let (_, trust) = self.0.iter().find(|(known, _)| *known == address)?;
        Some(*trust)
    }

    fn set(&mut self, address: SocketAddr, trust: Trust) {
        if let Some(entry) = self.0.iter_mut().find(|(known, _)| *known == address) {
            entry.1 = trust;
        }
    }
}

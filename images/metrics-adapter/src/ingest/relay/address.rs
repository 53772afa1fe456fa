//! Addresses of relay targets. Host names are resolved on a thread of their own, so that the reader does not wait.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use anyhow::Context;
use mio::Waker;
use resolver::Name;

/// Where lines go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Address {
    /// `udp://host:port`, or `host:port` as in the original.
    Udp(String),
    /// `tcp://host:port`.
    Tcp(String),
    /// `unix:///path`: a datagram socket.
    Unix(PathBuf),
}

/// Resolves names on threads of their own.
#[derive(Debug)]
pub(super) struct Resolver {
    /// The name of each target, which remembers its last addresses.
    names: HashMap<usize, Arc<Name>>,
    waker: Arc<Waker>,
    sender: mpsc::Sender<(usize, Lookup)>,
    receiver: mpsc::Receiver<(usize, Lookup)>,
}

/// Addresses, in the order of preference.
pub(super) type Lookup = io::Result<Vec<SocketAddr>>;

// === impl Address ===

impl Address {
    /// Parses a relay target. A missing host means the local host, as in Go.
    pub(super) fn parse(target: &str) -> anyhow::Result<Self> {
        let (scheme, rest) = target.split_once("://").unwrap_or(("udp", target));
        let here = if rest.starts_with(':') {
            "127.0.0.1"
        } else {
            ""
        };
        let address = match scheme {
            "udp" => Self::Udp(format!("{here}{rest}")),
            "tcp" => Self::Tcp(format!("{here}{rest}")),
            "unix" if rest.starts_with('/') => return Ok(Self::Unix(PathBuf::from(rest))),
            _ => anyhow::bail!(
                "relay target {target}: expected udp://host:port, tcp://host:port, \
                 unix:///path or host:port"
            ),
        };
        let port = rest
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok());
        port.filter(|port: &u16| *port != 0)
            .with_context(|| format!("relay target {target}: expected host:port"))?;
        Ok(address)
    }
}

// === impl Resolver ===

impl Resolver {
    pub(super) fn new(waker: Arc<Waker>) -> Self {
        let (sender, receiver) = mpsc::channel();
        Self {
            names: HashMap::new(),
            waker,
            sender,
            receiver,
        }
    }

    /// Returns the addresses at once if `address` has no host name. Otherwise [`Resolver::next_finished`] returns them
    /// later, after the waker was called.
    pub(super) fn resolve(&mut self, index: usize, address: &str) -> Option<Lookup> {
        if let Ok(address) = address.parse() {
            return Some(Ok(vec![address]));
        }
        let sender = self.sender.clone();
        let waker = Arc::clone(&self.waker);
        let name = Name::new(address);
        self.names.insert(index, Arc::clone(&name));
        let resolve = move || {
            let lookup = name.resolve_blocking();
            // Sending and waking can fail only while the process shuts down.
            let _ = sender.send((index, lookup));
            let _ = waker.wake();
        };
        match std::thread::Builder::new()
            .name("relay-resolver".to_owned())
            .spawn(resolve)
        {
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        }
    }

    /// Returns a finished lookup, with the index that was passed to [`Resolver::resolve`].
    pub(super) fn next_finished(&self) -> Option<(usize, Lookup)> {
        self.receiver.try_recv().ok()
    }
}

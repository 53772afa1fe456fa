//! Starts the proxy and real servers, and has a client that reads the exact bytes of replies.

mod certificates;
mod cluster;
mod later_memcached;
mod proxy;
mod servers;
mod wire;

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use routing::config::Listen;
use testing::cache::Setting;

pub(crate) use certificates::{Authority, Certificate};
pub(crate) use cluster::{Cluster, Node};
pub(crate) use later_memcached::LaterMemcached;
pub(crate) use proxy::{Finished, PROGRAM, Proxy, listen_to, run};
pub(crate) use servers::{Nutcracker, Server, entry, keys_of, nutcracker_checks};
pub(crate) use testing::cache::{Load, request};
pub(crate) use testing::wait::{LONGEST as WAIT_MAX, until as wait_until};
pub(crate) use testing::{Rng as Random, free_port};
pub(crate) use wire::{Client, End, Outcome};

/// A connection over TCP or a Unix socket.
pub(crate) trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

/// Starts clients that send requests to a Redis pool and a memcached pool. They accept missing and older values,
/// because a key may have moved to another server, but no errors.
pub(crate) fn load(clients: usize, redis: u16, memcached: u16) -> Load {
    let setting = |redis| Setting {
        redis,
        forgets: true,
        ..Setting::default()
    };
    let ports = [(redis, setting(true)), (memcached, setting(false))];
    Load::start(clients, &ports, 1, Duration::from_millis(20))
}

/// Connects to the address of a pool.
pub(crate) fn connect(listen: &Listen) -> io::Result<Box<dyn Stream>> {
    match listen {
        Listen::Tcp { host, port } => {
            let stream = TcpStream::connect((host.as_str(), *port))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(WAIT_MAX))?;
            Ok(Box::new(stream))
        }
        Listen::Unix { path, .. } => {
            let stream = UnixStream::connect(path)?;
            stream.set_read_timeout(Some(WAIT_MAX))?;
            Ok(Box::new(stream))
        }
    }
}

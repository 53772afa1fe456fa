//! Runs many clients on real connections.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{anyhow, bail};
use parking_lot::Mutex;

use super::{Client, Setting, Tally};
use crate::{Rng, wait};

/// Largest number of requests that a client sends at once.
const BATCH_MAX: usize = 10;
/// If requests may fail, a client closes its connection in one of this many batches without waiting for
/// the replies. The proxy must not send these replies to the next client.
const HANG_UP_ONE_IN: usize = 256;

/// Running clients. Each has its own thread and its own connection.
pub struct Load {
    clients: Vec<JoinHandle<anyhow::Result<()>>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    /// Number of clients that have received their first reply.
    started: AtomicUsize,
    tally: Mutex<Tally>,
}

// === impl Load ===

impl Load {
    /// Starts `count` clients and distributes them evenly over these ports. Returns when each of them
    /// has received a reply. `pause` is the time between two batches of a client.
    pub fn start(count: usize, at: &[(u16, Setting)], seed: u64, pause: Duration) -> Self {
        // Clients with different names have different keys. Clients of a later load also need new ones.
        static NAMES: AtomicU32 = AtomicU32::new(0);
        let shared = Arc::<Shared>::default();
        let clients = at.iter().cycle().take(count).map(|&(port, setting)| {
            let name = NAMES.fetch_add(1, Relaxed);
            let shared = Arc::clone(&shared);
            let rng = Rng::new(seed ^ u64::from(name) << 32);
            let client = Client::new(name, setting);
            std::thread::spawn(move || {
                shared
                    .run_connection(client, port, rng, pause)
                    .map_err(|it| anyhow!("client {name}: {it}"))
            })
        });
        let load = Self {
            clients: clients.collect(),
            shared,
        };
        load.wait("all clients are served", || {
            load.shared.started.load(Relaxed) == count
        });
        load
    }

    /// The numbers of replies so far.
    ///
    /// # Panics
    /// A client has panicked.
    #[must_use]
    pub fn tally(&self) -> Tally {
        self.shared.tally.lock().clone()
    }

    /// Waits until the clients have received the replies to `more` further batches, or until a client has
    /// stopped because of a wrong reply.
    ///
    /// # Panics
    /// This does not happen in time.
    pub fn wait_for_rounds(&self, more: u64) {
        let until = self.tally().rounds + more;
        self.wait("clients make progress", || self.tally().rounds >= until);
    }

    fn wait(&self, what: &str, holds: impl Fn() -> bool) {
        wait::until(what, || {
            holds() || self.clients.iter().any(JoinHandle::is_finished)
        });
    }

    /// Stops all clients, and returns a message for each client that had stopped before because of a
    /// wrong reply, a missing reply or a closed connection.
    pub fn end(self) -> Vec<String> {
        self.shared.stop.store(true, Relaxed);
        self.clients
            .into_iter()
            .filter_map(|client| client.join().unwrap().err())
            .map(|error| error.to_string())
            .collect()
    }

    /// Stops all clients and returns the numbers of replies.
    ///
    /// # Panics
    /// A client got a wrong reply, no reply, or a closed connection.
    pub fn finish(self) -> Tally {
        let shared = Arc::clone(&self.shared);
        let wrong = self.end();
        assert!(wrong.is_empty(), "{wrong:#?}");
        shared.tally.lock().clone()
    }
}

// === impl Shared ===

impl Shared {
    /// Runs a client on a connection until it is stopped or gets a wrong reply.
    fn run_connection(
        &self,
        mut client: Client,
        port: u16,
        mut rng: Rng,
        pause: Duration,
    ) -> anyhow::Result<()> {
        let open = || connect(port).map_err(|error| anyhow!("connect: {error}"));
        let mut stream = open()?;
        let mut replies = 0;
        while !self.stop.load(Relaxed) {
            for _ in 0..=rng.below(BATCH_MAX) {
                client.add_request(&mut |end| rng.below(end));
            }
            let is_connected = if client.setting.fails && rng.one_in(HANG_UP_ONE_IN) {
                // The server may have closed the connection. The client does not need it any more.
                let _ = stream.write_all(&client.outbox);
                false
            } else {
                exchange(&mut client, &mut stream)?
            };
            if !is_connected {
                client.hang_up();
                stream = open()?;
            }
            let new = std::mem::take(&mut client.tally);
            if replies == 0 && new.replies > 0 {
                self.started.fetch_add(1, Relaxed);
            }
            replies += new.replies;
            self.tally.lock().add(new);
            #[expect(clippy::disallowed_methods, reason = "paces the load")]
            std::thread::sleep(pause);
        }
        if replies > 0 {
            Ok(())
        } else {
            Err(anyhow!("there was no correct reply at all"))
        }
    }
}

fn connect(port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(wait::LONGEST))?;
    stream.set_write_timeout(Some(wait::LONGEST))?;
    Ok(stream)
}

/// Sends the requests of a client and waits for all replies. Returns whether the connection is still
/// open.
fn exchange(client: &mut Client, stream: &mut TcpStream) -> anyhow::Result<bool> {
    let written = stream.write_all(&client.outbox);
    client.sent = client.outbox.len();
    let mut chunk = [0; 65_536];
    while !client.wants.is_empty() {
        let why = match stream.read(&mut chunk) {
            Ok(0) => "closed".to_owned(),
            Ok(length) => {
                client.take(&chunk[..length])?;
                continue;
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                bail!("no reply; expected {:?}", client.wants.front());
            }
            Err(error) => error.to_string(),
        };
        // The server may fail after the proxy has passed on a part of a large reply. Closing the
        // connection is then the only way to report the failure.
        if client.expects_large() {
            client.tally.cut_off += 1;
            return Ok(false);
        }
        bail!("{why} before a reply; expected {:?}", client.wants.front());
    }
    written
        .map(|()| true)
        .map_err(|error| anyhow!("only a part of the requests could be sent: {error}"))
}

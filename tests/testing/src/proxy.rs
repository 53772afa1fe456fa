//! A TCP proxy with faults: replies are late, cut short or lost.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use socket2::SockRef;

/// After this many bytes of replies, the next fault is chosen for a connection that is still open.
pub const STRETCH: usize = 40_000;

/// Treatment of the replies on a connection. Requests always reach the server.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// No fault.
    None,
    /// Replies arrive in pieces of this many bytes, each after a pause.
    Slow(usize, Duration),
    /// The connection is reset after this many bytes. With 0, the reply is lost.
    Reset(usize),
    /// The proxy closes its sending side after this many bytes, and still accepts requests.
    HalfClose(usize),
    /// After this many bytes, replies stop for this time, or until the faults are switched off.
    Stall(usize, Duration),
    /// The connection is closed before any reply.
    Close,
}

/// A running proxy in front of a server.
pub struct FaultProxy {
    /// The address to which clients connect.
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    server: SocketAddr,
    faults: Box<dyn Fn(u64, u64) -> Fault + Send + Sync>,
    /// Whether faults are switched on.
    on: Mutex<bool>,
    changed: Condvar,
    /// Number of connections that were reset, closed or stalled.
    happened: AtomicU64,
    /// Connections to clients. Some of them may be closed already.
    open: Mutex<Vec<TcpStream>>,
}

// === impl FaultProxy ===

impl FaultProxy {
    /// Starts a proxy. `faults` chooses a fault for the number of a connection and the number of a
    /// [`STRETCH`] of its replies, both counted from 0.
    ///
    /// # Panics
    /// There is no free port.
    pub fn start(
        server: SocketAddr,
        faults: impl Fn(u64, u64) -> Fault + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::new(Shared {
            server,
            faults: Box::new(faults),
            on: Mutex::new(true),
            changed: Condvar::new(),
            happened: AtomicU64::new(0),
            open: Mutex::default(),
        });
        let accepting = Arc::clone(&shared);
        std::thread::spawn(move || {
            for (number, client) in (0..).zip(listener.incoming().map_while(Result::ok)) {
                let shared = Arc::clone(&accepting);
                // An error means that the client or the server has closed its connection.
                std::thread::spawn(move || shared.connect(number, &client));
            }
        });
        Self { address, shared }
    }

    /// Switches faults on or off, also for open connections.
    ///
    /// # Panics
    /// A thread of the proxy has panicked.
    pub fn set_bad(&self, on: bool) {
        *self.shared.on.lock() = on;
        self.shared.changed.notify_all();
    }

    /// Number of connections that were reset, closed or stalled.
    #[must_use]
    pub fn faults(&self) -> u64 {
        self.shared.happened.load(Relaxed)
    }

    /// Sends a reply without a request to every client. Returns how many connections accepted it.
    ///
    /// # Panics
    /// A thread of the proxy has panicked.
    #[must_use]
    pub fn send_stray(&self, reply: &[u8]) -> usize {
        let open = std::mem::take(&mut *self.shared.open.lock());
        open.into_iter()
            .filter_map(|mut client| client.write_all(reply).ok())
            .count()
    }
}

// === impl Shared ===

impl Shared {
    /// Connects a client to the server until one of them closes the connection.
    fn connect(&self, number: u64, client: &TcpStream) -> io::Result<()> {
        if matches!((self.faults)(number, 0), Fault::Close) && *self.on.lock() {
            self.happened.fetch_add(1, Relaxed);
            return Ok(());
        }
        let server = TcpStream::connect(self.server)?;
        for stream in [client, &server] {
            stream.set_nodelay(true)?;
        }
        let mut from_client = client.try_clone()?;
        let mut to_server = server.try_clone()?;
        std::thread::spawn(move || {
            let _ = io::copy(&mut from_client, &mut to_server);
            to_server.shutdown(Shutdown::Write)
        });
        self.open.lock().push(client.try_clone()?);
        let ended = self.pass_replies(number, &server, client);
        // The other thread also has a handle of each connection. It ends when both are shut down, and
        // only then are the connections closed.
        let peer = client.peer_addr().ok();
        self.open
            .lock()
            .retain(|other| other.peer_addr().ok() != peer);
        let _ = client.shutdown(Shutdown::Read);
        let _ = server.shutdown(Shutdown::Both);
        ended
    }

    /// Copies replies from the server to the client, with the faults of this connection.
    fn pass_replies(
        &self,
        number: u64,
        mut from: &TcpStream,
        mut to: &TcpStream,
    ) -> io::Result<()> {
        let mut chunk = [0; 16 << 10];
        // Bytes that were passed on since the last fault was chosen.
        let mut passed = 0;
        let mut stretch = 0;
        loop {
            let length = from.read(&mut chunk)?;
            let bytes = &chunk[..length];
            let on = *self.on.lock();
            match (self.faults)(number, stretch) {
                _ if length == 0 => return Ok(()),
                Fault::Close if on => return Ok(()),
                Fault::Slow(size, pause) if on => {
                    // Large replies are sent in at most 64 pieces. Otherwise they would take too long.
                    for part in bytes.chunks(size.max(length / 64)) {
                        self.pause(pause);
                        to.write_all(part)?;
                    }
                }
                fault @ (Fault::Reset(at) | Fault::HalfClose(at) | Fault::Stall(at, _))
                    if on && passed + length > at =>
                {
                    self.happened.fetch_add(1, Relaxed);
                    let (before, after) = bytes.split_at(at.saturating_sub(passed));
                    to.write_all(before)?;
                    match fault {
                        Fault::Stall(_, time) => self.pause(time),
                        Fault::HalfClose(_) => {
                            to.shutdown(Shutdown::Write)?;
                            return io::copy(&mut from, &mut io::sink()).map(drop);
                        }
                        _ => return SockRef::from(to).set_linger(Some(Duration::ZERO)),
                    }
                    to.write_all(after)?;
                    passed = STRETCH;
                }
                _ => to.write_all(bytes)?,
            }
            passed += length;
            if passed > STRETCH {
                passed = 0;
                stretch += 1;
            }
        }
    }

    /// Waits for this time, or until the faults are switched off.
    fn pause(&self, time: Duration) {
        self.changed
            .wait_while_for(&mut self.on.lock(), |on| *on, time);
    }
}

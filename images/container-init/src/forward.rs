//! Forwards UDP ports of localhost to host names, for `--forward-udp`.
//!
//! Many statsd clients resolve their server only once, and then send to an address that it may have left. Localhost
//! never moves, and this module follows the name.

mod receiver;
mod rule;

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::future::join_all;
use management::facts::{Facts, Loss};
use management::{LoggedReasons, blocking};
use parking_lot::Mutex;
use resolver::{LOOKUP_WITHIN, Name};
use tokio::sync::watch;
use tokio::time::sleep;

use receiver::Receiver;
pub(crate) use rule::ForwardRule;

const LOOKUP_INTERVAL: Duration = Duration::from_secs(2);
const DROPPED: Loss = Loss::warning(
    "forward-udp",
    "datagrams were dropped",
    "check that the target of --forward-udp runs, and listens on that port",
);

/// The thread that forwards all ports.
pub(crate) struct Forwarder {
    thread: JoinHandle<()>,
    is_finishing: watch::Sender<bool>,
    pub(crate) counters: Arc<Counters>,
}

/// What has happened to the datagrams of all ports.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) received: AtomicU64,
    pub(crate) dropped: AtomicU64,
    last_error: Mutex<String>,
}

/// The way to the target of one rule.
struct Route {
    rule: ForwardRule,
    name: Arc<Name>,
    target: RefCell<Target>,
    counters: Arc<Counters>,
    logged_reasons: RefCell<LoggedReasons>,
}

enum Target {
    /// The first lookup has not ended.
    Unknown,
    Connected(UdpSocket),
    Unreachable(io::Error),
}

// === impl Forwarder ===

impl Forwarder {
    /// Binds all ports. Datagrams wait there until the first lookup has ended.
    pub(crate) fn start(rules: &[ForwardRule]) -> Result<Self> {
        let runtime = blocking::runtime(1).context("starting --forward-udp failed")?;
        let counters = Arc::new(Counters::default());
        let mut routes = Vec::new();
        for rule in rules {
            let _entered = runtime.enter();
            let receivers = Receiver::bind_localhost(rule.port).with_context(|| {
                format!(
                    "--forward-udp cannot listen on port {} of localhost; choose a free port",
                    rule.port
                )
            })?;
            routes.push((Route::new(rule.clone(), Arc::clone(&counters)), receivers));
        }

        let (is_finishing, finishing) = watch::channel(false);
        let thread = blocking::spawn_thread("forward-udp", move || {
            let running = routes
                .iter()
                .map(|(route, receivers)| route.run(receivers, &finishing));
            runtime.block_on(join_all(running));
            // A name server that does not respond must not hold up the exit.
            runtime.shutdown_background();
        })?;
        Ok(Self {
            thread,
            is_finishing,
            counters,
        })
    }

    /// Lets the thread exit when it has forwarded all datagrams that have arrived.
    pub(crate) fn finish(&self) {
        self.is_finishing.send_replace(true);
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.thread.is_finished()
    }
}

// === impl Counters ===

impl Counters {
    pub(crate) fn describe(&self, facts: &mut Facts) {
        let dropped = self.dropped.load(Ordering::Relaxed);
        facts.count_with_error(DROPPED, dropped, &self.last_error.lock());
    }
}

// === impl Route ===

impl Route {
    fn new(rule: ForwardRule, counters: Arc<Counters>) -> Self {
        Self {
            name: Name::existing(&rule.target),
            rule,
            target: RefCell::new(Target::Unknown),
            counters,
            logged_reasons: RefCell::default(),
        }
    }

    async fn run(&self, receivers: &[Receiver], finishing: &watch::Receiver<bool>) {
        self.look_up().await;
        let following = async {
            loop {
                sleep(LOOKUP_INTERVAL).await;
                self.look_up().await;
            }
        };
        let forwarding = receivers
            .iter()
            .map(|receiver| self.forward(receiver, finishing.clone()));
        tokio::select! {
            _ = join_all(forwarding) => {}
            () = following => {}
        }
    }

    async fn look_up(&self) {
        let result = self.name.resolve(LOOKUP_WITHIN).await;
        let socket = result.and_then(|addresses| self.connect(&addresses));
        *self.target.borrow_mut() = socket.map_or_else(Target::Unreachable, Target::Connected);
    }

    /// Connects to the first address that has a route. A socket that is connected to it stays, with its pending error.
    fn connect(&self, addresses: &[SocketAddr]) -> io::Result<UdpSocket> {
        let mut result = Err(io::Error::other("this is the forwarded port itself"));
        for address in addresses.iter().filter(|it| !self.rule.is_own_port(**it)) {
            if let Target::Connected(socket) = &*self.target.borrow()
                && socket.peer_addr().is_ok_and(|peer| peer == *address)
            {
                return socket.try_clone();
            }
            result = connect(*address);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    async fn forward(&self, receiver: &Receiver, mut finishing: watch::Receiver<bool>) {
        let mut buffer = vec![0; usize::from(u16::MAX)];
        loop {
            let result = tokio::select! {
                biased;
                result = receiver.receive(&mut buffer) => result,
                _ = finishing.wait_for(|is_finishing| *is_finishing) => break,
            };
            if let Ok(arrival) = result {
                self.pass_on(&buffer[..arrival.length], arrival.overflows);
            }
        }
        // tokio may not know of the last datagrams yet.
        while let Ok(arrival) = receiver.try_receive(&mut buffer) {
            self.pass_on(&buffer[..arrival.length], arrival.overflows);
        }
    }

    fn pass_on(&self, datagram: &[u8], overflows: u64) {
        self.counters
            .received
            .fetch_add(1 + overflows, Ordering::Relaxed);
        if overflows > 0 {
            self.note_drops(overflows, "they came faster than they could be forwarded");
        }
        match &*self.target.borrow() {
            Target::Connected(socket) => self.send(socket, datagram),
            Target::Unreachable(error) => self.note_drops(1, &error.to_string()),
            Target::Unknown => self.note_drops(1, "its address is not known yet"),
        }
    }

    fn send(&self, socket: &UdpSocket, datagram: &[u8]) {
        let mut result = socket.send(datagram);
        if let Err(error) = &result
            && error.kind() == ErrorKind::ConnectionRefused
        {
            // The refusal belongs to an earlier datagram, and this one was not sent.
            self.note_drops(1, &error.to_string());
            if let Ok(address) = socket.peer_addr() {
                self.name.try_last(address);
            }
            result = socket.send(datagram);
        }
        if let Err(error) = result {
            self.note_drops(1, &error.to_string());
        }
    }

    fn note_drops(&self, count: u64, reason: &str) {
        self.counters.dropped.fetch_add(count, Ordering::Relaxed);
        let error = format!("{}: {reason}", self.rule.target);
        if self.logged_reasons.borrow_mut().is_new(&error) {
            crate::warn(&format!("--forward-udp drops datagrams for {error}"));
        }
        *self.counters.last_error.lock() = error;
    }
}

fn connect(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect(address)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

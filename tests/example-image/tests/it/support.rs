//! Starts the management interface inside the test process, on free ports and with signals from a channel, and sends
//! requests to it.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::bail;
use management::{Builder, Drain, ExitReason, Handle, Image, Load, SharedArgs, Signal};
use testing::http::{self, Response};
use testing::wait::LONGEST;
use tokio::sync::mpsc;

pub(crate) const IMAGE: Image = Image {
    name: "example-image",
    version: "1.2.3",
    pattern: "example",
    about: "An example",
    probe_port: 0,
    admin_port: 0,
};

pub(crate) fn shared() -> SharedArgs {
    let mut shared = SharedArgs::defaults(&IMAGE);
    shared.probe_addr = SocketAddr::from(([127, 0, 0, 1], 0));
    shared
}

/// Returns a builder whose log is only kept in memory.
pub(crate) fn builder(shared: &SharedArgs) -> Builder {
    let builder = Builder::detached(IMAGE, shared).unwrap();
    builder.log_file(std::path::Path::new("/dev/null")).unwrap()
}

pub(crate) fn start(builder: Builder) -> (Handle, mpsc::UnboundedSender<Signal>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (builder.signals(receiver).start().unwrap(), sender)
}

/// A stand-in for the work of an image. It records what a drain does to it.
#[derive(Default)]
pub(crate) struct Work {
    pub(crate) in_flight: AtomicU64,
    pub(crate) accepting: AtomicBool,
    pub(crate) closed: AtomicBool,
    /// Whether another program has taken the image's port, so that an undrain fails.
    pub(crate) taken_over: AtomicBool,
}

impl Work {
    pub(crate) fn new(in_flight: u64) -> Arc<Self> {
        let work = Self {
            accepting: AtomicBool::new(true),
            ..Self::default()
        };
        work.in_flight.store(in_flight, Ordering::SeqCst);
        Arc::new(work)
    }

    pub(crate) fn accepting(&self) -> bool {
        self.accepting.load(Ordering::SeqCst)
    }
}

impl Drain for Work {
    fn pause(&self) {}

    fn resume(&self) {}

    fn load(&self) -> Load {
        Load {
            in_flight: self.in_flight.load(Ordering::SeqCst),
            taken: 0,
        }
    }

    fn stop_accepting(&self) {
        self.accepting.store(false, Ordering::SeqCst);
    }

    fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
    }

    fn undrain(&self) -> anyhow::Result<()> {
        if self.taken_over.load(Ordering::SeqCst) {
            bail!("the port is taken");
        }
        self.accepting.store(true, Ordering::SeqCst);
        Ok(())
    }
}

/// Calls [`Handle::run`] on a new thread. Joining the thread returns the exit reason.
pub(crate) fn run_aside(handle: &Handle, work: &Arc<Work>) -> std::thread::JoinHandle<ExitReason> {
    let handle = handle.clone();
    let work = Arc::clone(work);
    std::thread::spawn(move || handle.run(work))
}

pub(crate) fn get(addr: SocketAddr, path: &str) -> Response {
    http::get(addr, path).unwrap()
}

/// Sends a `POST` with the JSON content type, which the admin interface accepts for changes.
pub(crate) fn post(addr: SocketAddr, path: &str, body: &str) -> Response {
    http::post(addr, path, body).unwrap()
}

pub(crate) fn send(
    addr: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Response {
    http::call(addr, method, path, headers, body).unwrap()
}

/// The body of a response that follows the log. The lines with chunk sizes are skipped.
pub(crate) struct Lines(BufReader<TcpStream>);

impl Lines {
    pub(crate) fn open(addr: SocketAddr, query: &str, accept: &str) -> (u16, Self) {
        let mut stream = http::connect(addr, LONGEST).unwrap();
        let path = format!("/mgmt/v1/logs?{query}");
        stream
            .write_all(&http::request("GET", &path, &[("Accept", accept)], ""))
            .unwrap();
        let mut lines = Self(BufReader::new(stream));
        let status = lines.raw();
        while !lines.raw().is_empty() {}
        (status.split(' ').nth(1).unwrap().parse().unwrap(), lines)
    }

    fn raw(&mut self) -> String {
        let mut line = String::new();
        assert!(self.0.read_line(&mut line).unwrap() > 0, "the stream ended");
        line.trim_end().to_owned()
    }

    /// Returns the next line that has JSON, and skips chunk sizes and empty lines.
    pub(crate) fn next(&mut self) -> String {
        loop {
            let line = self.raw();
            if line.contains('{') {
                return line;
            }
        }
    }
}

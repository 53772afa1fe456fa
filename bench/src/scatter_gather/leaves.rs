//! Runs an HTTP server that stands in for all leaves. It responds to each request after the same delay,
//! and uses little CPU.

use std::collections::{HashMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};

/// The response to every request.
const RESPONSE: &[u8] =
    b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 3\r\n\r\n[1]";
/// Id of the listener in epoll. Connections have higher ids.
const LISTENER: u64 = 0;

/// A connection from a root.
struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
}

struct Server {
    delay: Duration,
    poll: OwnedFd,
    listener: TcpListener,
    connections: HashMap<u64, Connection>,
    last_id: u64,
    /// When each response is due, with the id of its connection. The earliest is first.
    calls: VecDeque<(Instant, u64)>,
}

/// Starts the server in a thread that runs until the process ends. Returns its port.
pub(super) fn start(delay: Duration) -> Result<u16> {
    let mut server = Server::bind(delay).context("cannot open a loopback port for the leaves")?;
    let port = server.listener.local_addr()?.port();
    std::thread::spawn(move || server.run().expect("the server of the leaves has failed"));
    Ok(port)
}

impl Server {
    fn bind(delay: Duration) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        // A root may open connections for all its calls at once.
        rustix::net::listen(&listener, 4096)?;

        let poll = epoll::create(CreateFlags::CLOEXEC)?;
        let id = EventData::new_u64(LISTENER);
        epoll::add(&poll, &listener, id, EventFlags::IN)?;
        Ok(Self {
            delay,
            poll,
            listener,
            connections: HashMap::new(),
            last_id: LISTENER,
            calls: VecDeque::new(),
        })
    }

    fn run(&mut self) -> Result<()> {
        loop {
            for event in self.wait()? {
                match event.data.u64() {
                    LISTENER => self.accept()?,
                    id => self.read(id),
                }
            }
            while let Some(&(due, id)) = self.calls.front()
                && due <= Instant::now()
            {
                self.calls.pop_front();
                if let Some(connection) = self.connections.get_mut(&id) {
                    // The write fails if the root has closed the connection. The next read
                    // notices that.
                    let _ = connection.stream.write_all(RESPONSE);
                }
            }
        }
    }

    /// Waits until a socket is readable or the next response is due.
    fn wait(&self) -> Result<Vec<Event>> {
        let limit = self
            .calls
            .front()
            .map(|(due, _)| due.saturating_duration_since(Instant::now()))
            .map(Timespec::try_from)
            .transpose()?;

        let mut events = Vec::with_capacity(1024);
        let buffer = rustix::buffer::spare_capacity(&mut events);
        match epoll::wait(&self.poll, buffer, limit.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(events),
            Err(error) => Err(error).context("the leaves cannot wait for calls with epoll"),
        }
    }

    fn accept(&mut self) -> Result<()> {
        while let Ok((stream, _)) = self.listener.accept() {
            stream.set_nonblocking(true)?;
            stream.set_nodelay(true)?;
            self.last_id += 1;
            let id = EventData::new_u64(self.last_id);
            epoll::add(&self.poll, &stream, id, EventFlags::IN)?;

            let connection = Connection {
                stream,
                received: Vec::new(),
            };
            self.connections.insert(self.last_id, connection);
        }
        Ok(())
    }

    fn read(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let mut chunk = [0; 4096];
        match connection.stream.read(&mut chunk) {
            Ok(length @ 1..) => connection.received.extend_from_slice(&chunk[..length]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return,
            // The root has closed the connection.
            _ => {
                self.connections.remove(&id);
                return;
            }
        }

        if connection.received.ends_with(b"\r\n\r\n") {
            connection.received.clear();
            self.calls.push_back((Instant::now() + self.delay, id));
        }
    }
}

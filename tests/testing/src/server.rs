//! A small HTTP/1.1 server whose responses a test chooses.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Condvar, Mutex};
use socket2::SockRef;

use crate::http::header;

/// A complete request.
#[derive(Clone, Debug)]
pub struct Request {
    /// The method, such as `GET`.
    pub method: String,
    /// The path with its query.
    pub path: String,
    /// The header lines.
    pub head: String,
    /// The body.
    pub body: Vec<u8>,
}

/// A running server. Its threads run until this process exits.
pub struct Server {
    /// The address on which the server listens.
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

type Handler = dyn Fn(&Request, &mut TcpStream) -> io::Result<()> + Send + Sync;

struct Shared {
    handler: Box<Handler>,
    /// Number of received requests.
    requests: AtomicUsize,
    /// Whether requests get responses; see [`Server::set_open`].
    open: Mutex<bool>,
    changed: Condvar,
}

/// Writes a complete response. Each line of `headers` ends with `\r\n`.
///
/// # Errors
/// The client has closed the connection.
pub fn respond(
    stream: &mut TcpStream,
    status: u16,
    headers: &str,
    body: impl AsRef<[u8]>,
) -> io::Result<()> {
    let body = body.as_ref();
    let length = body.len();
    let head = format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: {length}\r\n\r\n");
    stream.write_all(&[head.as_bytes(), body].concat())
}

// === impl Server ===

impl Server {
    /// Starts a server. `handler` returns the status and the body of each response.
    ///
    /// # Panics
    /// There is no free port.
    pub fn start(handler: impl Fn(&Request) -> (u16, String) + Send + Sync + 'static) -> Self {
        Self::streaming(move |request, stream| {
            let (status, body) = handler(request);
            respond(stream, status, "", &body)
        })
    }

    /// Starts a server. `handler` writes each response itself, and may take its time. The connection is
    /// closed if it returns an error.
    ///
    /// # Panics
    /// There is no free port.
    pub fn streaming(
        handler: impl Fn(&Request, &mut TcpStream) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        // By default 128 clients may wait. The kernel lets further ones try again after a second, which
        // is longer than an image waits for a connection.
        SockRef::from(&listener).listen(4096).unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::new(Shared {
            handler: Box::new(handler),
            requests: AtomicUsize::new(0),
            open: Mutex::new(true),
            changed: Condvar::new(),
        });
        let serving = Arc::clone(&shared);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let shared = Arc::clone(&serving);
                std::thread::spawn(move || shared.serve(stream));
            }
        });
        Self { address, shared }
    }

    /// Number of requests that the server has received.
    #[must_use]
    pub fn requests(&self) -> usize {
        self.shared.requests.load(Ordering::SeqCst)
    }

    /// Pauses or continues the server. A paused server reads requests but does not respond. When it continues, it
    /// responds to those whose clients are still connected.
    ///
    /// # Panics
    /// A thread of the server has panicked.
    pub fn set_open(&self, open: bool) {
        *self.shared.open.lock() = open;
        self.shared.changed.notify_all();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.set_open(true);
    }
}

// === impl Request ===

impl Request {
    /// Returns the value of a header. Upper and lower case are the same in its name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.head, name)
    }

    /// The body as text.
    ///
    /// # Panics
    /// The body is not UTF-8.
    #[must_use]
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    /// Sends the same request to another server, and copies its response to `client`. That server closes
    /// its connection after the response.
    ///
    /// # Errors
    /// The server cannot be reached, or one side has closed its connection.
    pub fn forward(&self, server: SocketAddr, client: &mut impl Write) -> io::Result<()> {
        let Self {
            method,
            path,
            head,
            body,
        } = self;
        let mut server = TcpStream::connect(server)?;
        let head = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n{head}");
        server.write_all(&[head.as_bytes(), body].concat())?;
        io::copy(&mut server, client).map(drop)
    }

    /// Reads the next request; `None` if the connection has ended or the request is malformed.
    fn read(stream: &mut BufReader<TcpStream>) -> Option<Self> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).ok()? == 0 {
                return None;
            }
        }
        let (line, head) = head.split_once("\r\n")?;
        let mut words = line.split(' ').map(str::to_owned);
        let method = words.next()?;
        let path = words.next()?;
        let length = header(head, "content-length").map_or(Some(0), |text| text.parse().ok())?;
        let mut body = vec![0; length];
        stream.read_exact(&mut body).ok()?;
        Some(Self {
            method,
            path,
            head: head.to_owned(),
            body,
        })
    }
}

// === impl Shared ===

impl Shared {
    /// Serves all requests of one connection until it ends.
    fn serve(&self, stream: TcpStream) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        while let Some(request) = Request::read(&mut stream) {
            self.requests.fetch_add(1, Ordering::SeqCst);
            let mut open = self.open.lock();
            if !*open {
                self.changed.wait_while(&mut open, |open| !*open);
                drop(open);
                if is_gone(stream.get_ref())? {
                    break;
                }
            } else {
                drop(open);
            }
            (self.handler)(&request, stream.get_mut())?;
        }
        Ok(())
    }
}

/// Whether a client has closed its connection.
fn is_gone(stream: &TcpStream) -> io::Result<bool> {
    stream.set_nonblocking(true)?;
    let gone = matches!(stream.peek(&mut [0]), Ok(0));
    stream.set_nonblocking(false)?;
    Ok(gone)
}

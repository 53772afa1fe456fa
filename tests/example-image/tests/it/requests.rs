//! Tests requests on a port of the image: which ones a shutdown waits for, and what clients see during a drain.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Extension;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use hyper::body::Frame;
use management::{ExitReason, Handle, Listener, Slot, State};
use testing::http;
use testing::wait::{LONGEST, until};

use crate::support::{Work, builder, post, run_aside, shared, start};

/// Size of a response that does not fit into the kernel's buffers if the client does not read.
const LARGE: usize = 32 * 1024 * 1024;

/// A process that serves HTTP on a port of its own.
struct Serving {
    handle: Handle,
    listener: Arc<Listener>,
}

/// The body of a response that never ends.
struct Endless;

impl HttpBody for Endless {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        Poll::Pending
    }
}

impl Serving {
    fn start() -> Self {
        let (handle, _signals) = start(builder(&shared()));
        let listener = Listener::bind("test", "127.0.0.1:0", 8).unwrap();
        handle.add_listener(&listener);
        let listener = Arc::new(listener);

        let poll = async |Extension(slot): Extension<Slot>| {
            let _waiting = slot.mark_long_poll();
            std::future::pending::<()>().await;
        };
        let events = async || ([(CONTENT_TYPE, "text/event-stream")], Body::new(Endless));
        let router = Router::new()
            .route("/", get(async || "hello"))
            .route("/large", get(async || vec![b'x'; LARGE]))
            .route("/poll", get(poll))
            .route("/events", get(events));

        let runtime = handle.start_runtime("io", None).unwrap();
        let served = Arc::clone(&listener);
        runtime.spawn(async move { served.serve_http(router, LONGEST, || None).await });
        handle.set_ready(true);
        Self { handle, listener }
    }

    /// Sends a request, and waits until the server has received it.
    fn send(&self, path: &str, version: &str) -> TcpStream {
        let received = self.listener.load().taken;
        let mut client = http::connect(self.listener.addr(), LONGEST).unwrap();
        write!(client, "GET {path} {version}\r\nHost: localhost\r\n\r\n").unwrap();
        until("the request has come", || {
            self.listener.load().taken > received
        });
        client
    }
}

#[test]
fn a_shutdown_waits_until_a_response_was_sent() {
    for version in ["HTTP/1.0", "HTTP/1.1"] {
        let serving = Serving::start();
        let mut client = serving.send("/large", version);
        let main = run_aside(&serving.handle, &Work::new(0));
        serving.handle.shutdown();
        until("it accepts nothing", || !is_accepting(&serving.handle));
        assert_eq!(serving.listener.load().in_flight, 1, "{version}");
        assert!(!main.is_finished(), "{version}");

        let mut response = vec![0; LARGE];
        client.read_exact(&mut response).unwrap();

        assert_eq!(main.join().unwrap(), ExitReason::Stopped { in_flight: 0 });
    }
}

#[test]
fn a_shutdown_does_not_wait_for_a_disconnected_client() {
    let serving = Serving::start();
    let client = serving.send("/large", "HTTP/1.1");
    drop(client);
    let main = run_aside(&serving.handle, &Work::new(0));
    serving.handle.shutdown();
    assert_eq!(main.join().unwrap(), ExitReason::Stopped { in_flight: 0 });
}

#[test]
fn a_shutdown_does_not_wait_for_long_polls() {
    let serving = Serving::start();
    let _poll = serving.send("/poll", "HTTP/1.1");
    let _events = serving.send("/events", "HTTP/1.1");
    let main = run_aside(&serving.handle, &Work::new(0));
    serving.handle.shutdown();
    assert_eq!(main.join().unwrap(), ExitReason::Stopped { in_flight: 0 });
}

#[test]
fn responses_close_their_connections_while_the_process_drains() {
    let serving = Serving::start();
    let _main = run_aside(&serving.handle, &Work::new(0));
    let admin = serving.handle.admin_addr();
    let address = serving.listener.addr();
    assert!(!closes(address));

    assert_eq!(post(admin, "/mgmt/v1/lifecycle/drain", "").status, 202);
    until("it drains", || serving.handle.state() == State::Draining);
    assert!(closes(address));

    assert_eq!(post(admin, "/mgmt/v1/lifecycle/undrain", "").status, 202);
    assert!(!closes(address));
}

/// Sends a request, and returns whether the response has the header `Connection: close`.
fn closes(address: SocketAddr) -> bool {
    let mut client = http::connect(address, LONGEST).unwrap();
    client
        .write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .unwrap();
    BufReader::new(client)
        .lines()
        .map(Result::unwrap)
        .take_while(|line| !line.is_empty())
        .any(|line| line.eq_ignore_ascii_case("connection: close"))
}

fn is_accepting(handle: &Handle) -> bool {
    let lifecycle = http::get(handle.admin_addr(), "/mgmt/v1/lifecycle").unwrap();
    lifecycle.json()["accepting"] == true
}

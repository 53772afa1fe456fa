//! Tests which connections a full listener closes or refuses, how addresses are bound, and closing and reopening.

use std::net::{Ipv6Addr, TcpStream as Client};

use axum::Router;
use axum::routing::get;
use testing::wait::LONGEST;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::*;
use crate::exchange::{FIRST_REQUEST_WAIT, STALL_TIME};

/// How many bytes a connection of [`connect`] holds while its client does not read.
const BUFFER_BYTES: usize = 1024;
const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";

/// Lets other tasks run until a condition is true.
async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = std::time::Instant::now();
    while !holds() {
        assert!(start.elapsed() < LONGEST, "waited {LONGEST:?} until {what}");
        tokio::task::yield_now().await;
    }
}

/// A descriptor that is far from the limit.
const DESCRIPTOR: RawFd = 3;

/// Opens a connection in memory to a server whose response is much larger than the buffer, and ends with `!`.
fn connect(slots: &Slots) -> DuplexStream {
    let slot = slots.take(DESCRIPTOR).unwrap();
    let (client, server) = tokio::io::duplex(BUFFER_BYTES);
    let router = Router::new().route("/", get(async || "x".repeat(10 * BUFFER_BYTES) + "!"));
    TaskTracker::new().spawn(crate::server::serve_peer(server, slot, None, router, None));
    client
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_kept_until_its_response_is_sent() {
    let slots = Slots::new("test", 1, None);
    let mut client = connect(&slots);
    client.write_all(REQUEST).await.unwrap();

    // The whole response takes longer than `STALL_TIME`, but the client keeps reading.
    let mut buffer = [0; BUFFER_BYTES];
    for _ in 0..4 {
        client.read_exact(&mut buffer).await.unwrap();
        tokio::time::sleep(STALL_TIME / 2).await;
        assert!(slots.take(DESCRIPTOR).is_none());
    }

    while client.read_u8().await.unwrap() != b'!' {}
    assert!(slots.take(DESCRIPTOR).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_its_response_loses_its_slot() {
    let slots = Slots::new("test", 1, None);
    let mut client = connect(&slots);
    client.write_all(REQUEST).await.unwrap();

    tokio::time::sleep(STALL_TIME / 2).await;
    assert!(slots.take(DESCRIPTOR).is_none());
    tokio::time::sleep(STALL_TIME).await;
    assert!(slots.take(DESCRIPTOR).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_closed_listener_expects_the_first_request_of_each_connection() {
    let listener = Listener::bind("test", "127.0.0.1:0", 8).unwrap();
    let mut late = connect(&listener.slots);
    let _silent = connect(&listener.slots);
    let disconnected = listener.slots.take(DESCRIPTOR).unwrap();
    listener.slots.leave(&disconnected);
    assert_eq!(listener.load().in_flight, 0);

    listener.close();
    assert_eq!(listener.load().in_flight, 2);

    late.write_all(REQUEST).await.unwrap();
    while late.read_u8().await.unwrap() != b'!' {}
    assert_eq!(listener.load().in_flight, 1);

    tokio::time::sleep(FIRST_REQUEST_WAIT).await;
    assert_eq!(listener.load().in_flight, 0);
}

#[test]
fn the_oldest_idle_connection_is_evicted_and_busy_ones_are_kept() {
    let slots = Slots::new("test", 2, Some(1));
    let first = slots.take(DESCRIPTOR).unwrap();
    let second = slots.take(DESCRIPTOR).unwrap();
    let at_work = first.busy();
    let third = slots.take(DESCRIPTOR).unwrap();
    let open = |slot: &Slot| slots.open.lock().contains_key(&slot.0.id);
    assert_eq!([&first, &second, &third].map(open), [true, false, true]);
    let also_at_work = third.busy();
    assert!(slots.take(DESCRIPTOR).is_none());
    assert_eq!(
        slots.count(),
        Connections {
            open: 2,
            accepted: 3,
            refused: 1
        }
    );
    drop((at_work, also_at_work));
    assert!(slots.take(DESCRIPTOR).is_some());
    assert!(!open(&first), "it has been idle for longest");
}

#[test]
fn the_last_descriptors_are_reserved() {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(1 << 30);
    let limit = RawFd::try_from(limit).unwrap();
    assert!(is_spare(limit / 2));
    assert!(!is_spare(limit - 1));
    assert!(
        leaves(limit - 20, 2) && !is_spare(limit - 20),
        "the admin port may go further"
    );
}

#[tokio::test]
async fn a_closed_listener_refuses_until_it_is_opened_again() {
    // The port stays reserved while the listener is closed, so that no other test gets it.
    let address = testing::free_address();
    let listener = Listener::new("test", TcpListener::bind(address).unwrap(), 8).unwrap();
    let listener = Arc::new(listener);
    let serving = Arc::clone(&listener);
    let tasks = TaskTracker::new();
    tasks.spawn(async move {
        serving
            .serve(async |mut stream: TcpStream, _| drop(stream.write_all(b"hello").await))
            .await;
    });
    let greeted = || async {
        let read = move || testing::http::connect(address, LONGEST).and_then(io::read_to_string);
        tokio::task::spawn_blocking(read).await.unwrap()
    };
    assert_eq!(greeted().await.unwrap(), "hello");
    listener.close();
    // The client does not read here. If the socket closes during its handshake, it may never get a reset.
    until("connections are refused", || {
        Client::connect(address).is_err()
    })
    .await;
    until("the listener is open", || listener.reopen().is_ok()).await;
    assert_eq!(greeted().await.unwrap(), "hello");
}

#[test]
fn ipv4_is_bound_first_and_an_address_in_use_is_an_error() {
    let v4 = SocketAddr::from(([127, 0, 0, 1], 0));
    let v6 = SocketAddr::from((Ipv6Addr::LOCALHOST, 0));
    // This address is reserved for documentation (RFC 5737), so it cannot be bound.
    let nowhere = SocketAddr::from(([192, 0, 2, 1], 0));
    for addresses in [vec![v6, v4], vec![v4, v6], vec![nowhere, v6, v4]] {
        let bound = bind::first(addresses.clone())
            .unwrap()
            .local_addr()
            .unwrap();
        assert_eq!(bound.ip(), v4.ip(), "{addresses:?}");
    }
    assert!(bind::first(vec![nowhere]).is_err());
    assert!(bind::first(Vec::new()).is_err());
    let taken = TcpListener::bind(v4).unwrap();
    let addresses = vec![taken.local_addr().unwrap(), v4];
    let error = bind::first(addresses).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
}

#[tokio::test]
async fn clients_beyond_the_connection_limit_get_the_refusal() {
    let listener = Listener::new("test", TcpListener::bind("127.0.0.1:0").unwrap(), 1).unwrap();
    let listener = Arc::new(listener.with_refusal("no room".to_owned()));
    let addr = listener.addr();
    let serving = Arc::clone(&listener);
    let tasks = TaskTracker::new();
    let server = tasks.spawn(async move {
        let busy = |stream: TcpStream, slot: Slot| async move {
            let _busy = slot.busy();
            std::future::pending::<()>().await;
            drop(stream);
        };
        serving.serve(busy).await;
    });

    let _first = TcpStream::connect(addr).await.unwrap();
    until("a client is connected", || listener.connections().open > 0).await;
    let mut second = TcpStream::connect(addr).await.unwrap();
    let mut reply = String::new();
    second.read_to_string(&mut reply).await.unwrap();
    assert_eq!(reply, "no room");
    server.abort();
}

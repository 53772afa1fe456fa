//! Tests which connections a full listener closes or refuses, how addresses are bound, and closing and reopening.

use std::net::{Ipv6Addr, TcpStream as Client};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// A connection with a descriptor that is far from the limit.
struct Stranger;

impl Accepted for Stranger {
    fn descriptor(&self) -> RawFd {
        3
    }

    fn refuse(&self, _: &[u8]) {}
}

#[test]
fn the_oldest_idle_connection_makes_room_and_a_busy_one_does_not() {
    let slots = Slots::new(2, Some(1));
    let first = slots.take(&Stranger).unwrap();
    let second = slots.take(&Stranger).unwrap();
    let at_work = first.busy();
    let third = slots.take(&Stranger).unwrap();
    let open = |slot: &Slot| lock(&slots.open).contains_key(&slot.0.id);
    assert_eq!([&first, &second, &third].map(open), [true, false, true]);
    let also_at_work = third.busy();
    assert!(slots.take(&Stranger).is_none());
    assert_eq!(
        slots.count(),
        Connections {
            open: 2,
            accepted: 3,
            refused: 1
        }
    );
    drop((at_work, also_at_work));
    assert!(slots.take(&Stranger).is_some());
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
    let listener = Listener::new("test", TcpListener::bind("127.0.0.1:0").unwrap(), 8).unwrap();
    let listener = Arc::new(listener);
    let serving = Arc::clone(&listener);
    let tasks = TaskTracker::new();
    tasks.spawn(async move {
        serving
            .serve(async |mut stream: TcpStream, _| drop(stream.write_all(b"hello").await))
            .await;
    });
    let greeted = || async {
        let addr = listener.addr();
        let read = move || Client::connect(addr).and_then(io::read_to_string);
        tokio::task::spawn_blocking(read).await.unwrap()
    };
    assert_eq!(greeted().await.unwrap(), "hello");
    listener.close();
    while greeted().await.is_ok() {}
    while listener.reopen().is_err() {
        tokio::task::yield_now().await;
    }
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
async fn clients_without_room_get_the_refusal() {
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
    while listener.connections().open == 0 {
        tokio::task::yield_now().await;
    }
    let mut second = TcpStream::connect(addr).await.unwrap();
    let mut reply = String::new();
    second.read_to_string(&mut reply).await.unwrap();
    assert_eq!(reply, "no room");
    server.abort();
}

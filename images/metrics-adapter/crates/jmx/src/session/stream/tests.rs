use std::net::TcpListener;

use socket2::{Domain, Socket, Type};

use super::*;

/// Creates a listener whose accept queue is full and never drained, so the kernel drops further connection attempts.
fn full_listener() -> (Socket, SocketAddr, Vec<TcpStream>) {
    let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    listener
        .bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into())
        .unwrap();
    listener.listen(0).unwrap();
    let address = listener.local_addr().unwrap().as_socket().unwrap();
    let mut waiting = Vec::new();
    while let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_millis(200)) {
        waiting.push(stream);
        assert!(waiting.len() < 100, "the queue has no end");
    }
    (listener, address, waiting)
}

#[test]
fn an_address_that_drops_packets_leaves_time_for_the_next() {
    let (_listener, deaf, _waiting) = full_listener();
    let good = TcpListener::bind("127.0.0.1:0").unwrap();
    let good = good.local_addr().unwrap();
    let deadline = Instant::now() + Duration::from_secs(2);
    assert_eq!(
        connect_to_any(&[deaf, good], deadline, CONNECT_MAX)
            .unwrap()
            .peer_addr()
            .unwrap(),
        good
    );
    assert!(Instant::now() < deadline);
    let error = connect_to_any(
        &[deaf],
        Instant::now() + Duration::from_millis(50),
        CONNECT_MAX,
    )
    .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    assert_eq!(
        connect_to_any(&[], deadline, CONNECT_MAX)
            .unwrap_err()
            .kind(),
        ErrorKind::NotFound
    );
}

#[test]
fn the_connect_timeout_ends_an_attempt_before_the_deadline() {
    let (_listener, deaf, _waiting) = full_listener();
    let deadline = Instant::now() + Duration::from_secs(60);
    let error = connect_to_any(&[deaf], deadline, Duration::from_millis(50)).unwrap_err();
    assert!(!is_timeout(&error), "it is no deadline: {error}");
    assert!(
        error.to_string().contains("no connection within 50ms"),
        "{error}"
    );
}

use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;

use super::super::counters::Protocol;
use socket2::Type;

use super::{Connections, Datagrams, bind_first, drops_of, extend_counter, read_kernel_drops};

/// A socket table as the kernel writes it, with the header line and rows of other sockets.
const TABLE: &str =
    "   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   \
uid  timeout inode ref pointer drops            \x20
  312: 00000000:23A5 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 \
41234 2 0000000000000000 17       \x20
 4711: 0100007F:0035 00000000:0000 07 00000000:00000000 00:00000000 00000000   101        0 \
41235 2 0000000000000000 4294967295
 4712: 0100007F:0036 00000000:0000 07 00000000:00000000 00:00000000 00000000   101        0 \
41236 2 0000000000000000 -1
";

#[test]
fn drops_are_found_by_inode() {
    let cases = [
        (41_234, Some(17)),
        (41_235, Some(u32::MAX)),
        (41_236, Some(u32::MAX)),
        (41_237, None),
        (0, None),
        (2, None),
    ];
    for (inode, drops) in cases {
        assert_eq!(drops_of(TABLE, inode), drops, "{inode}");
    }
    assert_eq!(drops_of("", 1), None);
}

#[test]
fn a_counter_that_wraps_goes_on() {
    let round = 1_u64 << 32;
    let cases = [
        (0, 5, 5),
        (5, 5, 5),
        (round - 1, 3, round + 3),
        (round + 3, 4, round + 4),
        // Read by two threads, the older reading last.
        (round + 3, 2, round + 2),
        (round + 3, u32::MAX, round - 1),
    ];
    for (known, low, expected) in cases {
        assert_eq!(extend_counter(known, low), expected, "{known} {low}");
    }
}

#[test]
fn every_datagram_that_the_kernel_drops_is_counted() {
    let listener = Datagrams::udp("127.0.0.1:0", Protocol::Statsd, 4096).unwrap();
    let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address: SocketAddr = listener.counts.address.parse().unwrap();
    for _ in 0..500 {
        sender.send_to(&[b'x'; 1000], address).unwrap();
    }
    let mut arrived = 0;
    let mut byte = [0];
    while nix::sys::socket::recv(
        listener.fd(),
        &mut byte,
        nix::sys::socket::MsgFlags::MSG_DONTWAIT,
    )
    .is_ok()
    {
        arrived += 1;
    }
    read_kernel_drops([&*listener.counts]);
    assert!(arrived > 0 && arrived < 500, "{arrived}");
    assert_eq!(listener.counts.kernel_drops.get(), 500 - arrived);
}

#[test]
fn without_a_host_datagrams_over_ipv4_are_received() {
    let listener = Datagrams::udp(":0", Protocol::Statsd, 0).unwrap();
    let address: SocketAddr = listener.counts.address.parse().unwrap();
    let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
    sender.send_to(b"x", ("127.0.0.1", address.port())).unwrap();
    let mut byte = [0];
    let flags = nix::sys::socket::MsgFlags::MSG_DONTWAIT;
    assert_eq!(
        nix::sys::socket::recv(listener.fd(), &mut byte, flags),
        Ok(1)
    );
}

#[test]
fn the_first_available_ipv4_address_is_bound() {
    // The last address is reserved for documentation, so no interface has it.
    let [six, four, foreign] =
        ["[::1]:0", "127.0.0.1:0", "192.0.2.1:0"].map(|text| text.parse::<SocketAddr>().unwrap());
    for kind in [Type::DGRAM, Type::STREAM] {
        for addresses in [
            vec![six, four],
            vec![four, six],
            vec![foreign, four],
            vec![four],
        ] {
            let socket = bind_first(addresses.clone(), kind).unwrap();
            let bound = socket.local_addr().unwrap().as_socket().unwrap();
            assert_eq!(bound.ip(), four.ip(), "{addresses:?}");
        }
        let error = bind_first(vec![foreign], kind).unwrap_err();
        assert!(format!("{error:#}").contains("address"), "{error:#}");
        assert!(bind_first(Vec::new(), kind).is_err());
    }
}

#[test]
fn a_failure_to_listen_names_the_address_or_its_mistake() {
    let taken = Connections::tcp("127.0.0.1:0", Protocol::Statsd).unwrap();
    let address = &taken.counts.address;
    let cases = [
        (address.as_str(), format!("listening on tcp {address}")),
        ("localhost", "expected host:port".to_owned()),
        ("localhost:http", "expected a port".to_owned()),
        ("localhost:70000", "expected a port".to_owned()),
    ];
    for (address, expected) in cases {
        let error = Connections::tcp(address, Protocol::Statsd).unwrap_err();
        assert!(format!("{error:#}").contains(&expected), "{error:#}");
    }
}

#[test]
fn a_socket_file_is_made_with_its_mode_and_removed_at_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("statsd.sock");
    let listener = Datagrams::unix(&path, 0o722, Protocol::Statsd, 0).unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o722);
    UnixDatagram::unbound()
        .unwrap()
        .send_to(b"a:1|c", &path)
        .unwrap();
    let second = Datagrams::unix(&path, 0o755, Protocol::Statsd, 0).unwrap_err();
    assert!(
        format!("{second:#}").contains("another process listens"),
        "{second:#}"
    );
    assert!(path.exists(), "the refused one must not remove it");
    drop(listener);
    assert!(!path.exists());
}

#[test]
fn a_socket_file_without_a_listener_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("statsd.sock");
    drop(UnixDatagram::bind(&path).unwrap());
    assert!(path.exists());

    let _listener = Datagrams::unix(&path, 0o755, Protocol::Statsd, 0).unwrap();
    let sender = UnixDatagram::unbound().unwrap();
    sender.send_to(b"a:1|c", &path).unwrap();
}

#[test]
fn files_of_others_are_not_replaced_by_the_socket() {
    let dir = tempfile::tempdir().unwrap();
    let [file, link, stream] = ["file", "link", "stream"].map(|name| dir.path().join(name));
    std::fs::write(&file, "data").unwrap();
    std::os::unix::fs::symlink("missing", &link).unwrap();
    let _server = std::os::unix::net::UnixListener::bind(&stream).unwrap();

    for (path, reason) in [
        (file, "taken by another kind of file"),
        (link, "taken by another kind of file"),
        (stream, "the socket file exists already"),
    ] {
        let error = Datagrams::unix(&path, 0o755, Protocol::Statsd, 0).unwrap_err();
        assert!(format!("{error:#}").contains(reason), "{error:#}");
        assert!(path.symlink_metadata().is_ok());
    }
}

//! Tests `--memory-max` with many clients whose requests arrive at the same time.

use cache_protocol::Protocol;

use crate::support::{Client, Proxy, Server, free_port, request};

const MIB: u64 = 1 << 20;
const MEMORY_MAX: u64 = 8 * MIB;
/// Number of clients, each of which sends 1 MB.
const CLIENTS: usize = 80;

/// All clients send most of `upload` in turns, then another client is served, and then all finish.
fn check_uploads(protocol: Protocol, first_request: &[u8], upload: &[u8]) {
    let server = match protocol {
        Protocol::Redis => Server::redis(&[]),
        Protocol::Memcache => Server::memcached(&["-I", "2m"]),
    };
    let port = free_port();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: {}\n  servers:\n{}",
        protocol == Protocol::Redis,
        server.entry("a")
    );
    let proxy = Proxy::start(&config, &["--memory-max", &MEMORY_MAX.to_string()]);
    let previous_peak = proxy.memory_bytes("VmHWM");

    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| Client::connect(port)).collect();
    let (beginning, end) = upload.split_at(upload.len() - 10);
    for client in &mut clients {
        client.send(first_request);
    }
    for piece in beginning.chunks(50_000) {
        for client in &mut clients {
            client.send(piece);
        }
    }
    let small_request = match protocol {
        Protocol::Redis => request(&["GET", "missing"]),
        Protocol::Memcache => b"get missing\r\n".to_vec(),
    };
    let assert_served = |client: &mut Client| {
        client.send(&small_request);
        let reply = String::from_utf8(client.reply(protocol).unwrap()).unwrap();
        assert!(reply == "$-1\r\n" || reply == "END\r\n", "{reply}");
    };
    assert_served(&mut Client::connect(port));
    testing::wait::until("the uploads have reached the limit", || {
        proxy.metric("ambassador_proxy_over_memory_total") > 0.0
    });
    let held_bytes = proxy.metric("ambassador_proxy_held_bytes");
    assert!(held_bytes <= MEMORY_MAX as f64, "{held_bytes}");

    let mut stored = 0;
    for client in &mut clients {
        client.send(end);
        let reply = String::from_utf8(client.reply(protocol).unwrap()).unwrap();
        if reply == "+OK\r\n" || reply == "STORED\r\n" {
            stored += 1;
        } else {
            assert!(reply.contains("reached its memory limit"), "{reply}");
        }
        assert_served(client);
    }
    assert!(stored > 0, "no upload has finished");
    let grown = proxy.memory_bytes("VmHWM").saturating_sub(previous_peak);
    assert!(grown < 4 * MEMORY_MAX, "memory grew by {grown} bytes");
    println!("{stored} uploads were stored, and memory grew by {grown} bytes");
}

#[test]
fn redis_requests_that_are_still_arriving_keep_the_limit() {
    let value = "v".repeat(10_000);
    let mut words = vec!["MSET"];
    words.extend(["k", &value].repeat(100));
    check_uploads(Protocol::Redis, b"", &request(&words));
}

/// After a request with `noreply`, the proxy stores large values instead of passing them on.
#[test]
fn memcached_requests_that_are_still_arriving_keep_the_limit() {
    let upload = format!("set k 0 0 1000000\r\n{}\r\n", "v".repeat(1_000_000));
    let first_request = b"delete other noreply\r\n";
    check_uploads(Protocol::Memcache, first_request, upload.as_bytes());
}

/// Each of these requests leaves a list of 8 KiB for its arguments, which an idle client could keep.
#[test]
fn idle_clients_keep_little_memory_of_their_last_request() {
    let server = Server::redis(&[]);
    let port = free_port();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n{}",
        server.entry("a")
    );
    let proxy = Proxy::start(&config, &["--memory-max", "1M"]);
    let mut words = vec!["SADD", "k"];
    words.extend(["member"; 1000]);
    let connect_and_query = |_| {
        let mut client = Client::connect(port);
        assert!(client.query(&words).starts_with(':'));
        client
    };

    let _first_clients: Vec<Client> = (0..50).map(connect_and_query).collect();
    let previous_bytes = proxy.memory_bytes("RssAnon");
    let clients: Vec<Client> = (0..400).map(connect_and_query).collect();
    let grown = proxy.memory_bytes("RssAnon").saturating_sub(previous_bytes);
    let bytes_per_client = grown / clients.len() as u64;
    assert!(bytes_per_client < 4096, "{bytes_per_client}");
    println!("memory grew by {bytes_per_client} bytes for each client");
}

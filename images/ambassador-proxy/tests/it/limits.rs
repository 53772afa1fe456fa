//! Tests the limits: requests above them get an error, need no memory, and do not affect other clients.

mod pipelines;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use cache_protocol::Protocol;
use rustix::process::{Resource, getrlimit, setrlimit};
use socket2::{Domain, Socket, Type};

use crate::support::{Client, Proxy, Server, free_port, request, wait_until};

const MIB: u64 = 1 << 20;
/// Memory that the allocator may keep, so that its use does not count as growth.
const NOISE: u64 = 16 * MIB;
/// Number of idle clients, if the system allows so many open files.
const IDLE: u64 = 10_000;

struct Setting {
    servers: [Server; 2],
    redis: u16,
    cache: u16,
    proxy: Proxy,
}

fn setting(lines: &str, flags: &[&str]) -> Setting {
    let servers = [
        Server::redis(&[]),
        Server::memcached(&["-I", "8m", "-m", "256"]),
    ];
    let [redis, cache] = [free_port(), free_port()];
    let config = format!(
        "redis:\n  listen: 127.0.0.1:{redis}\n  redis: true\n{lines}  servers:\n{}\
         cache:\n  listen: 127.0.0.1:{cache}\n{lines}  servers:\n{}",
        servers[0].entry("a"),
        servers[1].entry("b"),
    );
    let proxy = Proxy::start(&config, flags);
    Setting {
        servers,
        redis,
        cache,
        proxy,
    }
}

#[test]
fn hostile_requests_get_an_error_and_use_little_memory() {
    let Setting {
        servers: _servers,
        redis,
        cache,
        proxy,
    } = setting("", &[]);
    let long = "x".repeat(100 * 1024);
    let nested = "*1\r\n".repeat(1000);
    let cases: &[(u16, &str, &str)] = &[
        (redis, "*2000000000\r\n", "-ERR Protocol error"),
        (redis, "*99999999999999999999999\r\n", "-ERR Protocol error"),
        (
            redis,
            "*2\r\n$3\r\nGET\r\n$2000000000\r\n",
            "-ERR Protocol error",
        ),
        (redis, "*2\r\n$3\r\nGET\r\n$-5\r\n", "-ERR Protocol error"),
        (redis, &nested, "-ERR Protocol error"),
        (redis, &long, "-ERR Protocol error"),
        (redis, "GET \"unbalanced\r\n", "-ERR Protocol error"),
        (cache, &long, "CLIENT_ERROR"),
        (cache, "set k 0 0 1\r\nxxxx\r\n", "CLIENT_ERROR"),
    ];
    let open: &[(u16, &str)] = &[
        (redis, "*1048576\r\n$536870912\r\n"),
        (redis, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870912\r\n"),
        (redis, "*2\r\n$536870912\r\n"),
        (cache, "set k 0 0 8000000\r\n"),
        (cache, "ms k 536870912\r\n"),
    ];
    let before = proxy.memory_bytes("VmRSS");
    let mut waiting = Vec::new();
    for _ in 0..20 {
        for (port, bytes, error) in cases {
            let mut client = Client::connect(*port);
            // The proxy may close the connection before all bytes are written.
            let _ = client.stream.write_all(bytes.as_bytes());
            let reply = String::from_utf8(client.rest()).unwrap();
            let start = &bytes[..bytes.len().min(40)];
            assert!(reply.starts_with(error), "{start:?} got {reply:?}");
        }
        for (port, bytes) in open {
            let mut client = Client::connect(*port);
            client.send(bytes.as_bytes());
            waiting.push(client);
        }
    }
    let after = proxy.memory_bytes("VmRSS");
    assert!(
        after < before + NOISE,
        "memory went from {before} to {after}"
    );
    assert_eq!(Client::connect(redis).query(&["SET", "k", "v"]), "+OK\r\n");
    assert_eq!(
        Client::connect(cache).query_memcache("get k\r\n"),
        "END\r\n"
    );
}

/// The servers reply to each request with wrong bytes, and close the connection.
#[test]
fn hostile_replies_close_only_their_connection() {
    // If the client has a part of the reply already, the proxy has to close its connection too.
    let replies: &[(&[u8], bool)] = &[
        (b"*2000000000\r\n", false),
        (b"$99999999999999\r\n", true),
        (&b"*1\r\n".repeat(100_000), true),
        (b"hello\r\n", false),
        (b"$5\r\nabcdefgh\r\n", false),
        (&b"+".repeat(4 << 20), false),
        (b"", false),
    ];
    for (reply, closes) in replies {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let upstream = server.local_addr().unwrap().port();
        let bytes = reply.to_vec();
        std::thread::spawn(move || {
            for mut stream in server.incoming().map_while(Result::ok) {
                let _ = stream.read(&mut [0; 4096]);
                // The proxy may close the connection before all bytes are written.
                let _ = stream.write_all(&bytes);
            }
        });
        let port = free_port();
        let config = format!(
            "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  timeout: 2000\n  servers:\n   \
             - 127.0.0.1:{upstream}:1\n"
        );
        let proxy = Proxy::start(&config, &["--workers", "1"]);
        let before = proxy.memory_bytes("VmRSS");
        for _ in 0..5 {
            let mut client = Client::connect(port);
            client.send(&[request(&["GET", "k"]), request(&["PING"])].concat());
            let start = reply.escape_ascii().to_string();
            let start = &start[..start.len().min(40)];
            if *closes {
                assert!(!client.rest().ends_with(b"PONG\r\n"), "after {start:?}");
                continue;
            }
            let reply = client
                .resp()
                .unwrap_or_else(|error| panic!("{start:?}: {error}"));
            let reply = String::from_utf8_lossy(&reply).into_owned();
            assert!(reply.starts_with("-ERR "), "{start:?} became {reply:?}");
            assert_eq!(client.resp().unwrap(), b"+PONG\r\n", "after {start:?}");
        }
        let after = proxy.memory_bytes("VmRSS");
        assert!(
            after < before + NOISE,
            "memory went from {before} to {after}"
        );
    }
}

#[test]
fn client_connections_limits_the_clients_of_a_pool() {
    let Setting {
        servers: _servers,
        redis,
        cache,
        proxy,
    } = setting("  client_connections: 3\n", &[]);
    let mut clients: Vec<Client> = (0..3).map(|_| Client::connect(redis)).collect();
    for client in &mut clients {
        assert_eq!(client.query(&["PING"]), "+PONG\r\n");
    }
    let refused = Client::connect(redis).rest();
    assert_eq!(refused, b"-ERR max number of clients reached\r\n");
    // Each pool counts only its own clients.
    let mut others: Vec<Client> = (0..3).map(|_| Client::connect(cache)).collect();
    for client in &mut others {
        // The reply shows that the client was accepted before the next one connects.
        assert_eq!(client.query_memcache("get k\r\n"), "END\r\n");
    }
    assert_eq!(
        Client::connect(cache).rest(),
        b"SERVER_ERROR max number of clients reached\r\n"
    );
    assert_eq!(proxy.metric("ambassador_proxy_refused_clients_total"), 2.0);
    clients.pop();
    wait_until("there is room again", || {
        let mut client = Client::connect(redis);
        client.send(&request(&["PING"]));
        client.resp().is_ok_and(|reply| reply == b"+PONG\r\n")
    });
}

/// The limit is the same for any number of workers.
#[test]
fn server_connections_sets_the_connections_to_a_server() {
    let Setting {
        servers,
        redis,
        proxy: _proxy,
        ..
    } = setting("  server_connections: 20\n", &["--workers", "3"]);
    let mut clients: Vec<Client> = (0..200).map(|_| Client::connect(redis)).collect();
    for client in &mut clients {
        assert_eq!(client.query(&["GET", "k"]), "$-1\r\n");
    }
    let list = servers[0].client().query(&["CLIENT", "LIST"]);
    let connections = list
        .lines()
        .filter(|line| line.contains(" cmd=get "))
        .count();
    assert!(
        (15..=20).contains(&connections),
        "{connections} connections"
    );
}

/// The proxy has to close the connection, because it cannot find the next request after such bytes.
#[test]
fn a_slow_client_gets_its_replies_before_its_connection_ends() {
    let Setting {
        servers,
        redis,
        proxy: _proxy,
        ..
    } = setting("", &[]);
    let value = "v".repeat(20_000);
    assert_eq!(servers[0].client().query(&["SET", "k", &value]), "+OK\r\n");
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(20)))
        .unwrap();
    socket
        .connect(&SocketAddr::from(([127, 0, 0, 1], redis)).into())
        .unwrap();
    let mut client = Client {
        stream: socket.into(),
        buffer: Vec::new(),
    };
    // After the invalid bytes follow more than the proxy reads in one turn.
    let junk = b"*1\r\n:".repeat(100_000);
    client.send(&[request(&["GET", "k"]).repeat(30), junk].concat());
    let rest = client.rest();
    let (replies, error) = rest.split_at(30 * (value.len() + "$20000\r\n\r\n".len()));
    assert!(replies.ends_with(b"v\r\n"));
    assert_eq!(error, b"-ERR Protocol error: expected '$'\r\n");
}

#[test]
fn values_of_100_mb_pass_through() {
    let Setting {
        servers: _servers,
        redis,
        proxy,
        ..
    } = setting("", &[]);
    let size = 100 * MIB as usize;
    let peak = || proxy.memory_bytes("VmHWM");
    let before = peak();
    let piece: Vec<u8> = (0..MIB as usize).map(|at| (at % 251) as u8).collect();
    let mut client = Client::connect(redis);
    client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${size}\r\n").as_bytes());
    for _ in 0..100 {
        client.send(&piece);
    }
    client.send(b"\r\n");
    assert_eq!(client.resp().unwrap(), b"+OK\r\n");
    // The replies to small requests before and after the large one must be in order.
    client.send(
        &[
            request(&["PING"]),
            request(&["GET", "k"]),
            request(&["STRLEN", "k"]),
        ]
        .concat(),
    );
    let mut head = vec![0; 7 + format!("${size}\r\n").len()];
    client.stream.read_exact(&mut head).unwrap();
    assert_eq!(head, format!("+PONG\r\n${size}\r\n").as_bytes());
    let mut read = vec![0; piece.len()];
    for _ in 0..100 {
        client.stream.read_exact(&mut read).unwrap();
        assert!(read == piece, "the value was changed on its way");
    }
    let mut end = [0; 2];
    client.stream.read_exact(&mut end).unwrap();
    assert_eq!(&end, b"\r\n");
    assert_eq!(client.resp().unwrap(), format!(":{size}\r\n").as_bytes());
    let grown = peak().saturating_sub(before);
    assert!(grown < 64 * MIB, "memory grew by {grown} bytes");
    println!("memory grew by {grown} bytes");
}

/// A client that does not read its replies is disconnected only if it delays other clients.
#[test]
fn a_client_that_does_not_read_is_cut_off_only_when_others_wait() {
    let Setting {
        servers,
        redis,
        cache,
        proxy,
    } = setting("", &["--workers", "1"]);
    let value = "v".repeat(MIB as usize);
    let gets = 64;
    assert_eq!(servers[0].client().query(&["SET", "k", &value]), "+OK\r\n");
    let set = format!("set k 0 0 {}\r\n{value}\r\n", value.len());
    assert_eq!(servers[1].client().query_memcache(&set), "STORED\r\n");
    let mut greedy = Client::connect(redis);
    greedy.send(&request(&["GET", "k"]).repeat(gets));
    let mut alone = Client::connect(cache);
    alone.send(&b"get k\r\n".repeat(gets));
    // The servers have the requests of this client, and its replies fill all buffers.
    let requests_metric = r#"ambassador_proxy_server_requests_total{pool="redis",server="a"}"#;
    wait_until("the requests are on their way", || {
        proxy.metric(requests_metric) == gets as f64
    });
    let start = Instant::now();
    let mut other = Client::connect(redis);
    assert_eq!(other.query(&["STRLEN", "k"]), format!(":{MIB}\r\n"));
    let waited = start.elapsed();
    assert!(
        waited > Duration::from_secs(2),
        "no client was disconnected: {waited:?}"
    );
    assert_eq!(proxy.metric("ambassador_proxy_slow_clients_total"), 1.0);
    let rest = greedy.rest();
    assert!(rest.len() < gets * value.len(), "it got everything");
    for _ in 0..gets {
        assert_eq!(
            alone.memcache().unwrap().len(),
            "VALUE k 0 1048576\r\n\r\nEND\r\n".len() + value.len()
        );
    }
}

#[test]
fn ten_thousand_idle_clients_use_little_memory() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
    let count = IDLE.min(limit.current.unwrap_or(u64::MAX).saturating_sub(2000));
    let Setting {
        servers: _servers,
        redis,
        proxy,
        ..
    } = setting("", &[]);
    let before = proxy.memory_bytes("VmRSS");
    let mut clients: Vec<Client> = (0..count)
        .map(|number| {
            let mut client = Client::connect(redis);
            // Each client has sent a request before it is idle.
            client.send(&request(&["SET", &format!("k{number}"), &"v".repeat(500)]));
            client
        })
        .collect();
    for client in &mut clients {
        assert_eq!(client.resp().unwrap(), b"+OK\r\n");
    }
    let connected = r#"ambassador_proxy_pool_client_connections{pool="redis"}"#;
    assert_eq!(proxy.metric(connected), count as f64);
    let grown = proxy.memory_bytes("VmRSS").saturating_sub(before);
    assert!(grown < 100 * MIB, "{count} clients cost {grown} bytes");
    for client in clients.iter_mut().step_by(97) {
        assert_eq!(client.query(&["PING"]), "+PONG\r\n");
    }
    drop(clients);
    wait_until("they are gone", || proxy.metric(connected) == 0.0);
    println!("{count} clients cost {grown} bytes");
}

/// One client with one long pipeline, whose requests and replies exceed every buffer.
#[test]
fn a_pipeline_without_end_gets_replies_in_order() {
    let Setting {
        servers: _servers,
        redis,
        proxy: _proxy,
        ..
    } = setting("", &[]);
    let mut client = Client::connect(redis);
    let mut writer = Client {
        stream: client.stream.try_clone().unwrap(),
        buffer: Vec::new(),
    };
    let count = 50_000;
    let sender = std::thread::spawn(move || {
        for number in 0..count {
            writer.send(&request(&["ECHO", &format!("{number}")]));
        }
    });
    for number in 0..count {
        let text = number.to_string();
        let reply = client.reply(Protocol::Redis).unwrap();
        assert_eq!(reply, format!("${}\r\n{text}\r\n", text.len()).as_bytes());
    }
    sender.join().unwrap();
}

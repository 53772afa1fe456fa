//! The binary shards keys across two memcached servers, which run inside the test.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, Sender};

use testing::{Child, child, free_address, http, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_ambassador-proxy");

/// Starts a server. Returns its address, and the keys that it stores.
fn start_server() -> io::Result<(SocketAddr, Receiver<String>)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let (stored, keys) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let stored = stored.clone();
            std::thread::spawn(move || serve(&stream, &stored));
        }
    });
    Ok((address, keys))
}

/// Serves `set` and `get` for values of one line. Each connection has its own values.
fn serve(mut stream: &TcpStream, stored: &Sender<String>) -> io::Result<()> {
    let mut values = BTreeMap::new();
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(line) = lines.next() {
        match &line.split_whitespace().collect::<Vec<_>>()[..] {
            ["set", key, ..] => {
                values.insert(key.to_string(), lines.next().unwrap_or_default());
                stored.send(key.to_string()).map_err(io::Error::other)?;
                stream.write_all(b"STORED\r\n")?;
            }
            ["get", keys @ ..] => {
                for (key, value) in keys.iter().filter_map(|key| values.get_key_value(*key)) {
                    write!(stream, "VALUE {key} 0 {}\r\n{value}\r\n", value.len())?;
                }
                stream.write_all(b"END\r\n")?;
            }
            _ => stream.write_all(b"ERROR\r\n")?,
        }
    }
    Ok(())
}

#[test]
fn each_key_is_stored_on_one_server_and_read_back() {
    let (first, first_keys) = start_server().unwrap();
    let (second, second_keys) = start_server().unwrap();
    let listen = free_address();
    let config = tempfile::NamedTempFile::new().unwrap();
    let pool = format!(
        "cache: {{listen: '{listen}', hash: murmur, timeout: 60000, servers: ['{first}:1 a', '{second}:1 b']}}"
    );
    std::fs::write(&config, pool).unwrap();
    let stats_port = testing::free_port().to_string();
    let mut proxy = child::image(BINARY, &["-a", "127.0.0.1", "-s", &stats_port, "--config"]);
    proxy.arg(config.path());
    let _proxy = Child::start(proxy);

    let client = wait::until_some("the proxy listens", || {
        http::connect(listen, wait::LONGEST).ok()
    });
    let mut replies = BufReader::new(&client).lines().map(Result::unwrap);
    let keys: Vec<String> = (10..30).map(|number| format!("key-{number}")).collect();
    for key in &keys {
        let request = format!("set {key} 0 0 6\r\n{}\r\n", key.to_uppercase());
        (&client).write_all(request.as_bytes()).unwrap();
        assert_eq!(replies.next().unwrap(), "STORED");
    }

    write!(&client, "get {}\r\n", keys.join(" ")).unwrap();
    for key in &keys {
        assert_eq!(replies.next().unwrap(), format!("VALUE {key} 0 6"));
        assert_eq!(replies.next().unwrap(), key.to_uppercase());
    }
    assert_eq!(replies.next().unwrap(), "END");

    let shards = [first_keys, second_keys].map(|keys| Vec::from_iter(keys.try_iter()));
    assert!(shards.iter().all(|shard| !shard.is_empty()), "{shards:?}");
    let mut stored = shards.concat();
    stored.sort();
    assert_eq!(stored, keys);
}

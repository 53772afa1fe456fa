//! Sends large requests and long pipelines as libraries do, which write everything before they read.

use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use super::{MIB, setting};
use crate::support::{Client, request, wait_until};

/// Writes all requests, and only then reads `length` bytes.
fn write_then_read(port: u16, requests: &[u8], length: usize) -> Vec<u8> {
    let mut client = Client::connect(port);
    client
        .stream
        .set_write_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    client.send(requests);
    let mut replies = vec![0; length];
    client.stream.read_exact(&mut replies).unwrap();
    replies
}

/// A pipeline of this many `SET` and `GET`, with its replies.
fn sets_and_gets(count: usize, value_bytes: usize) -> (Vec<u8>, String) {
    let mut requests = Vec::new();
    let mut replies = String::new();
    for number in 0..count {
        let value = format!("{number:010}").repeat(value_bytes / 10);
        requests.extend(request(&["SET", "k", &value]));
        requests.extend(request(&["GET", "k"]));
        replies += &format!("+OK\r\n${value_bytes}\r\n{value}\r\n");
    }
    (requests, replies)
}

#[test]
fn a_pipeline_that_is_written_first_gets_the_replies_of_a_direct_connection() {
    for (keys, count, value_bytes) in [("", 500, 100_000), ("  compat: strict\n", 50, 1_000_000)] {
        let setting = setting(keys, &["--workers", "1"]);
        let (requests, expected) = sets_and_gets(count, value_bytes);
        for port in [setting.servers[0].port, setting.redis] {
            assert!(
                write_then_read(port, &requests, expected.len()) == expected.as_bytes(),
                "{keys}"
            );
        }
    }
}

#[test]
fn a_long_memcached_pipeline_shares_its_connection_with_another_client() {
    let setting = setting("", &["--workers", "1"]);
    let value = "v".repeat(100_000);
    let requests = format!("set k 0 0 100000\r\n{value}\r\nget k\r\n").repeat(500);
    let expected = format!("STORED\r\nVALUE k 0 100000\r\n{value}\r\nEND\r\n").repeat(500);
    let port = setting.cache;
    let batch = std::thread::spawn(move || {
        write_then_read(port, requests.as_bytes(), expected.len()) == expected.as_bytes()
    });

    let mut other = Client::connect(port);
    wait_until("the pipeline has ended", || {
        assert_eq!(other.query_memcache("get other\r\n"), "END\r\n");
        batch.is_finished()
    });
    assert!(batch.join().unwrap());
}

#[test]
fn a_pipeline_beyond_the_memory_limit_is_disconnected_with_a_log_line() {
    let setting = setting("", &["--memory-max", "32M", "--workers", "1"]);
    let (requests, _) = sets_and_gets(10, 100_000);
    let mut client = Client::connect(setting.redis);
    client
        .stream
        .set_write_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    let error = (0..200)
        .find_map(|_| client.stream.write_all(&requests).err())
        .unwrap();
    assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock);
    setting
        .proxy
        .wait_for_log(&["memory limit", "--memory-max"]);
    assert_eq!(
        Client::connect(setting.redis).query(&["STRLEN", "k"]),
        ":100000\r\n"
    );
}

#[test]
fn a_slow_reader_may_send_far_more_than_the_memory_limit() {
    let setting = setting("", &["--memory-max", "32M", "--workers", "1"]);
    let (requests, expected) = sets_and_gets(10, 100_000);
    let mut client = Client::connect(setting.redis);
    let mut writer = client.stream.try_clone().unwrap();
    let has_written = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..150).for_each(|_| writer.write_all(&requests).unwrap());
            has_written.store(true, Relaxed);
        });
        let mut replies = vec![0; expected.len()];
        for round in 0..150 {
            client.stream.read_exact(&mut replies).unwrap();
            assert!(replies == expected.as_bytes());
            if round < 5 {
                #[expect(clippy::disallowed_methods, reason = "this client is slow on purpose")]
                std::thread::sleep(Duration::from_millis(300));
                assert!(!has_written.load(Relaxed));
            }
        }
    });
}

#[test]
fn requests_may_have_as_many_keys_as_the_servers_accept() {
    let setting = setting("", &[]);
    let keys: Vec<String> = (0..20_000).map(|number| format!("{number:046}")).collect();
    let mut client = Client::connect(setting.cache);
    for key in keys.iter().step_by(999) {
        assert_eq!(
            client.query_memcache(&format!("set {key} 0 0 1\r\nx\r\n")),
            "STORED\r\n"
        );
    }
    let line = format!("gets {}\r\n", keys.join(" "));
    assert_eq!(
        client.query_memcache(&line),
        setting.servers[1].client().query_memcache(&line)
    );

    let mut words = vec!["x"; MIB as usize + 2];
    words[0] = "RPUSH";
    assert_eq!(
        Client::connect(setting.redis).query(&words),
        format!(":{MIB}\r\n")
    );
}

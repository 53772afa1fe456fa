//! Requests and the exact replies that they must get.
//!
//! Every value contains its key. A reply can therefore be checked by comparing bytes: this costs
//! less than parsing, and detects a reply that belongs to another request.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use anyhow::{Context, Result, ensure};
use testing::Rng;
use testing::cache::request;

use super::servers::Servers;
use crate::load::{self, quote};

/// Number of keys that requests read. All of them exist.
const KEYS: usize = 10_000;
/// Length of the values that requests read, in bytes.
const SMALL: usize = 64;

/// A kind of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Workload {
    /// Name in tables.
    pub(super) label: &'static str,
    pub(super) redis: bool,
    /// How many keys a request reads; 0 for a request that writes one key.
    reads: usize,
    /// How many requests a client sends before it waits for their replies.
    pipeline: usize,
}

/// Requests that are sent together, and the exact bytes of their replies.
pub(super) struct Batch {
    requests: Vec<u8>,
    replies: Vec<u8>,
    count: usize,
}

/// Creates a workload for Redis.
const fn redis(label: &'static str, reads: usize, pipeline: usize) -> Workload {
    Workload {
        label,
        redis: true,
        reads,
        pipeline,
    }
}

pub(super) const GET_1: Workload = redis("GET without pipelining", 1, 1);
pub(super) const GET_16: Workload = redis("GET in pipelines of 16", 1, 16);
pub(super) const SET_16: Workload = redis("SET of 1 KiB in pipelines of 16", 0, 16);
pub(super) const MGET: Workload = redis("MGET of 10 keys", 10, 1);
pub(super) const MEMCACHED_GET_1: Workload = Workload {
    label: "memcached get without pipelining",
    redis: false,
    reads: 1,
    pipeline: 1,
};
pub(super) const MEMCACHED_GET_16: Workload = Workload {
    label: "memcached get in pipelines of 16",
    redis: false,
    reads: 1,
    pipeline: 16,
};

// === impl Workload ===

impl Workload {
    /// Creates the batches that all clients send again and again. There are enough of them for keys
    /// to look random, and few enough to fit the second-level cache.
    pub(super) fn batches(&self) -> Vec<Batch> {
        let mut rng = Rng::new(1);
        let batches = if self.reads == 0 { 32 } else { 256 };
        (0..batches).map(|_| self.batch(&mut rng)).collect()
    }

    /// Creates a batch with random keys.
    fn batch(&self, rng: &mut Rng) -> Batch {
        let mut requests = Vec::new();
        let mut replies = Vec::new();
        for _ in 0..self.pipeline {
            let (request, reply) = if self.reads == 0 {
                write(self.redis, &key("set", rng.below(KEYS)), 1024)
            } else {
                let keys: Vec<String> = (0..self.reads)
                    .map(|_| key("key", rng.below(KEYS)))
                    .collect();
                read(self.redis, &keys)
            };
            requests.extend(request);
            replies.extend(reply);
        }
        Batch {
            requests,
            replies,
            count: self.pipeline,
        }
    }
}

// === impl Batch ===

impl load::Batch for Batch {
    fn requests(&self) -> &[u8] {
        &self.requests
    }

    fn check(&self, accepted: usize, bytes: &[u8]) -> Result<(usize, Option<u64>)> {
        let wanted = &self.replies[accepted..];
        let found = &bytes[..bytes.len().min(wanted.len())];
        ensure!(
            wanted.starts_with(found),
            "the proxy sent a wrong reply: expected {}, found {}",
            quote(wanted),
            quote(found)
        );

        Ok((
            found.len(),
            (found.len() == wanted.len()).then_some(self.count as u64),
        ))
    }
}

/// Writes all keys that workloads read, through a proxy, and checks each reply.
pub(super) fn write_keys(port: u16, servers: &Servers) -> Result<()> {
    let all = (0..KEYS).map(|number| write(servers.redis, &key("key", number), SMALL));
    let (requests, expected): (Vec<_>, Vec<_>) = all.unzip();
    let expected = expected.concat();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(testing::wait::LONGEST))?;
    // Nothing reads replies while the requests are written. The replies are short, so the sockets'
    // buffers have room for all of them.
    stream
        .write_all(&requests.concat())
        .with_context(|| format!("cannot send the initial keys to the proxy at port {port}"))?;
    let mut replies = vec![0; expected.len()];
    stream
        .read_exact(&mut replies)
        .with_context(|| format!("the proxy at port {port} has not confirmed the initial keys"))?;
    ensure!(
        replies == expected,
        "the proxy at port {port} has not stored all initial keys; its replies begin with {}",
        quote(&replies)
    );
    Ok(())
}

/// Formats a key. All keys have the same length.
fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}:{number:012}")
}

/// Returns the value of a key: the key, repeated up to `length` bytes.
fn value(key: &str, length: usize) -> String {
    format!("{key}|").chars().cycle().take(length).collect()
}

/// Returns a request that writes a key, and its reply.
fn write(redis: bool, key: &str, length: usize) -> (Vec<u8>, Vec<u8>) {
    let value = value(key, length);
    if redis {
        return (request(&["SET", key, &value]), b"+OK\r\n".to_vec());
    }
    (
        format!("set {key} 0 0 {length}\r\n{value}\r\n").into_bytes(),
        b"STORED\r\n".to_vec(),
    )
}

/// Returns a request that reads keys, and its reply. Only the first key is read from memcached,
/// because proxies may return several values in any order.
fn read(redis: bool, keys: &[String]) -> (Vec<u8>, Vec<u8>) {
    let values: Vec<String> = keys.iter().map(|key| value(key, SMALL)).collect();
    match (redis, keys) {
        (true, [key]) => (
            request(&["GET", key]),
            format!("${SMALL}\r\n{}\r\n", values[0]).into_bytes(),
        ),
        // The reply to MGET is an array of bulk strings, which has the same format as a request.
        (true, _) => (
            request(&[&["MGET".to_owned()], keys].concat()),
            request(&values),
        ),
        (false, _) => {
            let key = &keys[0];
            let value = &values[0];
            let reply = format!("VALUE {key} 0 {SMALL}\r\n{value}\r\nEND\r\n");
            (format!("get {key}\r\n").into_bytes(), reply.into_bytes())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_their_replies() {
        let (sent, reply) = read(true, &[key("key", 7), key("key", 8)]);
        let [seven, eight] = [7, 8].map(|number| value(&key("key", number), SMALL));
        assert_eq!(
            sent,
            request(&["MGET", "key:000000000007", "key:000000000008"])
        );
        assert_eq!(
            String::from_utf8(reply).unwrap(),
            format!("*2\r\n$64\r\n{seven}\r\n$64\r\n{eight}\r\n")
        );
        assert!(seven.starts_with("key:000000000007|key:") && seven.len() == SMALL);
        let batches = GET_16.batches();
        let [one, two] = [&batches[0], &batches[1]];
        let judged = |accepted, bytes: &[u8]| load::Batch::check(one, accepted, bytes);
        assert_eq!(
            judged(0, &one.replies).unwrap(),
            (one.replies.len(), Some(16))
        );
        assert_eq!(judged(5, &one.replies[5..9]).unwrap(), (4, None));
        assert!(judged(0, &two.replies).is_err());
    }
}

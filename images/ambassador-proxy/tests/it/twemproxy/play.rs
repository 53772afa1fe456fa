//! A pool with two servers, and functions that send requests to it and check the replies.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::SocketAddr;

use cache_protocol::Protocol;
use serde_json::Value;

use crate::beside::Part::{self, Friendly, Nutcracker, Strict};
use crate::support::{self, Client, Proxy, Server, free_port, keys_of, listen_to, request};

/// A pool with two servers, and a client of it.
pub(super) struct Play {
    pub(super) part: Part,
    pub(super) servers: [Server; 2],
    config: String,
    pub(super) port: u16,
    pub(super) client: Client,
    pub(super) nutcracker: Option<support::Nutcracker>,
    pub(super) proxy: Option<Proxy>,
}

/// Writes a reply on one line, as the tables have it.
pub(super) fn shown(reply: &[u8]) -> String {
    String::from_utf8_lossy(reply)
        .trim_end()
        .replace("\r\n", " ")
        .trim_end()
        .to_owned()
}

// === impl Play ===

impl Play {
    pub(super) fn start(part: Part, protocol: Protocol, flags: &[&str], lines: &str) -> Play {
        let servers = [
            Server::start(protocol, flags),
            Server::start(protocol, flags),
        ];
        let port = free_port();
        let mut config = format!(
            "ntest:\n  listen: 127.0.0.1:{port}\n  distribution: modula\n  redis: {}\n",
            protocol == Protocol::Redis
        );
        if !lines.is_empty() {
            writeln!(config, "  {lines}").unwrap();
        }
        if part == Strict {
            config += "  compat: strict\n";
        }
        config += &format!(
            "  servers:\n{}{}",
            servers[0].entry("a"),
            servers[1].entry("b")
        );
        let nutcracker = (part == Nutcracker).then(|| support::Nutcracker::start(&config));
        let flags = ["--watch-interval", "0s", "--reload-moved-max", "1"];
        let proxy = (part != Nutcracker).then(|| Proxy::start(&config, &flags));
        Play {
            part,
            servers,
            config,
            port,
            client: Client::connect(port),
            nutcracker,
            proxy,
        }
    }

    /// The bytes for a text of a table. `@a` and `@b1` are keys of the first and of the second server, `_` is an empty
    /// text, and a tab is a space. In requests for memcached, `|` ends a line.
    fn bytes(&self, line: &str) -> Vec<u8> {
        let word = |word: &str| match word.strip_prefix('@') {
            Some(key) => {
                let (label, number) = key.split_at(1);
                keys_of(&self.config, "ntest", label)[number.parse().unwrap_or(0)].clone()
            }
            None if word == "_" => String::new(),
            None => word.replace('\t', " "),
        };
        let words: Vec<String> = line.split(' ').map(word).collect();
        match self.servers[0].protocol {
            Protocol::Redis => request(&words),
            Protocol::Memcache => format!("{}\r\n", words.join(" ").replace('|', "\r\n")).into(),
        }
    }

    pub(super) fn next(&mut self) -> String {
        let reply = self.client.reply(self.servers[0].protocol);
        shown(&reply.unwrap_or_else(|error| panic!("{:?}: {error}", self.part)))
    }

    /// Sends the requests of a table one after the other, and checks each reply.
    pub(super) fn check(&mut self, table: &str) {
        for (line, expected) in table
            .lines()
            .filter_map(|line| line.trim().split_once(" => "))
        {
            let bytes = self.bytes(line);
            self.client.send(&bytes);
            assert_eq!(self.next(), expected, "{line}, {:?}", self.part);
        }
    }

    /// Sends all requests of a table at once, and checks the replies.
    pub(super) fn check_at_once(&mut self, table: &str) {
        let rows: Vec<_> = table
            .lines()
            .filter_map(|line| line.trim().split_once(" => "))
            .collect();
        let bytes: Vec<Vec<u8>> = rows.iter().map(|(line, _)| self.bytes(line)).collect();
        self.client.send(&bytes.concat());
        for (line, expected) in rows {
            assert_eq!(self.next(), expected, "{line}, {:?}", self.part);
        }
    }

    /// Checks that a friendly pool replies with an error to a request, and that the others close the connection.
    pub(super) fn refuse(&mut self, line: &str, error: &str) {
        let bytes = self.bytes(line);
        self.client.send(&bytes);
        if self.part == Friendly {
            let reply = self.next();
            assert!(reply.starts_with(error), "{reply}");
            self.check("PING => +PONG");
        } else {
            assert_eq!(self.client.rest(), b"", "{:?}", self.part);
        }
    }

    pub(super) fn quit(&mut self) {
        self.client.send(&request(&["QUIT"]));
        let expected: &[u8] = if self.part == Friendly {
            b"+OK\r\n"
        } else {
            b""
        };
        assert_eq!(self.client.rest(), expected, "{:?}", self.part);
    }

    /// Writes, reads and deletes so many keys with one request each time, and then checks that they are gone.
    pub(super) fn mget_mset(&mut self, count: usize, key_bytes: usize, value_bytes: usize) {
        let pair = |number: usize| {
            let key = format!("{number:0>key_bytes$}").into_bytes();
            (
                key,
                (0..value_bytes)
                    .map(|at| (at * 31 + number) as u8)
                    .collect::<Vec<u8>>(),
            )
        };
        let pairs: Vec<(Vec<u8>, Vec<u8>)> = (0..count).map(pair).collect();
        let words = |name: &str, with_values: bool| {
            let mut words = vec![name.as_bytes()];
            for (key, value) in &pairs {
                words.push(key);
                words.extend(with_values.then_some(value.as_slice()));
            }
            request(&words)
        };
        let mut query = |bytes: Vec<u8>| {
            self.client.send(&bytes);
            self.client.resp().unwrap()
        };
        assert_eq!(query(words("MSET", true)), b"+OK\r\n");
        let mut expected = format!("*{count}\r\n").into_bytes();
        for (_, value) in &pairs {
            write!(
                &mut expected as &mut dyn std::io::Write,
                "${}\r\n",
                value.len()
            )
            .unwrap();
            expected.extend_from_slice(value);
            expected.extend_from_slice(b"\r\n");
        }
        assert!(
            query(words("MGET", false)) == expected,
            "{count} values, {:?}",
            self.part
        );
        assert_eq!(
            query(words("DEL", false)),
            format!(":{count}\r\n").as_bytes()
        );
        let nothing = format!("*{count}\r\n{}", "$-1\r\n".repeat(count));
        assert_eq!(query(words("MGET", false)), nothing.as_bytes());
    }

    /// Does the same as [`Play::mget_mset`] with the commands of memcached.
    pub(super) fn multiget(&mut self, count: usize) {
        let keys: Vec<String> = (0..count).map(|number| format!("kkk-{number}")).collect();
        let get = format!("get {}\r\n", keys.join(" "));
        let each = |play: &mut Play, line: &dyn Fn(&String) -> String, reply: &str| {
            play.client
                .send(keys.iter().map(line).collect::<String>().as_bytes());
            for key in &keys {
                assert_eq!(play.next(), reply, "{key}, {:?}", play.part);
            }
        };
        each(self, &|key| format!("set {key} 0 0 1\r\nv\r\n"), "STORED");
        let all = self.client.query_memcache(&get);
        let found: BTreeSet<&str> = all
            .lines()
            .filter(|line| line.starts_with("VALUE"))
            .collect();
        assert_eq!(found.len(), count, "{:?}", self.part);
        each(self, &|key| format!("delete {key}\r\n"), "DELETED");
        assert_eq!(self.client.query_memcache(&get), "END\r\n");
    }

    /// Stops the servers one after the other, and checks that only requests for stopped servers fail.
    pub(super) fn fail_with_servers(&mut self, single: &[&str], split: &str) {
        self.check("GET @a => $-1\nGET @b => $-1");
        for server in 0..2 {
            self.servers[server].kill();
            for line in single.iter().copied().chain([split]) {
                // nutcracker closes the connection after the error of a split `MGET`.
                self.client = Client::connect(self.port);
                let bytes = self.bytes(line);
                self.client.send(&bytes);
                let reply = self.next();
                let reasons = [
                    "Connection refused",
                    "reset by peer",
                    "Broken pipe",
                    "unknown",
                ];
                assert!(
                    reasons.iter().any(|reason| reply.contains(reason)),
                    "{line}: {reply}"
                );
            }
            if server == 0 {
                self.client = Client::connect(self.port);
                self.check("GET @b1 => $-1");
            }
        }
    }

    /// The statistics of the pool.
    pub(super) fn statistics(&self) -> Value {
        let port = self
            .nutcracker
            .as_ref()
            .map(|nutcracker| nutcracker.stats_port);
        let address = port
            .map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
            .or(self.proxy.as_ref().map(|proxy| proxy.stats))
            .unwrap();
        let line = listen_to(address).unwrap();
        serde_json::from_str::<Value>(&line).unwrap()["ntest"].take()
    }

    pub(super) fn reload(&mut self, change: impl Fn(&str) -> String) {
        let proxy = self.proxy.as_ref().unwrap();
        std::fs::write(&proxy.file, change(&self.config)).unwrap();
        assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
    }
}

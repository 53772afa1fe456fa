//! Requests of a test client, and the replies that it expects.

use super::{Client, Setting};
use crate::cache::replies::{ExpectedReply, KeyState, base, value};
use crate::cache::request;

/// Returns a random number below the given one. A simulation passes its own source of random numbers.
type RandomSource<'d> = &'d mut dyn FnMut(usize) -> usize;

impl Client {
    /// Adds a random request to `outbox`, and the reply that it must get to `wants`.
    pub fn add_request(&mut self, random: RandomSource<'_>) {
        if self.is_leaving {
            return;
        }
        if self.outbox.len() == self.sent {
            self.outbox.clear();
            self.sent = 0;
        }
        if !self.setting.redis {
            self.add_memcached_request(random);
        } else if self.setting.simulated && random(12) == 0 {
            self.add_rare_redis_request(random);
        } else {
            self.add_redis_request(random);
        }
    }

    /// Returns one of the client's keys.
    fn key(&mut self, random: RandomSource<'_>) -> String {
        self.requests += 1;
        let base = format!("{{c{}k{}}}", self.name, random(6));
        if self.setting.simulated {
            format!("{base}{}", self.requests)
        } else {
            base
        }
    }

    /// Returns up to `most` + 1 keys.
    fn some_keys(&mut self, random: RandomSource<'_>, most: usize) -> Vec<String> {
        let most = if self.setting.simulated { most } else { 3 };
        (0..=random(most)).map(|_| self.key(random)).collect()
    }

    /// The values that a reply for this key may contain.
    fn known(&self, key: &str) -> KeyState {
        let never = KeyState {
            deleted: true,
            ..KeyState::default()
        };
        let known = self.keys.get(base(key)).cloned().unwrap_or(never);
        KeyState {
            key: key.to_owned(),
            ..known
        }
    }

    fn all_known(&self, keys: &[String]) -> Vec<KeyState> {
        keys.iter().map(|key| self.known(key)).collect()
    }

    /// Returns a new value for a key, and remembers its version.
    fn value(&mut self, random: RandomSource<'_>, key: &str) -> Vec<u8> {
        self.version += 1;
        // Several such values in one reply of a real server must not make it a large reply.
        let medium = if self.setting.simulated {
            70_000
        } else {
            10_000
        };
        let (length, large) = match random(20) {
            0 if self.setting.large => (100_000 + random(500_000), true),
            0..3 => (10_000 + random(medium), false),
            3..10 => (random(3_000), false),
            _ => (random(60), false),
        };
        let known = self.keys.entry(base(key).to_owned()).or_default();
        known.newest = self.version;
        known.deleted = false;
        known.large |= large;
        value(base(key), self.version, length)
    }

    fn delete(&mut self, key: &str) {
        if let Some(known) = self.keys.get_mut(base(key)) {
            known.deleted = true;
        }
    }

    /// Expects exactly this reply from a server.
    fn expect(&mut self, text: String) {
        self.wants.push_back(ExpectedReply::Text {
            texts: vec![text],
            local: false,
        });
    }

    /// Expects exactly this reply from the proxy itself.
    pub(super) fn expect_local(&mut self, text: &str) {
        self.wants.push_back(ExpectedReply::Text {
            texts: vec![text.to_owned()],
            local: true,
        });
    }

    /// Expects this reply from a server. Simulated servers add the key to it.
    fn expect_with(&mut self, text: &str, key: &str) {
        let simulated = self.setting.simulated;
        self.expect(if simulated {
            format!("{text} {key}\r\n")
        } else {
            format!("{text}\r\n")
        });
    }

    /// Adds a Redis request to `outbox`.
    pub(super) fn redis<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        self.outbox.extend(request(words));
    }

    fn add_redis_request(&mut self, random: RandomSource<'_>) {
        let key = self.key(random);
        match random(if self.setting.simulated { 12 } else { 10 }) {
            0..4 => {
                let value = self.value(random, &key);
                self.redis(&[b"SET", key.as_bytes(), &value]);
                self.expect_with("+OK", &key);
            }
            4..7 => {
                self.redis(&["GET", &key]);
                self.wants.push_back(ExpectedReply::Value(self.known(&key)));
            }
            7 => {
                let keys = self.some_keys(random, 6);
                self.redis(&[&["mGet".to_owned()], &keys[..]].concat());
                self.wants
                    .push_back(ExpectedReply::Array(self.all_known(&keys)));
            }
            8 => {
                let mut words = vec![b"MSET".to_vec()];
                for key in self.some_keys(random, 5) {
                    let value = self.value(random, &key);
                    words.extend([key.into_bytes(), value]);
                }
                self.redis(&words);
                self.expect("+OK\r\n".to_owned());
            }
            9 => {
                let keys = self.some_keys(random, 4);
                let name = ["DEL", "UNLINK", "TOUCH"][random(3)];
                if name != "TOUCH" {
                    keys.iter().for_each(|key| self.delete(key));
                }
                self.redis(&[&[name.to_owned()], &keys[..]].concat());
                // The reply is a number of keys. Simulated servers count all keys of the request, and real
                // servers only those that exist.
                let least = if self.setting.simulated {
                    keys.len()
                } else {
                    0
                };
                let texts = (least..=keys.len())
                    .map(|count| format!(":{count}\r\n"))
                    .collect();
                self.wants.push_back(ExpectedReply::Text {
                    texts,
                    local: false,
                });
            }
            10 => {
                self.redis(&["TYPE", &key]);
                self.expect(format!("+{key}\r\n"));
            }
            _ => {
                self.redis(&["hgetall", &key]);
                let head = if self.resp3 { "%1" } else { "*2" };
                let length = key.len();
                self.expect(format!(
                    "{head}\r\n${length}\r\n{key}\r\n*2\r\n:1\r\n*0\r\n"
                ));
            }
        }
    }

    /// Adds a request that the proxy handles itself or refuses, or that is rare.
    fn add_rare_redis_request(&mut self, random: RandomSource<'_>) {
        let key = self.key(random);
        let number = self.requests.to_string();
        match random(if self.setting.strict { 4 } else { 12 }) {
            0 => {
                self.redis(&["PING"]);
                self.expect_local("+PONG\r\n");
            }
            1 => {
                self.redis(&["INCR", &key]);
                self.expect(format!("-ERR no number in {key}\r\n"));
            }
            2 => {
                self.redis(&["EVAL", "return 1", "1", &key]);
                self.expect(format!("+{key}\r\n"));
            }
            3 => {
                self.redis(&["DUMP", &key]);
                self.expect(if self.resp3 { "_\r\n" } else { "$-1\r\n" }.to_owned());
            }
            choice @ 4..7 => {
                match choice {
                    6 => self.line(&format!("PING {number}")),
                    _ => self.redis(&["ECHO", &number]),
                }
                self.expect_local(&format!("${}\r\n{number}\r\n", number.len()));
            }
            7 => {
                self.redis(&["NOSUCH", &number]);
                self.expect("-ERR unknown command 'NOSUCH'\r\n".to_owned());
            }
            8 => {
                self.redis(&["GET"]);
                self.expect_local("-ERR wrong number of arguments for 'get' command\r\n");
            }
            9 if self.setting.resp3 => {
                self.resp3 = random(2) == 0;
                self.redis(&["HELLO", if self.resp3 { "3" } else { "2" }]);
                self.wants
                    .push_back(ExpectedReply::Hello(if self.resp3 { "%7" } else { "*14" }));
            }
            10 if random(4) == 0 => {
                self.redis(&["QUIT"]);
                self.expect_local("+OK\r\n");
                self.is_leaving = true;
            }
            11 if random(4) == 0 => {
                self.line("*1\r\n:oops");
                self.expect_local("-ERR Protocol error: expected '$'\r\n");
                self.is_leaving = true;
            }
            _ => self.line("*0"),
        }
    }

    fn add_memcached_request(&mut self, random: RandomSource<'_>) {
        let key = self.key(random);
        let Setting {
            simulated, strict, ..
        } = self.setting;
        let kinds = if !simulated {
            7
        } else if strict {
            8
        } else {
            16
        };
        match random(kinds) {
            0..3 => {
                let silent = random(4) == 0;
                let value = self.value(random, &key);
                let tail = if silent { " noreply" } else { "" };
                self.line(&format!("set {key} 0 0 {}{tail}", value.len()));
                self.outbox.extend_from_slice(&value);
                self.line("");
                if !silent {
                    self.expect_with("STORED", &key);
                }
            }
            3 | 4 => self.get("get", &[key]),
            5 => {
                let keys = self.some_keys(random, 6);
                // Real servers add a version number to each value of `gets`, which the client cannot know.
                self.get(if simulated { "gets" } else { "get" }, &keys);
            }
            6 => {
                self.delete(&key);
                let silent = random(4) == 0;
                self.line(&format!(
                    "delete {key}{}",
                    if silent { " noreply" } else { "" }
                ));
                if !silent && simulated {
                    self.expect_with("DELETED", &key);
                } else if !silent {
                    let texts = vec!["DELETED\r\n".to_owned(), "NOT_FOUND\r\n".to_owned()];
                    self.wants.push_back(ExpectedReply::Text {
                        texts,
                        local: false,
                    });
                }
            }
            7 => {
                self.line(&format!("touch {key} 10"));
                self.expect_with("TOUCHED", &key);
            }
            8 => {
                let keys = self.some_keys(random, 4);
                self.get("gat 100", &keys);
            }
            9 | 10 => {
                let quiet = random(2) == 0;
                let known = self.known(&key);
                self.line(&format!("mg {key} v k{}", if quiet { " q" } else { "" }));
                self.wants.push_back(ExpectedReply::Meta { known, quiet });
                self.after_quiet(quiet);
            }
            11 | 12 => self.meta_set(random, &key),
            13 => {
                self.line("mn");
                self.expect_local("MN\r\n");
            }
            _ => self.add_rare_memcached_request(random),
        }
    }

    fn add_rare_memcached_request(&mut self, random: RandomSource<'_>) {
        let choice = random(6);
        let (line, reply) = match choice {
            1 => ("nonsense", "ERROR"),
            2 => (
                "set {c0k0} 0 nonsense 3\r\nabc",
                "CLIENT_ERROR bad command line format",
            ),
            5 if random(4) == 0 => ("set {c0k0} 0 0 3\r\nabcde", "CLIENT_ERROR bad data chunk"),
            4 if random(4) == 0 => {
                self.line("quit");
                self.is_leaving = true;
                return;
            }
            0 => {
                self.line("version");
                return self.expect("VERSION 1\r\n".to_owned());
            }
            3 if self.setting.flush_all => {
                self.line("flush_all");
                return self.expect("OK\r\n".to_owned());
            }
            _ => ("verbosity 1", "OK"),
        };
        self.line(line);
        self.expect_local(&format!("{reply}\r\n"));
        self.is_leaving = reply.ends_with("chunk");
    }

    fn meta_set(&mut self, random: RandomSource<'_>, key: &str) {
        let quiet = random(2) == 0;
        let value = self.value(random, key);
        self.line(&format!(
            "ms {key} {}{}",
            value.len(),
            if quiet { " q" } else { "" }
        ));
        self.outbox.extend_from_slice(&value);
        self.line("");
        if quiet {
            self.wants.push_back(ExpectedReply::Silence);
        } else {
            self.expect(format!("HD k{key}\r\n"));
        }
        self.after_quiet(quiet);
    }

    /// Adds a request that cannot fail after a quiet one, which has no reply if it succeeds. Otherwise
    /// an error reply to the next request could be mistaken for that of the quiet request.
    fn after_quiet(&mut self, quiet: bool) {
        if quiet && self.setting.fails {
            self.line("mn");
            self.expect_local("MN\r\n");
        }
    }

    /// Adds a memcached request that reads keys.
    fn get(&mut self, command: &str, keys: &[String]) {
        self.line(&format!("{command} {}", keys.join(" ")));
        self.wants
            .push_back(ExpectedReply::Values(self.all_known(keys)));
    }

    /// Adds a line to `outbox`.
    fn line(&mut self, text: &str) {
        self.outbox.extend_from_slice(text.as_bytes());
        self.outbox.extend_from_slice(b"\r\n");
    }
}

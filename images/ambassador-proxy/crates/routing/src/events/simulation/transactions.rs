//! Simulates Redis clients that send commands with several keys, transactions, and a `WATCH` that is refused.
//!
//! A server replies to these commands and to `EXEC` with its name. So a client notices if a server has executed a
//! command without owning all its keys.

use std::collections::{BTreeSet, VecDeque};

use testing::cache::request;

use super::*;

/// Text in the keys of a transaction whose `WATCH` was refused. A server that gets such a key ends the simulation.
pub(super) const UNCHECKED: &str = "unchecked";

/// A client that ignores all errors, as some applications do.
#[derive(Debug)]
pub(super) struct TransactionClient {
    conf: Arc<PoolConfig>,
    /// Bytes that the core has not read.
    outbox: Vec<u8>,
    /// Received bytes of an incomplete reply.
    inbox: Vec<u8>,
    expected: VecDeque<Expected>,
    /// Whether the client has sent `WATCH` since its last transaction or `UNWATCH`.
    is_watching: bool,
    transaction: Option<OpenTransaction>,
    pub(super) is_paused: bool,
}

#[derive(Debug, Default)]
struct OpenTransaction {
    /// The server of the commands that were queued.
    server: Option<String>,
    /// Whether a command had to be refused.
    is_aborted: bool,
}

/// How a reply begins.
#[derive(Debug)]
enum Expected {
    /// With this text, whatever fails.
    Always(&'static str),
    /// With this text while keys stay on their servers and nothing fails.
    WithoutFaults(String),
}

// === impl TransactionClient ===

impl TransactionClient {
    fn send(&mut self, words: &[&str], expected: Expected) {
        self.outbox.extend(request(words));
        self.expected.push_back(expected);
    }

    /// Sends any command that fits the state of the connection.
    fn send_next_request(&mut self, rng: &mut Rng, big: bool) {
        match (self.transaction.is_some(), rng.below(10)) {
            (false, 0 | 1) => {
                self.is_watching = true;
                self.send(&["WATCH"], Expected::Always("-ERR wrong number"));
            }
            (false, 2) => {
                self.is_watching = false;
                self.send(&["UNWATCH"], Expected::Always("+OK"));
            }
            (false, 3) => self.send(&["EXEC"], Expected::Always("-ERR EXEC without MULTI")),
            (false, 4..7) => {
                self.transaction = Some(OpenTransaction::default());
                self.send(&["MULTI"], Expected::Always("+OK"));
            }
            (true, 0) => {
                self.transaction = None;
                self.is_watching = false;
                self.send(&["DISCARD"], Expected::Always("+OK"));
            }
            (true, 1..4) => self.execute(),
            _ => self.send_command_with_keys(rng, big),
        }
    }

    fn execute(&mut self) {
        let transaction = self.transaction.take().expect("a transaction is open");
        let expected = if self.is_watching {
            Expected::Always("-EXECABORT")
        } else if transaction.is_aborted {
            Expected::WithoutFaults("-EXECABORT".to_owned())
        } else {
            let reply = transaction.server.map(|server| format!("+{server}"));
            Expected::WithoutFaults(reply.unwrap_or_else(|| "*0".to_owned()))
        };
        self.is_watching = false;
        self.send(&["EXEC"], expected);
    }

    fn send_command_with_keys(&mut self, rng: &mut Rng, big: bool) {
        let is_unchecked = self.is_watching && self.transaction.is_some();
        let suffix = if is_unchecked { UNCHECKED } else { "" };
        let a = format!("{{t{}}}a{suffix}", rng.below(3));
        let b = format!("{{t{}}}b{suffix}", rng.below(3));
        let value_bytes = if big && rng.once_in(3) { 300_000 } else { 1 };
        let value = "v".repeat(value_bytes);
        let commands: [&[&str]; 6] = [
            &["LMOVE", &a, &b, "LEFT", "RIGHT"],
            &["SMOVE", &a, &b, &value],
            &["EVALSHA", "00", "2", &a, &b, &value],
            &["MSETNX", &a, &value, &b, "v"],
            &["ZUNIONSTORE", &a, "1", &b],
            &["SORT", &a, "LIMIT", "0", "1", "STORE", &b],
        ];

        let expected = if is_unchecked {
            Expected::Always("-ERR")
        } else {
            Expected::WithoutFaults(self.reply_for_keys([&a, &b]))
        };
        self.send(commands[rng.below(commands.len())], expected);
    }

    /// The beginning of the reply to a command with these keys. Also adds the command to the open transaction.
    fn reply_for_keys(&mut self, keys: [&str; 2]) -> String {
        let placement = self.conf.placement();
        let mut servers = BTreeSet::new();
        for key in keys {
            let server = placement
                .locate(key.as_bytes(), || 0)
                .expect("all are live");
            servers.insert(self.conf.servers[server].label.clone());
        }
        if let Some(transaction) = &self.transaction {
            servers.extend(transaction.server.clone());
        }
        let only_server = servers.pop_first().filter(|_| servers.is_empty());

        match (&mut self.transaction, only_server) {
            (None, Some(server)) => format!("+{server}"),
            (None, None) => "-ERR '".to_owned(),
            (Some(transaction), Some(server)) => {
                transaction.server = Some(server);
                "+QUEUED".to_owned()
            }
            (Some(transaction), None) => {
                transaction.is_aborted = true;
                "-ERR '".to_owned()
            }
        }
    }

    /// Checks the replies, each of which has one line.
    fn take(&mut self, bytes: &[u8], faults: bool, summary: &mut Summary) {
        self.inbox.extend_from_slice(bytes);
        while let Some(end) = self.inbox.iter().position(|&byte| byte == b'\n') {
            let line: Vec<u8> = self.inbox.drain(..=end).collect();
            let reply = String::from_utf8_lossy(&line);
            let expected = self.expected.pop_front().expect("a request for each reply");
            let is_right = match &expected {
                Expected::Always(text) => reply.starts_with(text),
                Expected::WithoutFaults(text) => {
                    let has_no_owners = self.conf.rules.distribution == Distribution::Random;
                    faults || has_no_owners || reply.starts_with(text)
                }
            };
            assert!(is_right, "expected {expected:?}, got {reply}");
            summary.refused_for_keys += u64::from(reply.contains("hash tag"));
            summary.refused_for_watch += u64::from(reply.contains("WATCH before it"));
        }
    }
}

// === impl World ===

impl World {
    /// Connects a [`TransactionClient`] to each pool that serves transactions.
    pub(super) fn connect_transaction_clients(&mut self) {
        for (plan, &place) in self.plans.iter().zip(&self.places) {
            // The module `dedicated_clients` has the clients for split transactions.
            let conf = &plan.conf;
            if conf.protocol != Protocol::Redis
                || conf.compat == Compat::Strict
                || conf.split_transactions
            {
                continue;
            }
            let id = self.core.accept(place).expect("there is no limit");
            let mut client = TransactionClient {
                conf: Arc::clone(&plan.conf),
                outbox: Vec::new(),
                inbox: Vec::new(),
                expected: VecDeque::new(),
                is_watching: false,
                transaction: None,
                is_paused: false,
            };
            if plan.conf.redis_auth.is_some() {
                client.send(&["AUTH", server::PASSWORD], Expected::Always("+OK"));
            }
            self.transaction_clients.insert(id.index, client);
        }
    }

    /// Lets each [`TransactionClient`] send some bytes, and perhaps begin another request.
    pub(super) fn run_transaction_clients(&mut self) {
        for index in self.transaction_clients.keys().copied().collect::<Vec<_>>() {
            let client = self.transaction_clients.get_mut(&index).expect("listed");
            if !self.is_ending && self.rng.once_in(3) {
                client.send_next_request(&mut self.rng, self.big);
            }
            if client.outbox.is_empty() || client.is_paused {
                continue;
            }
            if !self.core.client_wants_read(index) {
                client.is_paused = true;
                continue;
            }
            let length = client.outbox.len().min([20, 65_536][self.rng.below(2)]);
            self.activity += 1;
            self.core.client_input(index, &client.outbox[..length]);
            client.outbox.drain(..length);
        }
    }

    /// Writes the output of a [`TransactionClient`], and closes its connection if the core has finished with it.
    pub(super) fn flush_transaction_client(&mut self, index: ClientIndex) {
        let client = self.transaction_clients.get_mut(&index).expect("listed");
        let output = self.core.client_output(index);
        let length = output.len();
        client.take(output, self.faults, &mut self.summary);
        self.core.client_sent(index, length);

        if self.core.client_is_finished(index) {
            assert!(self.faults, "client {index} was closed for no reason");
            self.core.remove_client(index);
            self.transaction_clients.remove(&index);
        }
    }

    /// Checks that each [`TransactionClient`] has all its replies, and disconnects it.
    pub(super) fn disconnect_transaction_clients(&mut self) {
        for (index, client) in std::mem::take(&mut self.transaction_clients) {
            let missing = client.expected;
            assert!(missing.is_empty(), "client {index} never got {missing:?}");
            self.core.remove_client(index);
        }
    }
}

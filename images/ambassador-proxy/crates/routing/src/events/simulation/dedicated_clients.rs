//! Simulates Redis clients that need connections for themselves, and clients with split transactions.
//!
//! A worker sends writes, transactions with and without `WATCH`, blocking commands and messages. A subscriber changes
//! its subscriptions. Both ignore errors, and may disconnect at any time. The judge checks that:
//!
//! - no command is executed twice, and without faults each server executes a client's commands in their order;
//! - a subscriber that stays connected gets each message of its subscriptions exactly once, and no other;
//! - a dedicated connection that loses its server never causes an error reply;
//! - no command waits at a server for a client that is gone.

use std::collections::{BTreeSet, VecDeque};

use cache_protocol::Scan;
use cache_protocol::description::{elements, strings};
use cache_protocol::resp::ReplyScan;
use testing::cache::request;

use super::dedicated_server::{ABORTED_WITHOUT_REASON, Event, matches};
use super::*;

const CHANNELS: [&str; 4] = ["{t0}c", "{t1}c", "{t2}c", "{t3}c"];

/// The clients of this module, and what the judge knows.
#[derive(Debug, Default)]
pub(super) struct DedicatedClients {
    pub(super) clients: BTreeMap<ClientIndex, DedicatedClient>,
    /// The tokens of all commands that were executed.
    executed: BTreeSet<String>,
    /// For each server and client, the number of the last command that was executed.
    last_numbers: BTreeMap<(String, u32), u32>,
    /// The pools in which a reload has changed the servers.
    pub(super) changed_pools: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct DedicatedClient {
    name: u32,
    conf: Arc<PoolConfig>,
    is_subscriber: bool,
    resp3: bool,
    /// Number of tokens that the client has used.
    tokens: u32,
    outbox: Vec<u8>,
    inbox: Vec<u8>,
    expected: VecDeque<Expected>,
    /// The channels and patterns that the proxy has confirmed.
    subscriptions: BTreeSet<String>,
    /// The messages that the client has to get, and those that it has got. Each is a subscription and a token.
    owed: BTreeSet<(String, String)>,
    received: BTreeSet<(String, String)>,
    pub(super) is_paused: bool,
}

/// A reply. After a fault, an error may come instead.
#[derive(Debug)]
enum Expected {
    Text(String),
    /// The reply to a blocking command or to `WATCH`.
    Dedicated(String),
    /// The reply to `EXEC`, with these tokens.
    Tokens(Vec<String>),
    Subscribed(&'static str),
    Unsubscribed(&'static str),
}

// === impl DedicatedClient ===

impl DedicatedClient {
    fn send(&mut self, words: &[&str], expected: Expected) {
        self.outbox.extend(request(words));
        self.expected.push_back(expected);
    }

    fn send_for_text(&mut self, words: &[&str], text: &str) {
        self.send(words, Expected::Text(text.to_owned()));
    }

    fn next_token(&mut self) -> String {
        self.tokens += 1;
        format!("{}-{}", self.name, self.tokens)
    }

    fn send_as_subscriber(&mut self, rng: &mut Rng) {
        let channel = CHANNELS[rng.below(CHANNELS.len())];
        match rng.below(9) {
            0..4 => self.send(&["SUBSCRIBE", channel], Expected::Subscribed(channel)),
            4 | 5 => self.send(&["UNSUBSCRIBE", channel], Expected::Unsubscribed(channel)),
            6 => self.send(&["PSUBSCRIBE", "*"], Expected::Subscribed("*")),
            7 => self.send(&["PUNSUBSCRIBE", "*"], Expected::Unsubscribed("*")),
            _ => {
                let token = self.next_token();
                self.send_for_text(&["PING", &token], &token);
            }
        }
    }

    fn send_as_worker(&mut self, rng: &mut Rng) {
        let tag = format!("{{t{}}}", rng.below(4));
        let token = self.next_token();
        match rng.below(7) {
            0 => self.send_for_text(&["INCRBY", &tag, &token], &token),
            1 => self.send(&["BLPOP", &tag, &token], Expected::Dedicated(token.clone())),
            2 | 3 => self.send_for_text(&["PUBLISH", &format!("{tag}c"), &token], &token),
            4 if self.conf.split_transactions => {
                let keys = [0, 1, 2].map(|_| format!("{{t{}}}", rng.below(4)));
                self.send_transaction(&keys);
            }
            4 => self.send_transaction(&[tag]),
            _ => {
                let key = format!("{tag}{token}");
                self.send(&["WATCH", &key], Expected::Dedicated("+OK".to_owned()));
                if rng.once_in(2) {
                    let token = self.next_token();
                    self.send_for_text(&["INCRBY", &tag, &token], &token);
                }
                if rng.once_in(3) {
                    self.send_for_text(&["UNWATCH"], "+OK");
                } else {
                    self.send_transaction(&[key.clone(), key]);
                }
            }
        }
    }

    fn send_transaction(&mut self, keys: &[String]) {
        self.send_for_text(&["MULTI"], "+OK");
        let mut tokens = Vec::new();
        for key in keys {
            let token = self.next_token();
            self.send_for_text(&["INCRBY", key, &token], "+QUEUED");
            tokens.push(token);
        }
        self.send(&["EXEC"], Expected::Tokens(tokens));
    }

    /// Checks all complete replies and messages.
    fn take(&mut self, bytes: &[u8], faults: bool, summary: &mut Summary) {
        self.inbox.extend_from_slice(bytes);
        while let Scan::Done(length) = ReplyScan::default().scan(&self.inbox).expect("RESP") {
            let mut reply: Vec<u8> = self.inbox.drain(..length).collect();
            let is_push = reply[0] == b'>';
            if is_push {
                reply[0] = b'*';
            }
            let words = strings(&reply).unwrap_or_default();
            if let [b"message" | b"pmessage", subscription, .., text] = words[..] {
                assert_eq!(is_push, self.resp3, "the protocol of a message");
                self.take_message(subscription, text);
                summary.messages += 1;
            } else {
                self.take_reply(&String::from_utf8_lossy(&reply), faults, summary);
            }
        }
    }

    fn take_message(&mut self, subscription: &[u8], text: &[u8]) {
        let subscription = String::from_utf8_lossy(subscription).into_owned();
        let token = String::from_utf8_lossy(text.trim_ascii_end()).into_owned();
        let is_subscribed = self.subscriptions.contains(&subscription);
        assert!(is_subscribed, "{token} comes without {subscription}");

        let message = (subscription, token);
        self.owed.remove(&message);
        assert!(self.received.insert(message), "a message comes twice");
    }

    fn take_reply(&mut self, reply: &str, faults: bool, summary: &mut Summary) {
        let expected = self.expected.pop_front().expect("a request for each reply");
        assert!(!reply.contains(ABORTED_WITHOUT_REASON), "an error is lost");
        let has_failed = |reply: &str| faults && reply.starts_with('-');
        if has_failed(reply) {
            let is_dedicated = matches!(expected, Expected::Dedicated(_) | Expected::Subscribed(_));
            let is_lost_server =
                reply.starts_with("-ERR Connection") || reply == "-ERR unknown\r\n";
            assert!(
                !(is_dedicated && is_lost_server),
                "{expected:?} gets {reply}"
            );
            return;
        }

        let is_right = match &expected {
            Expected::Text(text) | Expected::Dedicated(text) => {
                reply.ends_with(&format!("{text}\r\n"))
            }
            Expected::Tokens(_) if reply == "*-1\r\n" || reply == "_\r\n" => {
                summary.lost_watches += 1;
                faults
            }
            Expected::Tokens(tokens) => {
                let replies = elements(reply.as_bytes()).unwrap_or_default();
                let mut pairs = replies.iter().zip(tokens);
                replies.len() == tokens.len()
                    && pairs.all(|(reply, token)| {
                        let reply = String::from_utf8_lossy(reply);
                        reply == format!("+{token}\r\n") || has_failed(&reply)
                    })
            }
            Expected::Subscribed(name) => {
                self.subscriptions.insert((*name).to_owned());
                self.is_confirmation(reply, name)
            }
            Expected::Unsubscribed(name) => {
                self.subscriptions.remove(*name);
                self.is_confirmation(reply, name)
            }
        };
        assert!(is_right, "expected {expected:?}, got {reply}");
    }

    fn is_confirmation(&self, reply: &str, name: &str) -> bool {
        reply.ends_with(&format!("{name}\r\n:{}\r\n", self.subscriptions.len()))
    }

    /// Notes a message that was published while the client has subscriptions that it has not begun to end.
    fn owe(&mut self, channel: &str, token: &str) {
        for name in &self.subscriptions {
            let is_ending = self
                .expected
                .iter()
                .any(|reply| matches!(reply, Expected::Unsubscribed(ended) if ended == name));
            if matches(name, channel) && !is_ending {
                self.owed.insert((name.clone(), token.to_owned()));
            }
        }
    }
}

/// The name of the client and the number in a token.
fn read_token(token: &str) -> (u32, u32) {
    let (name, number) = token.split_once('-').expect("a token");
    (
        name.parse().expect("a name"),
        number.parse().expect("a number"),
    )
}

// === impl World ===

impl World {
    /// Perhaps connects another client to a pool that serves dedicated connections.
    fn connect_dedicated_client(&mut self) {
        let pool = self.rng.below(self.plans.len());
        let conf = Arc::clone(&self.plans[pool].conf);
        if conf.protocol != Protocol::Redis || conf.compat == Compat::Strict {
            return;
        }
        let id = self
            .core
            .accept(self.places[pool])
            .expect("there is no limit");
        self.names += 1;
        let mut client = DedicatedClient {
            name: self.names,
            is_subscriber: self.rng.once_in(2),
            resp3: conf.resp3 && self.rng.once_in(2),
            conf,
            ..DedicatedClient::default()
        };
        if client.conf.redis_auth.is_some() {
            client.send_for_text(&["AUTH", server::PASSWORD], "+OK");
        }
        if client.resp3 {
            client.send_for_text(&["HELLO", "3"], "*0");
        }
        self.dedicated.clients.insert(id.index, client);
    }

    /// Lets each [`DedicatedClient`] send some bytes, begin another request, or disconnect.
    pub(super) fn run_dedicated_clients(&mut self) {
        if self.dedicated.clients.len() < 4 && !self.is_ending {
            self.connect_dedicated_client();
        }
        for server in self.servers.values_mut() {
            server.dedicated.lists_are_empty = !self.is_ending && self.rng.once_in(2);
        }

        for index in self.dedicated.clients.keys().copied().collect::<Vec<_>>() {
            let client = self.dedicated.clients.get_mut(&index).expect("listed");
            if !self.is_ending && self.rng.once_in(150) {
                self.dedicated.clients.remove(&index);
                self.core.remove_client(index);
                continue;
            }
            if !self.is_ending && client.expected.len() < 8 && self.rng.once_in(4) {
                if client.is_subscriber {
                    client.send_as_subscriber(&mut self.rng);
                } else {
                    client.send_as_worker(&mut self.rng);
                }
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

        // These clients need many round trips, so servers and network work more often for them.
        for _ in 0..self.dedicated.clients.len() * 2 {
            self.with_connection(World::server_works);
            self.with_connection(World::read_upstream);
        }
    }

    /// Writes the output of an [`DedicatedClient`], and closes its connection if the core has finished with it.
    pub(super) fn flush_dedicated_client(&mut self, index: ClientIndex) {
        let client = self.dedicated.clients.get_mut(&index).expect("listed");
        let output = self.core.client_output(index);
        let length = output.len();
        client.take(output, self.faults, &mut self.summary);
        self.core.client_sent(index, length);

        if self.core.client_is_finished(index) {
            assert!(self.faults, "client {index} was closed for no reason");
            self.core.remove_client(index);
            self.dedicated.clients.remove(&index);
        }
    }

    /// Judges what a server has done, and sends its messages to its subscribers.
    pub(super) fn judge_events(&mut self, label: &str) {
        let server = self.servers.get_mut(label).expect("all servers are there");
        for event in std::mem::take(&mut server.dedicated.events) {
            match event {
                Event::Executed(token) => {
                    let (name, number) = read_token(&token);
                    let previous = self
                        .dedicated
                        .last_numbers
                        .insert((label.to_owned(), name), number);
                    // A request that has timed out may be executed after later ones.
                    assert!(self.faults || previous < Some(number), "{token} comes late");
                    assert!(
                        self.dedicated.executed.insert(token),
                        "a command runs twice"
                    );
                }
                Event::Published { channel, token } => self.publish(label, &channel, &token),
            }
        }
    }

    fn publish(&mut self, label: &str, channel: &str, token: &str) {
        let padding = if self.big && self.rng.once_in(4) {
            100_000
        } else {
            0
        };
        let text = token.to_owned() + &" ".repeat(padding);
        for connection in self.connections.values_mut() {
            if connection.label == label {
                let session = &mut connection.session;
                session
                    .dedicated
                    .push_messages(channel, &text, &mut session.outbox);
            }
        }

        // While channels move, a message may be published on the server that they have left.
        let Some(plan) = self
            .plans
            .iter()
            .find(|plan| label.starts_with(&plan.conf.name))
        else {
            return;
        };
        let has_ejected = plan
            .health
            .ejections
            .load(std::sync::atomic::Ordering::Relaxed)
            > 0;
        if has_ejected || self.dedicated.changed_pools.contains(&plan.conf.name) {
            return;
        }
        for client in self.dedicated.clients.values_mut() {
            if client.conf.name == plan.conf.name {
                client.owe(channel, token);
            }
        }
    }

    /// Checks that each blocking command at a server has a client, and that the pools keep their limits.
    pub(super) fn check_dedicated_connections(&self) {
        for connection in self.connections.values() {
            if let Some(token) = &connection.session.dedicated.blocked {
                let (name, _) = read_token(token);
                let is_connected = self
                    .dedicated
                    .clients
                    .values()
                    .any(|client| client.name == name);
                assert!(is_connected, "{token} waits for a client that is gone");
            }
        }
        for plan in &self.plans {
            let count = plan
                .health
                .own_connections
                .load(std::sync::atomic::Ordering::Relaxed);
            assert!(
                count <= plan.conf.own_connections,
                "too many dedicated connections"
            );
            assert!(
                count == 0 || !self.dedicated.clients.is_empty(),
                "a dedicated connection has no client"
            );
        }
    }

    /// Checks that each [`DedicatedClient`] has all its replies and messages, and disconnects it.
    pub(super) fn disconnect_dedicated_clients(&mut self) {
        for (index, client) in std::mem::take(&mut self.dedicated.clients) {
            let DedicatedClient { expected, owed, .. } = client;
            assert!(
                expected.is_empty(),
                "client {index} never got {expected:?}{}",
                self.state()
            );
            assert!(owed.is_empty(), "client {index} never got {owed:?}");
            self.core.remove_client(index);
        }
        self.settle();
        for connection in self.connections.values() {
            let subscriptions = &connection.session.dedicated.subscriptions;
            assert!(subscriptions.is_empty(), "{subscriptions:?} have no client");
        }
    }
}

//! Simulated primaries and replicas, which check that each request has reached a server that may get it.

use std::collections::{BTreeMap, BTreeSet};

use cache_protocol::Scan;
use cache_protocol::resp::RequestScan;

use super::clients::Key;
use super::{Cases, FAILING_SHARD, SHARDS, Setting, Topology};
use crate::slots::slot_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Primary,
    Replica,
    /// A former primary, which the proxy uses until it learns of the failover.
    Demoted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Serves,
    Dead,
    Hangs,
    Loads,
    Lags,
    ClusterDown,
}

pub(super) struct Node {
    pub(super) shard: usize,
    pub(super) role: Role,
    pub(super) mode: Mode,
}

pub(super) struct Nodes {
    pub(super) all: Vec<Node>,
    pub(super) cases: Cases,
    pub(super) resending_clients: BTreeSet<usize>,
    is_cluster: bool,
    /// The numbers of the executed writes, by client and shard. The last one is the value.
    writes: BTreeMap<(usize, usize), Vec<usize>>,
}

#[derive(Default)]
pub(super) struct Connection {
    pub(super) node: usize,
    pub(super) inbox: Vec<u8>,
    pub(super) outbox: Vec<u8>,
    pub(super) is_paused: bool,
    has_sent_readonly: bool,
    transaction: Option<Vec<(String, Vec<Key>)>>,
    has_refused_command: bool,
}

impl Nodes {
    pub(super) fn new(setting: Setting) -> Nodes {
        let node = |index| Node {
            shard: index % SHARDS,
            role: if index < SHARDS {
                Role::Primary
            } else {
                Role::Replica
            },
            mode: Mode::Serves,
        };
        Nodes {
            all: (0..SHARDS * (1 + setting.replicas_per_shard))
                .map(node)
                .collect(),
            cases: Cases::new(),
            resending_clients: BTreeSet::new(),
            is_cluster: setting.topology == Topology::Cluster,
            writes: BTreeMap::new(),
        }
    }

    pub(super) fn find(&self, shard: usize, role: Role) -> Option<usize> {
        self.all
            .iter()
            .position(|node| node.shard == shard && node.role == role)
    }

    pub(super) fn has_executed(&self, key: Key) -> bool {
        let writes = self.writes.get(&(key.client, key.shard));
        writes.is_some_and(|writes| writes.contains(&key.number))
    }

    /// Serves the next request of a connection. Returns whether there was one.
    pub(super) fn serve(&mut self, connection: &mut Connection) -> bool {
        let mut scanner = RequestScan::default();
        let Scan::Done(length) = scanner.scan(&connection.inbox).unwrap() else {
            return false;
        };
        let mut args = scanner.args.iter().map(|span| span.of(&connection.inbox));
        let name = str::from_utf8(args.next().unwrap()).unwrap().to_uppercase();
        let names: Vec<&[u8]> = args.filter(|arg| arg.starts_with(b"{")).collect();
        let slot = names.first().map(|name| slot_of(name));
        let keys: Vec<Key> = names.into_iter().map(Key::read).collect();
        connection.inbox.drain(..length);

        let node = &self.all[connection.node];
        for key in &keys {
            assert_eq!(key.shard, node.shard, "a key has moved to another shard");
            assert!(
                node.role != Role::Replica || !key.needs_primary,
                "a replica got {name} {key:?}"
            );
        }
        let refusal = slot.and_then(|slot| self.refusal(connection, &name, slot));
        connection.has_refused_command |= refusal.is_some() && connection.transaction.is_some();
        let reply = refusal.unwrap_or_else(|| self.reply(connection, name, keys));
        connection.outbox.extend_from_slice(reply.as_bytes());
        true
    }

    fn refusal(&mut self, connection: &Connection, name: &str, slot: u16) -> Option<String> {
        let node = &self.all[connection.node];
        if node.mode == Mode::Loads {
            self.cases.insert("replica loads");
            return Some("-LOADING Redis is loading the dataset in memory\r\n".to_owned());
        }
        if node.mode == Mode::ClusterDown {
            return Some("-CLUSTERDOWN The cluster is down\r\n".to_owned());
        }
        if node.role == Role::Primary {
            return None;
        }
        if self.is_cluster && (name == "SET" || !connection.has_sent_readonly) {
            let primary = self.find(node.shard, Role::Primary).unwrap();
            return Some(format!("-MOVED {slot} n{primary}:1\r\n"));
        }
        (name == "SET")
            .then(|| "-READONLY You can't write against a read only replica.\r\n".to_owned())
    }

    fn reply(&mut self, connection: &mut Connection, name: String, keys: Vec<Key>) -> String {
        let node = &self.all[connection.node];
        match name.as_str() {
            "ROLE" if node.role == Role::Primary => return format!("*1\r\n{}", bulk("master")),
            "ROLE" => return format!("*1\r\n{}", bulk("slave")),
            "INFO" if node.role == Role::Primary => return bulk("role:master\r\n"),
            "INFO" if node.mode == Mode::Loads => return bulk("master_link_status:down\r\n"),
            "INFO" => return bulk("master_link_status:up\r\n"),
            "READONLY" => connection.has_sent_readonly = true,
            "WATCH" | "UNWATCH" => {}
            "MULTI" => connection.transaction = Some(Vec::new()),
            "EXEC" => return self.execute_transaction(connection),
            _ => {
                let Some(transaction) = &mut connection.transaction else {
                    return self.execute(connection.node, &name, &keys);
                };
                transaction.push((name, keys));
                return "+QUEUED\r\n".to_owned();
            }
        }
        "+OK\r\n".to_owned()
    }

    fn execute_transaction(&mut self, connection: &mut Connection) -> String {
        let commands = connection.transaction.take().expect("EXEC follows MULTI");
        if std::mem::take(&mut connection.has_refused_command) {
            return "-EXECABORT Transaction discarded because of previous errors.\r\n".to_owned();
        }
        if self
            .find(self.all[connection.node].shard, Role::Replica)
            .is_some()
        {
            self.cases.insert("read in a transaction");
        }
        let mut reply = format!("*{}\r\n", commands.len());
        for (name, keys) in commands {
            reply += &self.execute(connection.node, &name, &keys);
        }
        reply
    }

    fn execute(&mut self, node: usize, name: &str, keys: &[Key]) -> String {
        let key = keys[0];
        match name {
            "SET" => {
                let may_repeat =
                    key.shard == FAILING_SHARD && self.resending_clients.contains(&key.client);
                assert!(
                    may_repeat || !self.has_executed(key),
                    "executed twice: {key:?}"
                );
                self.writes
                    .entry((key.client, key.shard))
                    .or_default()
                    .push(key.number);
                "+OK\r\n".to_owned()
            }
            "GET" => self.read(node, key),
            "MGET" => {
                let values: String = keys.iter().map(|&key| self.read(node, key)).collect();
                format!("*{}\r\n{values}", keys.len())
            }
            _ => panic!("the proxy passed on {name}"),
        }
    }

    /// The reply has the number of the read, the number of the write that it sees, and padding.
    fn read(&mut self, node: usize, key: Key) -> String {
        let node = &self.all[node];
        if node.role == Role::Replica {
            self.cases.insert(if self.is_cluster {
                "read from a cluster replica"
            } else {
                "read from a Sentinel replica"
            });
        }
        let writes = self.writes.entry((key.client, key.shard)).or_default();
        let lag = usize::from(node.mode == Mode::Lags);
        let value = writes.iter().nth_back(lag).unwrap_or(&0);
        bulk(&format!(
            "{} {value} {}",
            key.number,
            "x".repeat(key.padding)
        ))
    }
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

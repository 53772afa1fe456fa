//! The nodes of a simulated Redis Cluster, which redirect requests by the rules of Redis.
//!
//! Every write has a number as its value, and the nodes record for each key the numbers that were written to it.

use std::collections::{BTreeMap, BTreeSet};

use cache_protocol::Scan;
use cache_protocol::resp::RequestScan;

use crate::slots::slot_of;

const TRY_AGAIN: &str = "-TRYAGAIN Multiple keys request during rehashing of slot\r\n";

type Request = Vec<String>;

/// A slot whose keys move to another node, one after the other.
pub(super) struct Migration {
    pub(super) slot: u16,
    pub(super) target: usize,
    pub(super) moved_keys: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Cluster {
    /// The node of each slot that has keys.
    pub(super) owners: BTreeMap<u16, usize>,
    pub(super) migration: Option<Migration>,
    /// For each key, the numbers of its writes in the order of their execution.
    pub(super) writes: BTreeMap<String, Vec<u64>>,
    /// How often each kind of redirect was sent, by its first word and the role of its sender.
    pub(super) redirects: BTreeMap<String, u64>,
}

/// A connection to a node.
#[derive(Default)]
pub(super) struct Connection {
    pub(super) node: usize,
    pub(super) is_replica: bool,
    pub(super) inbox: Vec<u8>,
    pub(super) outbox: Vec<u8>,
    is_asking: bool,
    transaction: Option<Vec<Request>>,
    has_refused_command: bool,
    /// The watched keys, each with the number of writes that it had then.
    watched: Vec<(String, usize)>,
}

impl Cluster {
    /// Serves the next request of a connection. Returns whether there was one.
    pub(super) fn serve(&mut self, connection: &mut Connection) -> bool {
        let mut scanner = RequestScan::default();
        let Ok(Scan::Done(length)) = scanner.scan(&connection.inbox) else {
            return false;
        };
        let frame: Vec<u8> = connection.inbox.drain(..length).collect();
        let mut request: Request = scanner
            .args
            .iter()
            .map(|span| span.of(&frame).to_vec())
            .map(|text| String::from_utf8(text).unwrap())
            .collect();
        request[0].make_ascii_uppercase();

        let reply = self.reply(connection, &request);
        connection.outbox.extend(reply.bytes());
        if request[0] != "ASKING" && connection.transaction.is_none() {
            connection.is_asking = false;
        }
        true
    }

    fn reply(&mut self, connection: &mut Connection, request: &Request) -> String {
        if connection.is_replica {
            match request[0].as_str() {
                "READONLY" => return "+OK\r\n".to_owned(),
                "INFO" => return "$21\r\nmaster_link_status:up\r\n".to_owned(),
                name => assert_eq!(name, "MGET", "a replica gets only reads"),
            }
        }
        if request[0] == "EXEC" {
            return self.execute_transaction(connection);
        }
        if let Some(redirect) = self.redirect(connection, &keys_of(request)) {
            connection.has_refused_command = connection.transaction.is_some();
            return redirect;
        }
        if let Some(transaction) = &mut connection.transaction {
            transaction.push(request.clone());
            return "+QUEUED\r\n".to_owned();
        }
        match request[0].as_str() {
            "ASKING" => connection.is_asking = true,
            "MULTI" => connection.transaction = Some(Vec::new()),
            "WATCH" => {
                let writes = self.write_count(&request[1]);
                connection.watched.push((request[1].clone(), writes));
            }
            "UNWATCH" => connection.watched.clear(),
            _ => return self.execute(request),
        }
        "+OK\r\n".to_owned()
    }

    fn execute_transaction(&mut self, connection: &mut Connection) -> String {
        let requests = connection.transaction.take().expect("EXEC follows MULTI");
        let watched = std::mem::take(&mut connection.watched);
        let has_refused_command = std::mem::take(&mut connection.has_refused_command);

        let keys: Vec<&str> = requests.iter().flat_map(keys_of).collect();
        if let Some(redirect) = self.redirect(connection, &keys) {
            return redirect;
        }
        if has_refused_command {
            return "-EXECABORT Transaction discarded because of previous errors.\r\n".to_owned();
        }
        let has_changed = |(key, writes): &(String, usize)| self.write_count(key) != *writes;
        if watched.iter().any(has_changed) {
            return "*-1\r\n".to_owned();
        }
        let replies: String = requests.iter().map(|each| self.execute(each)).collect();
        format!("*{}\r\n{replies}", requests.len())
    }

    fn execute(&mut self, request: &Request) -> String {
        let keys = keys_of(request);
        if request[0] == "MGET" {
            return values_of(&keys);
        }
        let number = request.last().unwrap();
        for key in keys {
            let writes = self.writes.entry(key.to_owned()).or_default();
            writes.push(number.parse().unwrap());
        }
        match request[0].as_str() {
            "MSET" => "+OK\r\n".to_owned(),
            _ => format!(":{number}\r\n"),
        }
    }

    fn write_count(&self, key: &str) -> usize {
        self.writes.get(key).map_or(0, Vec::len)
    }

    /// The error with which a node refuses a request for these keys, if it does.
    fn redirect(&mut self, connection: &Connection, keys: &[&str]) -> Option<String> {
        let slot = slot_of(keys.first()?.as_bytes());
        assert!(
            keys.iter().all(|key| slot_of(key.as_bytes()) == slot),
            "a request has keys of several slots: {keys:?}"
        );
        let owner = self.owners[&slot];
        let moved = format!("-MOVED {slot} n{owner}:1\r\n");

        let migration = self.migration.as_ref().filter(|each| each.slot == slot);
        let redirect = match migration {
            Some(migration) => {
                let is_moved = |key: &&str| migration.moved_keys.contains(*key);
                let has_all_moved = keys.iter().all(is_moved);
                if connection.node == owner && has_all_moved {
                    format!("-ASK {slot} n{}:1\r\n", migration.target)
                } else if connection.node == owner {
                    keys.iter().any(is_moved).then(|| TRY_AGAIN.to_owned())?
                } else if connection.node == migration.target && connection.is_asking {
                    let has_several_keys = keys.iter().any(|key| *key != keys[0]);
                    let is_queued = connection.transaction.is_some();
                    assert!(
                        has_all_moved || has_several_keys || is_queued,
                        "{keys:?} is on another node"
                    );
                    (!has_all_moved && has_several_keys).then(|| TRY_AGAIN.to_owned())?
                } else {
                    moved
                }
            }
            None => (connection.node != owner).then_some(moved)?,
        };
        let mut kind = redirect.split(' ').next().unwrap().to_owned();
        if connection.is_replica {
            kind += " of a replica";
        }
        *self.redirects.entry(kind).or_default() += 1;
        Some(redirect)
    }
}

/// The reply to `MGET`. Each key is its own value.
pub(super) fn values_of(keys: &[&str]) -> String {
    let bulk = |key: &&str| format!("${}\r\n{key}\r\n", key.len());
    let values: String = keys.iter().map(bulk).collect();
    format!("*{}\r\n{values}", keys.len())
}

fn keys_of(request: &Request) -> Vec<&str> {
    let args = request[1..].iter().map(String::as_str);
    match request[0].as_str() {
        "MGET" => args.collect(),
        "MSET" => args.step_by(2).collect(),
        _ => args.take(1).collect(),
    }
}

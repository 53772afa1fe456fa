//! Remembers the connected members and their connections.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_leases::MemberId;
use raft_leases::bootstrap::Hello;
use tokio::sync::{Notify, watch};

use super::handshake::{Process, Session, Versions};
use super::route::Route;
use super::{Counters, Credentials, Inbox, KnownPeers, Refused};
use crate::discovery;

/// Data that all connections share.
pub(super) struct Shared {
    pub(super) credentials: Credentials,
    pub(super) process: Process,
    pub(super) versions: Versions,
    pub(super) inbox: Arc<dyn Inbox>,
    pub(super) counters: Arc<Counters>,
    pub(super) own_hello: watch::Sender<Arc<Hello>>,
    pub(super) known: watch::Sender<KnownPeers>,
    /// Notifies that the addresses to connect to may have changed.
    pub(super) changed: Notify,
    /// Notifies that a member has connected, so that other attempts to reach it are made at once.
    pub(super) new_connection: Notify,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// Number of the last connection or hello. Newer ones have higher numbers.
    last_number: u64,
    connections: HashMap<ConnectionId, Connection>,
    routes: HashMap<MemberId, Arc<Route>>,
    /// Addresses that discovery has found.
    targets: BTreeSet<String>,
    /// Names of the members at those addresses, as far as discovery knows them.
    listed_names: BTreeSet<Arc<str>>,
    /// Addresses at which this member reaches itself.
    own_addresses: BTreeSet<String>,
    /// The member that was last reached at each address of `targets`.
    last_reached: BTreeMap<String, MemberId>,
    /// Why the last attempt to connect to an address of `targets` has failed.
    obstacles: BTreeMap<String, DialFailure>,
}

/// Why no member is reachable at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DialFailure {
    /// The lookup of the host name has failed.
    UnknownHost,
    /// The two sides do not accept each other's secret or certificate.
    Authentication,
}

/// Identifies a connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct ConnectionId(u64);

struct Connection {
    hello: Hello,
    hello_number: u64,
    /// `None` if the other member has opened the connection.
    target: Option<Target>,
}

/// Where a connection leads that this member has opened.
pub(super) struct Target {
    pub(super) address: String,
    pub(super) route: Arc<Route>,
}

/// A connection in the table. Dropping this removes it.
pub(super) struct Entry {
    shared: Arc<Shared>,
    connection_id: ConnectionId,
    /// Id of the other member.
    pub(super) id: MemberId,
    /// Address of the other side of the connection.
    peer: SocketAddr,
}

// === impl Shared ===

impl Shared {
    pub(super) fn new(
        credentials: Credentials,
        process: Process,
        inbox: Arc<dyn Inbox>,
        own_hello: Hello,
    ) -> Self {
        Self {
            credentials,
            process,
            versions: Versions::OWN,
            inbox,
            counters: Arc::default(),
            own_hello: watch::Sender::new(Arc::new(own_hello)),
            known: watch::Sender::new(KnownPeers::default()),
            changed: Notify::new(),
            new_connection: Notify::new(),
            table: Mutex::default(),
        }
    }

    /// Whether this member has connected to itself.
    ///
    /// # Errors
    /// Another process uses the id of this member.
    pub(super) fn is_own(&self, session: &Session) -> Result<bool, Refused> {
        if session.hello.id != self.own_hello.borrow().id {
            return Ok(false);
        }
        if session.process == self.process {
            Ok(true)
        } else {
            Err(Refused::Copied)
        }
    }

    /// The newest connection to a member.
    pub(super) fn route(&self, id: MemberId) -> Option<Arc<Route>> {
        self.table.lock().routes.get(&id).cloned()
    }

    /// Adds a connection. `target` is `None` if the other member has opened it.
    pub(super) fn add(
        self: &Arc<Self>,
        hello: Hello,
        peer: SocketAddr,
        target: Option<Target>,
    ) -> Entry {
        let id = hello.id;
        let connection_id = self.update(|table| {
            if let Some(Target { address, .. }) = &target {
                table.last_reached.insert(address.clone(), hello.id);
            }
            let number = table.next_number();
            let connection = Connection {
                hello: with_full_address(hello, peer),
                hello_number: number,
                target,
            };
            table.connections.insert(ConnectionId(number), connection);
            ConnectionId(number)
        });
        self.new_connection.notify_waiters();
        Entry {
            shared: Arc::clone(self),
            connection_id,
            id,
            peer,
        }
    }

    /// Stores whether an address is this member's own.
    pub(super) fn set_own(&self, address: &str, is_own: bool) {
        if is_own == self.table.lock().own_addresses.contains(address) {
            return;
        }
        self.update(|table| {
            if is_own {
                table.own_addresses.insert(address.to_owned())
            } else {
                table.own_addresses.remove(address)
            }
        });
    }

    /// Stores why the last attempt to connect to an address has failed.
    pub(super) fn set_dial_failure(&self, address: &str, obstacle: Option<DialFailure>) {
        self.update(|table| match obstacle {
            Some(obstacle) => table.obstacles.insert(address.to_owned(), obstacle),
            None => table.obstacles.remove(address),
        });
    }

    pub(super) fn set_targets(&self, targets: &[discovery::Target]) {
        self.update(|table| {
            table.targets = targets.iter().map(|it| it.address.clone()).collect();
            // A file is empty for a moment while a program rewrites it, which must not fence the group.
            if !targets.is_empty() {
                table.listed_names = targets.iter().filter_map(|it| it.name.clone()).collect();
            }
        });
    }

    /// The addresses to which this member should be connected: those that discovery has found, those
    /// that undiscovered members have sent, those that members of the group pass on, and existing
    /// connections without which a member could not be reached.
    pub(super) fn target_addresses(&self) -> BTreeSet<String> {
        let table = self.table.lock();
        let own_hello = self.own_hello.borrow().clone();
        let own_id = own_hello.id;
        let mut addresses = table.targets.clone();
        addresses.extend(table.missing_contacts(&own_hello));
        for connection in table.connections.values() {
            let hello = &connection.hello;
            if hello.is_rival_of(&own_hello) {
                // A pod of another application may have taken over an address. The contact ends with the listing.
                continue;
            }
            let address = &*hello.advertise;
            if let Some(target) = &connection.target {
                if !table.has_found(hello.id, &target.address) {
                    addresses.insert(target.address.clone());
                }
            } else if !address.is_empty()
                && hello.id != own_id
                && !table.routes.contains_key(&hello.id)
                && !table.own_addresses.contains(address)
            {
                addresses.insert(address.to_owned());
            }
        }
        addresses
    }

    /// Changes the table, and publishes the effects.
    fn update<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table.lock();
        let result = change(&mut table);
        table.routes = table.newest(|connection| {
            let target = connection.target.as_ref()?;
            Some(Arc::clone(&target.route))
        });
        table.forget_former_targets();
        let known = table.known(&self.own_hello.borrow());
        // Published while the table is locked, so that an older state never replaces a newer one.
        self.known.send_if_modified(|old| {
            let is_new = *old != known;
            *old = known;
            is_new
        });
        drop(table);
        self.changed.notify_one();
        result
    }
}

// === impl Table ===

impl Table {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns a value for each member, from the connection with the newest hello.
    fn newest<T>(&self, of: impl Fn(&Connection) -> Option<T>) -> HashMap<MemberId, T> {
        let mut connections: Vec<&Connection> = self.connections.values().collect();
        connections.sort_by_key(|connection| connection.hello_number);
        connections
            .into_iter()
            .filter_map(|it| Some((it.hello.id, of(it)?)))
            .collect()
    }

    /// Whether this member is connected to another one at an address that discovery has found, other
    /// than `address`.
    fn has_found(&self, id: MemberId, address: &str) -> bool {
        self.connections
            .values()
            .filter(|it| it.hello.id == id)
            .filter_map(|it| it.target.as_ref())
            .any(|it| it.address != address && self.targets.contains(&it.address))
    }

    /// The addresses of members that other members of the group reach, and this one does not.
    fn missing_contacts(&self, own: &Hello) -> Vec<String> {
        self.connections
            .values()
            .map(|it| &it.hello)
            .filter(|hello| hello.group_id() == own.group_id())
            .filter_map(|hello| hello.pod.as_ref())
            .flat_map(|pod| &pod.contacts)
            .filter(|(id, _)| *id != own.id && !self.routes.contains_key(id))
            .map(|(_, address)| address.to_string())
            .collect()
    }

    fn forget_former_targets(&mut self) {
        let targets = &self.targets;
        self.last_reached.retain(|it, _| targets.contains(it));
        self.obstacles.retain(|it, _| targets.contains(it));
    }

    /// Ids of the members that the peer list has. A name counts too, because its address may be out of date.
    fn listed(&self, own: &Hello) -> BTreeSet<MemberId> {
        let mut ids = BTreeSet::new();
        if self.listed_names.contains(&own.name) || !self.own_addresses.is_disjoint(&self.targets) {
            ids.insert(own.id);
        }
        for Connection { hello, target, .. } in self.connections.values() {
            let has_listed_address = target
                .as_ref()
                .is_some_and(|it| self.targets.contains(&it.address));
            if has_listed_address || self.listed_names.contains(&hello.name) {
                ids.insert(hello.id);
            }
        }
        ids
    }

    fn known(&self, own: &Hello) -> KnownPeers {
        let mut known = KnownPeers {
            hellos: BTreeMap::from_iter(self.newest(|it| Some(it.hello.clone()))),
            listed: self.listed(own),
            ..KnownPeers::default()
        };
        for address in self.unreachable_addresses() {
            let obstacle = self.obstacles.get(address);
            known.unreachable.push(address.clone());
            known.refusing += usize::from(obstacle == Some(&DialFailure::Authentication));
            if obstacle != Some(&DialFailure::UnknownHost) {
                known.silent.push(self.last_reached.get(address).copied());
            }
        }
        known
    }

    /// The addresses at which no member is reachable.
    fn unreachable_addresses(&self) -> impl Iterator<Item = &String> {
        let connected_addresses: BTreeSet<&String> = self
            .connections
            .values()
            .filter_map(|it| it.target.as_ref())
            .map(|it| &it.address)
            .collect();
        self.targets.iter().filter(move |address| {
            !connected_addresses.contains(address) && !self.own_addresses.contains(*address)
        })
    }
}

// === impl Entry ===

impl Entry {
    /// Replaces the hello of the other member, which has sent a new one.
    ///
    /// # Errors
    /// The hello names another member than the handshake did.
    pub(super) fn set_hello(&self, hello: Hello) -> Result<(), Refused> {
        if hello.id != self.id {
            return Err(Refused::Malformed);
        }
        self.shared.update(|table| {
            let number = table.next_number();
            let Some(connection) = table.connections.get_mut(&self.connection_id) else {
                return;
            };
            if let Some(target) = &connection.target {
                target.route.set_group(hello.group_id());
            }
            connection.hello = with_full_address(hello, self.peer);
            connection.hello_number = number;
        });
        Ok(())
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let was_dialed = self
            .shared
            .update(|table| table.connections.remove(&self.connection_id))
            .is_some_and(|it| it.target.is_some());
        if was_dialed && self.shared.route(self.id).is_none() {
            self.shared.inbox.unreachable(self.id);
        }
    }
}

/// Completes the address in a hello. A member that knows only its port is reached at the address that it has in this
/// connection.
fn with_full_address(mut hello: Hello, peer: SocketAddr) -> Hello {
    if let Some(port) = hello.advertise.strip_prefix(':')
        && let Ok(port) = port.parse()
    {
        hello.advertise = SocketAddr::new(peer.ip(), port).to_string().into();
    }
    hello
}

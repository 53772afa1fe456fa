//! Runs the tests of all backends with the group of sidecars.
//!
//! The three members have real drivers in one process. Their frames go from mailbox to mailbox, and
//! can be held back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leader_elector::backend::Backend;
use leader_elector::backend::raft::Raft;
use leader_elector::driver::{self, Driver, Input, Mailbox, Peers};
use parking_lot::Mutex;
use raft_leases::bootstrap::{FencingState, Hello};
use raft_leases::replica::{Options, Replica};
use raft_leases::store::MemoryStore;
use raft_leases::wire::Frame;
use raft_leases::{FencingToken, MemberId};

use crate::conformance::{Deployment, conformance};
use crate::support::wait_until;

conformance!(Group);

/// A group of three members.
struct Group {
    network: Arc<Network>,
    sidecars: Vec<Arc<dyn Backend>>,
    /// Sends inputs to the first member.
    first: Mailbox,
}

#[derive(Default)]
struct Network {
    mailboxes: Mutex<BTreeMap<MemberId, Mailbox>>,
    hellos: Mutex<BTreeMap<MemberId, Hello>>,
    cut: AtomicBool,
}

/// Sends the frames of one member to the others.
struct Link {
    own: MemberId,
    network: Arc<Network>,
}

impl Peers for Link {
    fn send(&self, to: MemberId, frame: Frame) -> bool {
        if self.network.cut.load(Ordering::Relaxed) {
            return false;
        }
        let mailboxes = self.network.mailboxes.lock();
        let input = Input::Frame {
            from: self.own,
            frame,
        };
        mailboxes
            .get(&to)
            .is_some_and(|mailbox| mailbox.send(input))
    }

    fn greet(&self, hello: Hello) {
        let mut hellos = self.network.hellos.lock();
        hellos.insert(hello.id, hello);
        for mailbox in self.network.mailboxes.lock().values() {
            assert!(mailbox.send(Input::Peers(driver::KnownPeers {
                hellos: hellos.clone(),
                listed: hellos.keys().copied().collect(),
                ..driver::KnownPeers::default()
            })));
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // A driver ends when all its mailboxes are dropped.
        self.network.mailboxes.lock().clear();
    }
}

impl Deployment for Group {
    async fn start() -> Self {
        let network: Arc<Network> = Arc::default();
        let mut sidecars: Vec<Arc<dyn Backend>> = Vec::new();
        let mut first = MemberId::NONE;
        for number in 1..=3 {
            let name: Arc<str> = format!("member-{number}").into();
            let mut store = MemoryStore::default();
            let identity = driver::identity(&mut store, &name).unwrap();
            let id = identity.id;
            first = if number == 1 { id } else { first };
            let hello = Hello {
                id,
                name: Arc::clone(&name),
                witness: false,
                advertise: "".into(),
                expected: 3,
                group: None,
                pod: None,
                log: None,
                fencing: FencingState::default(),
            };
            let options = options(id, name);
            let election = options.tick * 2 * u32::from(options.election_ticks);
            let (mailbox, inbox) = driver::mailbox();
            let link = Box::new(Link {
                own: id,
                network: Arc::clone(&network),
            });
            network.mailboxes.lock().insert(id, mailbox.clone());
            // The real transport sends the first hello when it connects.
            link.greet(hello.clone());
            let driver = Driver::new(
                inbox,
                Box::new(store),
                link,
                identity,
                options,
                hello,
                Duration::ZERO,
            );
            sidecars.push(Arc::new(Raft::new(mailbox, driver.shared(), election)));
            std::thread::spawn(move || driver.run(|| {}));
        }
        let first = network.mailboxes.lock()[&first].clone();
        let place = Self {
            network,
            sidecars,
            first,
        };
        wait_until("a leader of the group", async || {
            place.sidecars.iter().all(|sidecar| sidecar.ready().is_ok())
        })
        .await;
        place
    }

    fn sidecars(&self) -> [Arc<dyn Backend>; 2] {
        [Arc::clone(&self.sidecars[0]), Arc::clone(&self.sidecars[1])]
    }

    async fn waiting(&self, election: &str) -> Option<usize> {
        let election = election.to_owned();
        let (reply, waiting) = tokio::sync::oneshot::channel();
        let look = move |replica: &Replica| {
            let _ = reply.send(
                replica
                    .table()
                    .election(&election)
                    .map_or(0, |it| it.queue.len()),
            );
        };
        assert!(self.first.send(Input::Inspect(Box::new(look))));
        waiting.await.ok()
    }

    async fn cut(&mut self, off: bool) {
        self.network.cut.store(off, Ordering::Relaxed);
    }
}

fn options(id: MemberId, name: Arc<str>) -> Options {
    Options {
        id,
        name,
        witness: false,
        tick: Duration::from_millis(10),
        election_ticks: 18,
        heartbeat_ticks: 6,
        max_voters: 5,
        min_voters: 3,
        dead_after: Duration::ZERO,
        seed: id.0,
        token_base: FencingToken(1_700_000_000 << 20),
        token_floor: FencingToken::UNSET,
        snapshot_every: 20,
    }
}

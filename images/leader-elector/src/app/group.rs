//! Sets up a member of the group of sidecars, with its store, its connections and its driver.

use std::sync::Arc;
use std::time::Duration;

use management::{Critical, Handle, Unhealthy, volumes};
use raft_leases::MemberId;
use raft_leases::bootstrap::{FencingState, Hello, KnownPeers, PodState, fencing_delay};
use raft_leases::replica::Options;
use raft_leases::store::{DiskStore, MemoryStore, Store};
use raft_leases::wire::Frame;
use tracing::{info, warn};

use super::status;
use super::work::Member;
use crate::backend::raft::Raft;
use crate::config::{Config, RaftConfig};
use crate::discovery::Discovery;
use crate::driver::{self, Driver, Input, Mailbox, Peers, Shared};
use crate::metrics::GroupParts;
use crate::transport::{Inbox, Outbox, Transport};

/// Number of log entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 1000;
/// Pause between two runs of the health check `membership`.
const CHECK_PAUSE: Duration = Duration::from_millis(250);
/// Time limit of that check, which may wait for the leader of the group.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// A member whose ports are open and whose threads are not started.
pub(super) struct Group {
    driver: Driver,
    transport: Transport,
    discovery: Discovery,
    mailbox: Mailbox,
    shared: Arc<Shared>,
    backend: Arc<Raft>,
    follows_pods: bool,
    lists_everyone: bool,
}

// === impl Group ===

impl Group {
    /// Opens the store and the peer port.
    pub(super) async fn bind(config: &Config, raft: &RaftConfig) -> anyhow::Result<Self> {
        if raft.insecure_peers {
            warn!(
                "members are not authenticated: every process that reaches the peer port can join the group; set \
                 --peer-secret-file to prevent this"
            );
        }
        let mut store: Box<dyn Store> = match &raft.data_dir {
            Some(directory) => {
                volumes::ensure_mounted(directory)?;
                Box::new(DiskStore::open(directory)?)
            }
            None => Box::new(MemoryStore::default()),
        };
        let identity = driver::identity(&mut *store, &config.agent.id)?;
        let (mailbox, inbox) = driver::mailbox();
        let mut hello = Hello {
            id: identity.id,
            name: Arc::clone(&config.agent.id),
            witness: raft.witness,
            advertise: raft.advertise.as_deref().unwrap_or_default().into(),
            expected: raft.expect,
            group: identity.group.clone(),
            pod: raft.follows_pods.then(PodState::default),
            log: None,
            fencing: FencingState {
                group_name: raft.group_name.clone(),
                ..FencingState::default()
            },
        };
        let frames = Arc::new(mailbox.clone());
        let listen = raft.admits_peers().then_some(raft.listen);
        let transport = Transport::bind(listen, raft.auth.clone(), hello.clone(), frames).await?;
        if let Some(listen) = transport.addr() {
            info!(
                %listen,
                id = format_args!("{:016x}", identity.id.0),
                "listening for other members of the group"
            );
            if raft.advertise.is_none() {
                // The other members see the address from which this one connects, and need only the port.
                hello.advertise = format!(":{}", listen.port()).into();
                transport.outbox().set_hello(hello.clone());
            }
        }
        let options = options(config, raft, identity.id)?;
        let peers = Box::new(transport.outbox());
        let delay = fencing_delay(config.agent.ttl);
        let mut driver = Driver::new(inbox, store, peers, identity, options, hello, delay);
        if !raft.admits_peers() {
            driver.require_solitude();
        }
        let lists_everyone = raft.discovery.lists_everyone();
        // The mailbox is empty, so it has room. A group of one can then serve its very first request.
        let _ = mailbox.send(Input::Peers(KnownPeers {
            lists_everyone,
            ..KnownPeers::default()
        }));
        let shared = driver.shared();
        let discovery = Discovery::new(&raft.discovery, raft.expect);
        let election = 2 * raft.election_timeout();
        let backend = Arc::new(Raft::new(mailbox.clone(), Arc::clone(&shared), election));
        Ok(Self {
            driver,
            transport,
            discovery,
            mailbox,
            shared,
            backend,
            follows_pods: raft.follows_pods,
            lists_everyone,
        })
    }

    /// The backend that uses this member.
    pub(super) fn backend(&self) -> Arc<Raft> {
        Arc::clone(&self.backend)
    }

    /// The backend, if a rollout should wait for this member.
    pub(super) fn rollout_gate(&self) -> Option<Arc<Raft>> {
        self.follows_pods.then(|| self.backend())
    }

    /// Data for the metrics and the management interface.
    pub(super) fn parts(&self) -> GroupParts {
        GroupParts {
            shared: Arc::clone(&self.shared),
            counters: self.transport.counters(),
            listen: self.transport.addr().as_ref().map(ToString::to_string),
        }
    }

    /// Adds the findings about the disk and the peer list of this member to the status.
    pub(super) fn add_status(&self, handle: &Handle, raft: &RaftConfig) {
        if let Some(dir) = &raft.data_dir {
            handle.add_data_dir("the Raft state", dir);
            status::watch_disk(handle, dir.clone());
            status::watch_syncs(handle, Arc::clone(&self.shared));
        }
        if raft.is_alone() {
            status::watch_lone_seed(handle, Arc::clone(&self.shared));
        }
    }

    /// The parts that a shutdown needs.
    pub(super) fn member(&self) -> Member {
        Member::new(self.mailbox.clone(), Arc::clone(&self.shared))
    }

    /// Starts the thread of the driver. The connections run on the runtime of the caller.
    pub(super) fn start(self, handle: &Handle) -> anyhow::Result<()> {
        let check = move || {
            let backend = Arc::clone(&self.backend);
            async move {
                backend
                    .check_membership(self.follows_pods)
                    .await
                    .map_err(Unhealthy::new)
            }
        };
        handle.set_remedy(
            "membership",
            "check that this member reaches the others, and has the same group settings and secret; if a \
             Deployment has lost its majority, delete its old pods",
        );
        handle.check(
            "membership",
            Critical::Yes,
            CHECK_PAUSE,
            CHECK_TIMEOUT,
            check,
        );

        let beat = handle.heartbeat("driver");
        let handle_of_driver = handle.clone();
        handle.spawn_thread("driver", move || {
            if let Err(error) = self.driver.run(|| beat.beat()) {
                handle_of_driver.fail(format!("{error:#}"));
            }
        })?;
        let mut members = self.transport.known();
        let targets = self.discovery.targets();
        handle.spawn("peers", self.transport.run(targets));
        handle.spawn("discovery", self.discovery.run());
        handle.spawn("known peers", async move {
            loop {
                let known = KnownPeers {
                    lists_everyone: self.lists_everyone,
                    ..members.borrow_and_update().clone()
                };
                if !self.mailbox.send(Input::Peers(known)) {
                    // The mailbox is full, so the members are sent again after a short pause.
                    members.mark_changed();
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                if members.changed().await.is_err() {
                    return;
                }
            }
        });
        Ok(())
    }
}

fn options(config: &Config, raft: &RaftConfig, id: MemberId) -> anyhow::Result<Options> {
    Ok(Options {
        id,
        name: Arc::clone(&config.agent.id),
        witness: raft.witness,
        tick: raft.tick,
        election_ticks: raft.election_ticks,
        heartbeat_ticks: raft.heartbeat_ticks,
        max_voters: raft.max_voters,
        min_voters: raft.min_voters,
        dead_after: raft.dead_after,
        seed: driver::random()?,
        token_base: raft_leases::token_base(),
        token_floor: raft.token_floor,
        snapshot_every: SNAPSHOT_EVERY,
    })
}

// === adapters between the driver and the connections ===

impl Inbox for Mailbox {
    fn frame(&self, from: MemberId, frame: Frame) {
        // If the driver cannot keep up, frames are dropped, as a network may do.
        let _ = self.send(Input::Frame { from, frame });
    }

    fn unreachable(&self, id: MemberId) {
        let _ = self.send(Input::Unreachable(id));
    }
}

impl Peers for Outbox {
    fn send(&self, to: MemberId, frame: Frame) -> bool {
        Outbox::send(self, to, frame)
    }

    fn greet(&self, hello: Hello) {
        self.set_hello(hello);
    }
}

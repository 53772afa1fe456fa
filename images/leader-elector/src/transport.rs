//! Connections between members.
//!
//! Every member connects to every address that it knows. It sends only on these connections, and
//! receives only on those that it has accepted. So each direction has its own queue, members need
//! not agree on a common connection, and a network that works in only one direction is noticed. A
//! connection opens with a handshake (`handshake`) and then carries packets (`packet`). The first
//! packet is the hello of the member, and another hello follows whenever its content changes.
//!
//! Frames may be lost with a connection, or if a member reads too slowly. They are never repeated,
//! never reordered within a connection, and reach only the member for which they are meant.
//! Anything else closes its connection and is counted by reason ([`Counters::refused`]).
//!
//! A shared secret authenticates the sender and the content of frames, but does not encrypt them.
//! TLS does both.
//!
//! Addresses are not remembered: each attempt to connect resolves the name again.

mod accept;
mod counters;
mod credentials;
mod dial;
mod handshake;
mod outbox;
mod packet;
mod route;
mod table;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use management::Listener;
use management::listener::bind_address;
use raft_leases::MemberId;
use raft_leases::bootstrap::{Hello, KnownPeers, SILENCE_MAX};
use raft_leases::wire::Frame;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use crate::config::PeerAuth;
pub(crate) use crate::config::TlsFiles;
use crate::discovery::Target;
pub(crate) use counters::{Counters, Refused};
use credentials::Credentials;
use handshake::{Failure, Role, Session, Socket};
pub(crate) use outbox::Outbox;
use table::Shared;
use tls::Certificates;

/// Maximum number of accepted connections: one for each possible member. Connections that are not
/// authenticated are closed first.
const CONNECTIONS_MAX: usize = 128;
/// Longest handshake, without the time to connect.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of frames that wait for a slow member. Raft sends fewer.
const QUEUE_FRAMES_MAX: usize = 1024;
/// Maximum size of the frames that wait for a slow member. The last frame may exceed it.
const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Receives frames from other members. Called on the thread of the connections, so it must be fast.
pub(crate) trait Inbox: Send + Sync {
    /// A member has sent a frame.
    fn frame(&self, from: MemberId, frame: Frame);
    /// The last connection to a member has closed.
    fn unreachable(&self, id: MemberId);
}

/// The peer port and all connections, which exist while [`Transport::run`] is polled.
pub(crate) struct Transport {
    shared: Arc<Shared>,
    listener: Option<Listener>,
}

// === impl Transport ===

impl Transport {
    /// Opens the peer port, if there is one. Connections begin with [`Transport::run`].
    ///
    /// # Errors
    /// The address cannot be used, or the certificates cannot be read.
    pub(crate) async fn bind(
        listen: Option<SocketAddr>,
        auth: PeerAuth,
        hello: Hello,
        inbox: Arc<dyn Inbox>,
    ) -> anyhow::Result<Self> {
        let credentials = Credentials::read(auth)?;
        let bind = |listen| {
            bind_address(listen)
                .and_then(|socket| Listener::new("peers", socket, CONNECTIONS_MAX))
                .with_context(|| format!("listening on the peer port {listen} failed"))
        };
        let listener = listen.map(bind).transpose()?;
        let mut process = handshake::Process::default();
        getrandom::fill(&mut process)
            .context("getting random bytes from the kernel (getrandom) failed")?;
        Ok(Self {
            shared: Arc::new(Shared::new(credentials, process, inbox, hello)),
            listener,
        })
    }

    /// Address of the peer port.
    #[must_use]
    pub(crate) fn addr(&self) -> Option<SocketAddr> {
        self.listener.as_ref().map(Listener::addr)
    }

    /// Sends frames, and changes the hello of this member.
    #[must_use]
    pub(crate) fn outbox(&self) -> Outbox {
        Outbox {
            shared: Arc::clone(&self.shared),
        }
    }

    /// Follows the connected members.
    #[must_use]
    pub(crate) fn known(&self) -> watch::Receiver<KnownPeers> {
        self.shared.known.subscribe()
    }

    /// Counters for metrics.
    #[must_use]
    pub(crate) fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.shared.counters)
    }

    /// Accepts connections and connects to other members. Never returns. Dropping the future closes all
    /// connections.
    pub(crate) async fn run(self, mut targets: watch::Receiver<Vec<Target>>) {
        let Self { shared, listener } = self;
        let Some(listener) = listener else {
            // A member without a peer port connects to no other one either.
            return std::future::pending().await;
        };
        let mut tasks = JoinSet::new();
        let mut dials: HashMap<String, AbortHandle> = HashMap::new();
        let shared_of_listener = Arc::clone(&shared);
        tasks.spawn(async move {
            listener
                .serve(|it, slot| accept::serve(Arc::clone(&shared_of_listener), it, slot))
                .await;
        });
        let mut can_change = true;
        shared.set_targets(&targets.borrow_and_update());
        loop {
            tokio::select! {
                result = targets.changed(), if can_change => {
                    // After the sender was dropped, the addresses do not change any longer.
                    can_change = result.is_ok();
                    shared.set_targets(&targets.borrow_and_update());
                }
                () = shared.changed.notified() => {}
                Some(result) = tasks.join_next() => {
                    if let Some(panic) = result.err().and_then(|it| it.try_into_panic().ok()) {
                        std::panic::resume_unwind(panic);
                    }
                    continue;
                }
            }

            let target_addresses = shared.target_addresses();
            dials.retain(|address, dial| {
                let is_target = target_addresses.contains(address);
                if !is_target {
                    dial.abort();
                }
                is_target
            });
            for address in target_addresses {
                dials.entry(address).or_insert_with_key(|address| {
                    tasks.spawn(dial::stay_connected(Arc::clone(&shared), address.clone()))
                });
            }
        }
    }
}

/// Makes sure that members can use these certificates.
///
/// # Errors
/// A file cannot be read, or the key does not belong to the certificate.
pub(crate) fn check_certificates(files: &TlsFiles) -> anyhow::Result<()> {
    Certificates::read(files.clone()).map(drop)
}

/// Runs the TLS handshake in `secure`, if members use TLS, and then the handshake of the peer protocol. Both share one
/// time limit.
async fn open_session(
    shared: &Shared,
    role: Role,
    own: &Hello,
    secure: impl Future<Output = Result<Box<dyn Socket>, Failure>>,
) -> Result<(Box<dyn Socket>, Session), Failure> {
    let handshakes = async {
        let mut stream = secure.await?;
        let session = handshake::open(
            &mut *stream,
            role,
            &shared.credentials,
            shared.process,
            shared.versions,
            own,
        )
        .await?;
        Ok((stream, session))
    };
    timeout(HANDSHAKE_TIMEOUT, handshakes)
        .await
        .map_err(|_| Refused::Slow)?
}

/// Sends small frames at once, and lets the system notice a network that drops all packets.
fn set_socket_options(stream: &TcpStream) -> std::io::Result<()> {
    use rustix::net::sockopt;
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, Duration::from_secs(1))?;
    sockopt::set_tcp_keepintvl(stream, Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(stream, 2)?;
    let silence = u32::try_from(SILENCE_MAX.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(stream, silence)?)
}

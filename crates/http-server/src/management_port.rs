//! Serves the sockets of the management interface: the probe port, the admin port and the admin socket.
//!
//! Unlike a [`crate::Listener`], these sockets are never closed, and they may use the reserved file descriptors.

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use axum::Router;
use tokio::net::{TcpListener, UnixListener};
use tokio_util::task::TaskTracker;

use crate::Peer;
use crate::exchange::Requests;
use crate::listener::{Slots, accept_all};
use crate::server::serve_peer;

/// The most connections that each management listener keeps open.
const CONNECTIONS_MAX: usize = 128;
/// How long a connection to the probe listener may stay open. The admin listener has no such limit, because clients
/// follow the log there.
const PROBE_LIFE_MAX: Duration = Duration::from_mins(1);

/// The name and the limits of one socket of the management interface.
#[derive(Debug)]
pub struct ManagementPort {
    slots: Arc<Slots>,
    life_max: Option<Duration>,
    identifies_clients: bool,
}

impl ManagementPort {
    /// The probe port, which may use the last file descriptors of the process.
    #[must_use]
    pub fn probe() -> Self {
        Self {
            slots: Arc::new(Slots::new("probe", CONNECTIONS_MAX, None)),
            life_max: Some(PROBE_LIFE_MAX),
            identifies_clients: false,
        }
    }

    /// A socket of the admin interface, which leaves some file descriptors to the probe port. `name` is for the log.
    #[must_use]
    pub fn admin(name: &'static str) -> Self {
        crate::socket_owner::prepare();
        Self {
            slots: Arc::new(Slots::new(name, CONNECTIONS_MAX, Some(2))),
            life_max: None,
            identifies_clients: true,
        }
    }

    /// The name of the socket, and its requests in progress.
    #[must_use]
    pub fn requests(&self) -> (&'static str, Arc<Requests>) {
        self.slots.requests()
    }

    /// Accepts TCP connections forever, and serves each in a task of `tasks`.
    pub async fn serve_tcp(self, socket: TcpListener, router: Router, tasks: TaskTracker) {
        let serve = |stream, _, slot| {
            let peer = self.identifies_clients.then(|| Peer::of(&stream)).flatten();
            serve_peer(stream, slot, peer, router.clone(), self.life_max)
        };
        let accept = |context: &mut Context<'_>| socket.poll_accept(context);
        accept_all(accept, &self.slots, &tasks, b"", serve).await;
    }

    /// Accepts connections to a Unix socket forever, and serves each in a task of `tasks`.
    pub async fn serve_unix(self, socket: UnixListener, router: Router, tasks: TaskTracker) {
        let peer = Some(Peer::Unix);
        let serve = |stream, _, slot| serve_peer(stream, slot, peer, router.clone(), self.life_max);
        let accept = |context: &mut Context<'_>| socket.poll_accept(context);
        accept_all(accept, &self.slots, &tasks, b"", serve).await;
    }
}

//! Runs the management thread, which serves HTTP, samples heartbeats, receives signals and drives the lifecycle.

use std::os::unix;
use std::sync::Arc;
use std::time::Duration;
use std::{io, net};

use http_server::ManagementPort;
use lifecycle::{Signal, driver, network_loss};
use operator_tools::api::{self, ApiParts};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::mpsc;

use super::parts::Parts;

/// The sockets of the management interface, registered with its runtime.
pub(super) struct Sockets {
    probe: TcpListener,
    admin: TcpListener,
    admin_socket: Option<UnixListener>,
}

/// The input and the settings of the management thread.
pub(super) struct ManagementThread {
    pub(super) sockets: Sockets,
    /// The time from which periodic tasks count.
    pub(super) started: tokio::time::Instant,
    /// `None` in tests that send no signals.
    pub(super) signals: Option<mpsc::UnboundedReceiver<Signal>>,
    /// How often the files of the configuration are checked for changes. Zero turns the check off.
    pub(super) watch_interval: Duration,
    pub(super) exits_on_network_loss: bool,
    /// Whether the process continues after a shutdown, because several interfaces run in one test.
    pub(super) is_detached: bool,
}

// === impl Sockets ===

impl Sockets {
    /// Registers bound sockets. The caller must have entered the management runtime.
    pub(super) fn register(
        probe: net::TcpListener,
        admin: net::TcpListener,
        admin_socket: Option<unix::net::UnixListener>,
    ) -> io::Result<Self> {
        Ok(Self {
            probe: TcpListener::from_std(probe)?,
            admin: TcpListener::from_std(admin)?,
            admin_socket: admin_socket.map(UnixListener::from_std).transpose()?,
        })
    }

    /// Serves each socket in a task of its own.
    fn serve(self, parts: &ApiParts) {
        let tasks = &parts.tasks;
        let admin_api = api::admin(parts);

        let port = ManagementPort::probe();
        parts.lifecycle.add_own_listener(port.requests());
        tasks.spawn(port.serve_tcp(self.probe, api::probe(parts), tasks.clone()));

        let port = ManagementPort::admin("admin");
        parts.lifecycle.add_own_listener(port.requests());
        tasks.spawn(port.serve_tcp(self.admin, admin_api.clone(), tasks.clone()));

        if let Some(socket) = self.admin_socket {
            let port = ManagementPort::admin("admin socket");
            parts.lifecycle.add_own_listener(port.requests());
            tasks.spawn(port.serve_unix(socket, admin_api, tasks.clone()));
        }
    }
}

// === impl ManagementThread ===

impl ManagementThread {
    /// Runs the management interface until the process exits.
    pub(super) async fn run(self, parts: &Parts) {
        let tasks = &parts.api.tasks;
        self.sockets.serve(&parts.api);
        tasks.spawn(Arc::clone(&parts.api.health).sample_heartbeats());
        tasks.spawn(operator_tools::verdict::watch(
            parts.api.clone(),
            self.started,
        ));
        tasks.spawn(network_loss::watch(
            Arc::clone(&parts.api.health),
            self.exits_on_network_loss,
        ));
        if !self.watch_interval.is_zero() {
            tasks.spawn(Arc::clone(&parts.api.reloader).watch_files(self.watch_interval));
        }
        let logs = parts.logs.clone();
        tasks.spawn(async move { logs.expire().await });
        if let Some(signals) = self.signals {
            tasks.spawn(
                Arc::clone(&parts.signals)
                    .run(signals, operator_tools::pod::memory::report_stop_signal),
            );
        }

        let reason = driver::run(&parts.api.lifecycle, &parts.api.store, tasks).await;
        if self.is_detached {
            // Keep serving, so that a test can still read the probes after the shutdown.
            return std::future::pending().await;
        }
        driver::exit_after_main(&parts.api.lifecycle, &reason).await;
    }
}

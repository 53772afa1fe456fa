//! Commands for a worker from other threads: new pools, a pause, a shutdown, and changed addresses of servers.

use std::io;
use std::sync::{Arc, mpsc};
use std::task::Waker;
use std::time::{Duration, Instant};

use mio::Token;
use routing::counters::WorkerStats;
use routing::ejection::Server;
use routing::{PoolIndex, PoolPlan};
use timestamps::MonotonicUs;

use super::accept::PoolListener;
use super::listener::Listener;
use super::{IDLE_CHECK_INTERVAL, KIND_LISTENER, Phase, Worker};

/// During a shutdown, a client that has sent nothing for this long is disconnected. Most idle connections belong
/// to connection pools, which would keep them open until the grace period is over.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const _: () = assert!(
    IDLE_TIMEOUT.as_secs() < 9,
    "Docker kills a process ten seconds after SIGTERM"
);

#[derive(Debug)]
pub(crate) enum Command {
    /// Serve these pools, and no others.
    Reload {
        /// Each pool, with a listener if the worker has none for it.
        pools: Vec<(PoolPlan, Option<Listener>)>,
        /// Gets a message when the worker serves the pools.
        done: mpsc::SyncSender<()>,
    },
    /// The address of this server has changed. Connections to the old address finish their requests and close.
    LeaveAddress {
        server: Arc<Server>,
        /// How long `passthrough` connections outlive their address.
        grace: Duration,
    },
    /// This server has stopped being a primary. Close all connections to it, also if requests wait for replies.
    Disconnect(Arc<Server>),
    /// Hold the requests of all clients. New clients are still accepted.
    Pause,
    /// Handle the requests that were held.
    Resume,
    /// Close the listeners. Connected clients are served until they are idle.
    Drain,
    /// During each drain, also disconnect the clients that are not idle.
    CloseBusyClients,
    /// Accept clients again, on these listeners. Their order is that of the pools in the last reload.
    Undrain(Vec<Listener>),
    /// Disconnect each client as soon as it has its replies, and then stop.
    Close,
    /// Stop at once.
    Stop,
}

/// Sends commands to a worker, and reads its counters.
#[derive(Debug)]
pub(crate) struct Handle {
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) waker: Waker,
    pub stats: Arc<WorkerStats>,
}

// === impl Handle ===

impl Handle {
    /// Sends a command. Does nothing if the worker has stopped.
    pub(crate) fn send(&self, command: Command) {
        let _ = self.commands.send(command);
        self.waker.wake_by_ref();
    }
}

// === impl Worker ===

impl Worker {
    pub(super) fn handle_commands(&mut self) -> io::Result<()> {
        while let Ok(command) = self.commands.try_recv() {
            match command {
                Command::Reload { pools, done } => {
                    self.reload(pools)?;
                    let _ = done.send(());
                }
                Command::LeaveAddress { server, grace } => self.leave_address(&server, grace),
                Command::Disconnect(server) => self.disconnect(&server),
                Command::Pause => self.core.hold_requests(),
                Command::Resume => self.core.release_requests(),
                Command::CloseBusyClients => self.closes_busy_clients = true,
                Command::Drain => {
                    self.drain_started = Instant::now();
                    self.phase = self.phase.max(Phase::Draining);
                    self.accept_waiting();
                    self.listeners.clear();
                }
                Command::Undrain(listeners) => {
                    self.phase = Phase::Serving;
                    for (pool, listener) in self.pool_indices.clone().into_iter().zip(listeners) {
                        self.listen(pool, listener)?;
                    }
                }
                Command::Close => self.phase = self.phase.max(Phase::Closing),
                Command::Stop => self.phase = Phase::Stopped,
            }
        }
        Ok(())
    }

    fn reload(&mut self, pools: Vec<(PoolPlan, Option<Listener>)>) -> io::Result<()> {
        let (plans, listeners): (Vec<_>, Vec<_>) = pools.into_iter().unzip();
        let is_first = self.pool_indices.is_empty();
        let seed = self.now.ticks().wrapping_mul(0x9e37_79b9_7f4a_7c15)
            ^ self.clock.elapsed().as_nanos() as u64;
        self.pool_indices = self.core.reload(plans, seed);

        // Pools that were removed, or have another address, must not get clients from their old listeners.
        let pool_indices = self.pool_indices.clone();
        for slot in &mut self.listeners {
            slot.take_if(|listener| !pool_indices.contains(&listener.pool));
        }
        for (pool, listener) in pool_indices.into_iter().zip(listeners) {
            if let Some(listener) = listener {
                self.listen(pool, listener)?;
            }
        }
        if is_first {
            self.core.preconnect();
        }
        Ok(())
    }

    /// Accepts clients of a pool on a listener.
    ///
    /// # Errors
    /// The listener could not be added to epoll. The worker has to stop, because it would not notice new clients.
    fn listen(&mut self, pool: PoolIndex, mut listener: Listener) -> io::Result<()> {
        let index = self.listeners.len();
        let token = Token(index << 2 | KIND_LISTENER);
        listener.register(self.poll.registry(), token)?;
        self.listeners.push(Some(PoolListener {
            listener,
            pool,
            may_have_clients: true,
            retry_at: MonotonicUs::ZERO,
        }));
        Ok(())
    }

    /// Disconnects idle clients during a shutdown. Stops the worker when no client is left, if it is to stop.
    pub(super) fn close_idle_clients(&mut self) {
        if self.now < self.idle_check {
            return;
        }
        self.idle_check = self.now + IDLE_CHECK_INTERVAL;
        if self.closes_busy_clients {
            self.core
                .close_between_requests(self.drain_started.elapsed());
        }
        let is_closing = self.phase == Phase::Closing;
        let idle_time = if is_closing {
            Duration::ZERO
        } else {
            IDLE_TIMEOUT
        };
        let client_count = self.core.close_idle(idle_time);
        if is_closing && client_count == 0 {
            self.phase = Phase::Stopped;
        }
    }
}

//! Adds the points of OTLP requests to the pushed series.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use otlp::{Malformed, Now, Receiver, Report, Settings};
use parking_lot::Mutex;
use timestamps::WallNs;

use super::Ingest;

/// The addresses and settings of the OTLP input.
#[derive(Debug, Default)]
pub struct OtlpConfig {
    /// `[HOST]:PORT` each. Empty if there is no such input.
    pub listen: Vec<String>,
    /// A sender that is silent for this long has gone.
    pub ttl: Duration,
    /// See [`Settings::per_process`].
    pub per_process: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Points {
    /// Locked before the registry, for a whole request or save, so that saved totals match the saved baselines.
    pub(super) receiver: Arc<tokio::sync::Mutex<Receiver>>,
    /// The sum of all requests.
    report: Mutex<Report>,
    bytes: AtomicUsize,
}

/// Why no point of a request was counted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PointsError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("the adapter is shutting down")]
    Stopping,
}

impl Points {
    pub(super) fn new(config: &OtlpConfig, series_bytes_max: usize) -> Self {
        let memory = usize::try_from(management::memory_bytes()).unwrap_or(usize::MAX);
        let settings = Settings {
            ttl: config.ttl,
            bytes_max: (series_bytes_max / 2).min(memory / 4),
            per_process: config.per_process.clone(),
        };
        Self {
            receiver: Arc::new(Receiver::new(settings, wall_time()).into()),
            report: Mutex::default(),
            bytes: AtomicUsize::new(0),
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.report.lock().points
    }
}

impl Ingest {
    /// Decodes a request and counts its points. Once begun, this is completed even if the client leaves.
    pub(crate) async fn receive_points<E>(
        self: &Arc<Self>,
        peer: IpAddr,
        decompress: impl FnOnce() -> Result<Vec<u8>, E> + Send + 'static,
    ) -> Result<Report, E>
    where
        E: From<PointsError> + Send + 'static,
    {
        // Holding the lock during the decompression keeps all other requests compressed.
        let mut receiver = Arc::clone(&self.points.receiver).lock_owned().await;
        let ingest = Arc::clone(self);
        let task = tokio::task::spawn_blocking(move || {
            Ok(ingest.add_request(&mut receiver, &decompress()?, peer)?)
        });
        task.await.map_err(|_| PointsError::Stopping)?
    }

    fn add_request(
        &self,
        receiver: &mut Receiver,
        request: &[u8],
        peer: IpAddr,
    ) -> Result<Report, PointsError> {
        // The last save may have ended.
        if self.is_stopping() {
            return Err(PointsError::Stopping);
        }
        self.saving.note_change();

        let now = self.both_clocks();
        let lock = || {
            let mut registry = self.registry.lock();
            registry.set_wall_time(now.wall.since(WallNs::ZERO));
            registry
        };
        let report = receiver.receive(request, peer, lock, now)?;
        self.points.report.lock().add(&report);
        self.points.bytes.store(receiver.bytes(), Ordering::Relaxed);
        Ok(report)
    }

    /// Forgets the senders that have gone.
    pub(crate) async fn sweep_senders(&self) {
        let mut receiver = self.points.receiver.lock().await;
        let mut registry = self.registry.lock();
        if receiver.sweep(&mut registry, self.both_clocks()) {
            self.saving.note_change();
        }
        self.points.bytes.store(receiver.bytes(), Ordering::Relaxed);
    }

    /// The outcomes of all points so far.
    pub(crate) fn points_report(&self) -> Report {
        self.points.report.lock().clone()
    }

    /// The memory for the bookkeeping of senders.
    pub(crate) fn sender_bytes(&self) -> usize {
        self.points.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn both_clocks(&self) -> Now {
        Now {
            monotonic: self.now(),
            wall: wall_time(),
        }
    }
}

fn wall_time() -> WallNs {
    WallNs::after_origin(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default(),
    )
}

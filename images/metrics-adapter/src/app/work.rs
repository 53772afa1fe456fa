//! Pauses, drains and closes the metrics endpoint and the inputs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Context;
use management::{Drain, Load};

use crate::pull::{self, Pulled};
use crate::state::AppState;

/// The wait for further scrapers ends this long before the grace period, because it is no failure if none comes.
const ROUND_MARGIN: Duration = Duration::from_secs(1);

/// The work that the management interface pauses and drains.
pub(super) struct Work {
    pub(super) app: Arc<AppState>,
    /// The flag `--await-scrape`.
    pub(super) awaits_scrape: bool,
}

impl Drain for Work {
    fn load(&self) -> Load {
        Load {
            in_flight: self.app.awaits_last_scrape().into(),
            taken: 0,
        }
    }

    fn stop_accepting(&self) {
        if self.awaits_scrape {
            self.app.closes_after_scrape.store(true, Ordering::SeqCst);
            self.app.close_if_scraped();
        } else {
            self.app.listener.close();
        }
    }

    fn begin_stop(&self, within: Duration) {
        let deadline = || Instant::now() + within.saturating_sub(ROUND_MARGIN);
        self.app.round_deadline.get_or_init(deadline);
    }

    fn loss(&self) -> Option<String> {
        let ingest = self.app.ingest.as_ref().filter(|_| self.awaits_scrape)?;
        let lines = ingest.unscraped_lines();
        (lines > 0).then(|| format!("pushed samples that were never scraped: {lines}"))
    }

    /// Refuses scrapes. Pushed metrics are still received, because datagrams and deltas would be lost otherwise.
    fn pause(&self) {
        self.app.is_paused.store(true, Ordering::Relaxed);
    }

    fn resume(&self) {
        self.app.is_paused.store(false, Ordering::Relaxed);
    }

    fn close(&self) {
        if let Some(ingest) = &self.app.ingest {
            ingest.stop();
        }
        let live = self.app.live();
        let mut inputs = live.probes.sessions();
        inputs.extend(live.pulled.iter().flat_map(Pulled::members));
        pull::close(&inputs);
    }

    fn undrain(&self) -> anyhow::Result<()> {
        self.app.closes_after_scrape.store(false, Ordering::SeqCst);
        let listener = &self.app.listener;
        listener.reopen().with_context(|| listener.addr())
    }
}

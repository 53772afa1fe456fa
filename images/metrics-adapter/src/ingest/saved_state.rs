//! Saves and restores the pushed series. The registry is locked for a slice of them at a time, and never during I/O.
//!
//! The records of OTLP senders follow the series, as attachments.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, ensure};
use management::{Handle, SavedState};
use otlp::SavedRecord;
use statsd::registry::{CopyCursor, Refused, SavedSeries};
use tracing::warn;

use super::outdated::{OutdatedMarker, Revision};
use super::{Ingest, Locked};

/// The version of the format of [`SavedSeries`].
const FORMAT_VERSION: u32 = 1;

/// Maximum number of series that are copied or restored before the reader thread gets the lock again.
const SLICE_SERIES: usize = 512;

/// The name of the lines that have records of OTLP senders.
const SENDERS_ATTACHMENT: &str = "metrics_adapter_saved_otlp_senders";
const RECORDS_PER_LINE: usize = 256;

/// Tracks whether the file in `--save-dir` is up to date.
#[derive(Debug, Default)]
pub(super) struct Saving {
    /// Unset without `--save-dir`.
    marker: OnceLock<Arc<OutdatedMarker>>,
    /// True only while a start restores an outdated file.
    is_outdated: AtomicBool,
    /// The number of restores and of OTLP requests that have begun.
    changes: AtomicU64,
}

impl Saving {
    pub(super) fn note_change(&self) {
        self.changes.fetch_add(1, Ordering::Relaxed);
    }
}

/// Numbers of saved series that could not be restored.
#[derive(Default)]
struct LeftOut {
    beyond_limits: u64,
    of_another_type: u64,
}

impl SavedState for Ingest {
    fn version(&self) -> u32 {
        FORMAT_VERSION
    }

    fn before_save(&self, _file: Option<&Path>) -> Result<()> {
        if self.is_stopping() {
            // The reader still adds the lines that were in the sockets when the shutdown closed them.
            self.join();
        }
        if let Some(marker) = self.saving.marker.get() {
            marker.begin_save(self.revision());
        }
        Ok(())
    }

    fn after_save(&self, error: Option<&anyhow::Error>) {
        if error.is_none()
            && let Some(marker) = self.saving.marker.get()
        {
            marker.complete_save();
        }
    }

    fn save(&self, output: &mut dyn Write) -> Result<()> {
        let receiver = self.points.receiver.blocking_lock();
        let mut cursor = CopyCursor::default();
        loop {
            let slice = self
                .registry
                .lock()
                .copy(&mut cursor, SLICE_SERIES, self.now());
            if slice.is_empty() {
                break;
            }
            for series in slice {
                write_line(output, &series)?;
            }
        }

        let mut records = receiver.save().peekable();
        while self.has_otlp && records.peek().is_some() {
            let slice = Vec::from_iter(records.by_ref().take(RECORDS_PER_LINE));
            let text = serde_json::to_string(&slice)?;
            write_line(output, &SavedSeries::attachment(SENDERS_ATTACHMENT, text))?;
        }
        Ok(())
    }

    fn restore(&self, _version: u32, _bytes: u64, input: &mut dyn Read) -> Result<()> {
        // All lines are checked before the first one is used. They are parsed twice, because the text needs much less
        // memory than the parsed series.
        let text = read_text(input)?;
        for series in parse_lines(&text) {
            series?;
        }

        let mut receiver = self.points.receiver.blocking_lock();
        self.saving.note_change();
        let is_outdated = self.saving.is_outdated.load(Ordering::Relaxed);
        if is_outdated {
            warn!(
                "the last process did not save the values that it had shown; counters, histograms \
                 and summaries start at zero, and gauges are restored"
            );
        }

        let mut left_out = LeftOut::default();
        let mut slice = Vec::new();
        let mut overflow_series = Vec::new();
        for series in parse_lines(&text) {
            let mut series = series?;
            if series.attached_text(SENDERS_ATTACHMENT).is_some() {
                continue;
            }
            if self.has_otlp {
                series.limit_otlp_total(receiver.total_ttl());
            }
            if is_outdated {
                series.reset_cumulative();
            }
            if series.is_overflow() {
                overflow_series.push(series);
                continue;
            }
            slice.push(series);
            if slice.len() == SLICE_SERIES {
                self.restore_series(&slice, &mut left_out);
                slice.clear();
            }
        }
        // Overflow series come last, so that they take no place of another series below the limits.
        slice.append(&mut overflow_series);
        self.restore_series(&slice, &mut left_out);

        // Outdated baselines would count again what the last process has shown.
        let attachments = text
            .lines()
            .filter(|line| !is_outdated && line.contains(SENDERS_ATTACHMENT));
        let records = attachments
            .flat_map(parse_line)
            .flat_map(|line| sender_records(&line));
        receiver.restore(records.flatten(), self.both_clocks());

        left_out.log();
        let Locked { core, registry, .. } = &mut self.lock();
        core.map_again(registry);
        Ok(())
    }
}

impl Ingest {
    /// Restores the series from `save_dir`, and lets the management interface save them.
    pub(crate) fn keep_state(self: &Arc<Self>, handle: &Handle, save_dir: Option<&Path>) {
        let is_outdated = save_dir.is_some_and(OutdatedMarker::exists_in);
        self.saving
            .is_outdated
            .store(is_outdated, Ordering::Relaxed);
        handle.keep_state(Arc::<Self>::clone(self));
        self.saving.is_outdated.store(false, Ordering::Relaxed);

        if let Some(dir) = save_dir {
            let marker = OutdatedMarker::new(dir, self.revision());
            self.saving.marker.get_or_init(|| Arc::new(marker));
        }
    }

    /// Must be called before a response is sent, with the revision after its series were written.
    pub(crate) async fn before_showing(&self, revision: Revision) {
        if let Some(marker) = self.saving.marker.get() {
            Arc::clone(marker).before_showing(revision).await;
        }
    }

    pub(crate) fn revision(&self) -> Revision {
        Revision(self.lines() + self.saving.changes.load(Ordering::Relaxed))
    }

    fn restore_series(&self, series: &[SavedSeries], left_out: &mut LeftOut) {
        for slice in series.chunks(SLICE_SERIES) {
            let mut registry = self.registry.lock();
            let now = self.now();
            for series in slice {
                match registry.restore(series, now) {
                    Ok(()) => {}
                    Err(Refused::Limit) => left_out.beyond_limits += 1,
                    Err(Refused::Conflict) => left_out.of_another_type += 1,
                }
            }
        }
    }
}

impl LeftOut {
    fn log(&self) {
        if self.beyond_limits + self.of_another_type > 0 {
            warn!(
                beyond_limits = self.beyond_limits,
                of_another_type = self.of_another_type,
                "some saved series were not restored: a limit on series is reached, or their name is \
                 in use with another type"
            );
        }
    }
}

/// Reads a whole state, unless it is so large that the process could run out of memory at every start.
fn read_text(input: &mut dyn Read) -> Result<String> {
    let bytes_max = management::memory_bytes() / 2;
    let mut bytes = Vec::new();
    input.take(bytes_max + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= bytes_max,
        "the saved state has more than {bytes_max} bytes, which is half the memory of this process; \
         raise the memory limit to restore it"
    );
    String::from_utf8(bytes).context("the saved state is damaged: it is not text in UTF-8")
}

fn parse_lines(text: &str) -> impl Iterator<Item = Result<SavedSeries>> {
    // The first line of the file is the header, which the management interface has read.
    text.lines().zip(2_u64..).map(|(line, number)| {
        parse_line(line)
            .with_context(|| format!("line {number} of the saved state is not a valid series"))
    })
}

/// Parses and checks a line.
fn parse_line(line: &str) -> Result<SavedSeries> {
    let series: SavedSeries = serde_json::from_str(line)?;
    series.check()?;
    sender_records(&series)?;
    Ok(series)
}

fn sender_records(line: &SavedSeries) -> serde_json::Result<Vec<SavedRecord>> {
    let text = line.attached_text(SENDERS_ATTACHMENT);
    text.map_or(Ok(Vec::new()), serde_json::from_str)
}

fn write_line(output: &mut dyn Write, series: &SavedSeries) -> Result<()> {
    let mut line = serde_json::to_vec(series)?;
    line.push(b'\n');
    Ok(output.write_all(&line)?)
}

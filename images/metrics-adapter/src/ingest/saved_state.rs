//! Saves and restores the pushed series. The registry is locked for a slice of them at a time, and never during I/O.

use std::io::{Read, Write};

use anyhow::{Context, Result, ensure};
use management::SavedState;
use statsd::registry::{CopyCursor, Refused, SavedSeries};
use tracing::warn;

use super::{Ingest, Locked};

/// The version of the format of [`SavedSeries`].
const FORMAT_VERSION: u32 = 1;

/// Maximum number of series that are copied or restored before the reader thread gets the lock again.
const SLICE_SERIES: usize = 512;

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

    fn save(&self, output: &mut dyn Write) -> Result<()> {
        if self.is_stopping() {
            // The reader still adds the lines that were in the sockets when the shutdown closed them.
            self.join();
        }

        let mut cursor = CopyCursor::default();
        loop {
            let slice = self
                .registry
                .lock()
                .copy(&mut cursor, SLICE_SERIES, self.now());
            if slice.is_empty() {
                return Ok(());
            }
            for series in slice {
                let mut line = serde_json::to_vec(&series)?;
                line.push(b'\n');
                output.write_all(&line)?;
            }
        }
    }

    fn restore(&self, _version: u32, input: &mut dyn Read) -> Result<()> {
        // All lines are checked before the first one is used. They are parsed twice, because the text needs much less
        // memory than the parsed series.
        let text = read_text(input)?;
        for series in parse_lines(&text) {
            series?;
        }

        let mut left_out = LeftOut::default();
        let mut slice = Vec::new();
        let mut overflow_series = Vec::new();
        for series in parse_lines(&text) {
            let series = series?;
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

        left_out.log();
        let Locked { core, registry, .. } = &mut self.lock();
        core.map_again(registry);
        Ok(())
    }
}

impl Ingest {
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
    Ok(series)
}

//! Finds where the lines of a log pass from one day or hour to another, so that each line is saved in the directory of
//! its own time.

use std::io;

use memchr::{memchr_iter, memrchr};
use timestamps::{WallMs, WallNs};

use crate::disk::{File, Source};
use crate::generation::Generation;
use crate::timeline::LogName;

/// Each step back in time begins a generation. If one piece of a log has more steps than this, as with two clocks that
/// write to one file, the earlier lines stay in the later directory. Otherwise each line could become an object.
const BACKWARD_STEPS_MAX: usize = 8;

/// The day or the hour whose lines one directory of the store has, in UTC.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Period {
    /// Days since the epoch.
    pub(crate) day: u32,
    /// Hour of the day; 0 if the directories do not name hours.
    pub(crate) hour: u8,
}

/// The length of a [`Period`].
#[derive(Clone, Copy)]
enum Unit {
    Day,
    Hour,
}

/// Is called with consecutive lines. Returns the time that a line names.
pub type LineClock = Box<dyn FnMut(&[u8]) -> Option<WallMs>>;

/// Reads the timestamps of log lines.
pub trait Timestamps: Sync {
    /// Returns a reader for a part of a log that begins with `first_lines`, and was last written to at `modified_at`.
    fn clock(&self, log: LogName<'_>, first_lines: &[u8], modified_at: WallNs) -> LineClock;
}

/// The part of a log that is uploaded next.
pub(crate) struct Unsaved<'a, F> {
    pub(crate) generation: &'a Generation,
    pub(crate) source: &'a Source<F>,
    /// Offset at which the part ends at the latest.
    pub(crate) to: u64,
    /// Whether a last line without a line end is uploaded as well.
    pub(crate) whole: bool,
    /// Time of the last write to the file.
    pub(crate) modified_at: WallNs,
}

/// Which lines at the beginning of a part belong into the directory of its generation.
#[derive(Debug, PartialEq)]
pub(crate) enum Run {
    /// The lines before this offset.
    Until(u64),
    /// No line, because the first one belongs to this other period.
    BeginsIn(Period),
}

/// A line whose period differs from that of the line before.
#[derive(Clone, Copy)]
struct Step {
    offset: u64,
    period: Period,
}

// === impl Unit ===

impl Unit {
    fn of(generation: &Generation) -> Self {
        if generation.has_hour_in_dir() {
            Self::Hour
        } else {
            Self::Day
        }
    }
}

// === impl Period ===

impl Period {
    /// The day and the hour of a time.
    pub(crate) fn at(time: WallMs) -> Self {
        Self {
            day: u32::try_from(time.ticks() / 86_400_000).unwrap_or(u32::MAX),
            hour: u8::try_from(time.ticks() / 3_600_000 % 24).unwrap_or_default(),
        }
    }

    /// Drops the hour, unless the directories name hours.
    fn rounded(self, unit: Unit) -> Self {
        let hour = match unit {
            Unit::Day => 0,
            Unit::Hour => self.hour,
        };
        Self { hour, ..self }
    }

    fn of_dir(generation: &Generation) -> Self {
        let Generation { day, hour, .. } = *generation;
        Self { day, hour }.rounded(Unit::of(generation))
    }
}

/// Finds the first line of a part that belongs into another directory. `buffer` is used for reading.
///
/// A line without a time stays with the line before it. If no line has one, the time of the last write counts.
pub(crate) fn first_run<F: File>(
    part: &Unsaved<'_, F>,
    timestamps: &dyn Timestamps,
    buffer: &mut [u8],
) -> io::Result<Run> {
    let generation = part.generation;
    let unit = Unit::of(generation);
    let current = Period::of_dir(generation);
    let mut offset = generation.saved;
    let mut is_within_line = is_within_line(part);
    let mut clock = None;
    let mut has_time = false;

    while offset < part.to {
        let piece = read_piece(part, offset, buffer)?;
        if piece.is_empty() {
            break;
        }
        let clock = clock
            .get_or_insert_with(|| timestamps.clock(generation.into(), piece, part.modified_at));
        let mut period_of = |line: &[u8]| Some(Period::at(clock(line)?).rounded(unit));
        let steps = steps(piece, offset, is_within_line, &mut period_of);

        // A generation without objects takes the period of its first line, with all lines before that one.
        if let Some(first) = steps.first()
            && first.period != current
            && generation.objects == 0
            && !has_time
        {
            return Ok(Run::BeginsIn(first.period));
        }
        match first_step_out(&steps, current) {
            Some(step) if step.offset == generation.saved => return Ok(Run::BeginsIn(step.period)),
            Some(step) => return Ok(Run::Until(step.offset)),
            None => {}
        }

        has_time |= !steps.is_empty();
        is_within_line = !piece.ends_with(b"\n");
        offset += piece.len() as u64;
    }

    let has_lines = offset > generation.saved;
    // Without a time of the last write, as for lines in memory after some rotations, the lines stay where they are.
    let has_write_time = !matches!(part.modified_at, WallNs::ZERO | WallNs::NEVER);
    let written = Period::at(part.modified_at.convert()).rounded(unit);
    let is_begun_line = generation.objects > 0 && self::is_within_line(part);
    if has_lines && !has_time && has_write_time && !is_begun_line && written != current {
        return Ok(Run::BeginsIn(written));
    }
    Ok(Run::Until(part.to))
}

/// Whether the last object of a log has ended in the middle of a line.
fn is_within_line<F: File>(part: &Unsaved<'_, F>) -> bool {
    let Some(last_offset) = part.generation.saved.checked_sub(1) else {
        return false;
    };
    let mut last_byte = [0];
    let length = part.source.read_at(&mut last_byte, last_offset);
    length.is_ok_and(|length| length == 1) && last_byte != *b"\n"
}

/// Reads whole lines, or a part of a line that is longer than the buffer. The result is empty if only an unfinished
/// line is left, which the upload leaves out too.
fn read_piece<'b, F: File>(
    part: &Unsaved<'_, F>,
    offset: u64,
    buffer: &'b mut [u8],
) -> io::Result<&'b [u8]> {
    let buffer_length = buffer.len();
    let remaining = usize::try_from(part.to - offset).unwrap_or(usize::MAX);
    let piece = &mut buffer[..remaining.min(buffer_length)];
    if part.source.read_at(piece, offset)? < piece.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }

    let length = match memrchr(b'\n', piece) {
        Some(line_end) => line_end + 1,
        None if piece.len() == buffer_length || part.whole => piece.len(),
        None => 0,
    };
    Ok(&piece[..length])
}

/// Returns the first line with a time, and each line at which the period changes.
fn steps(
    piece: &[u8],
    offset: u64,
    is_within_line: bool,
    period_of: &mut impl FnMut(&[u8]) -> Option<Period>,
) -> Vec<Step> {
    let line_ends = memchr_iter(b'\n', piece).map(|line_end| line_end + 1);
    let mut steps: Vec<Step> = Vec::new();
    let mut start = 0;
    for end in line_ends.chain([piece.len()]) {
        let is_line_start = start < end && (start > 0 || !is_within_line);
        if is_line_start
            && let Some(period) = period_of(&piece[start..end])
            && steps.last().is_none_or(|last| last.period != period)
        {
            let offset = offset + start as u64;
            steps.push(Step { offset, period });
        }
        start = end;
    }
    steps
}

/// Returns the step at which a generation of the period `current` ends.
fn first_step_out(steps: &[Step], current: Period) -> Option<Step> {
    let is_backward = |pair: &&[Step]| pair[1].period < pair[0].period;
    let is_disordered = steps.windows(2).filter(is_backward).count() > BACKWARD_STEPS_MAX;
    let returns = steps.iter().skip(1).any(|step| step.period >= current);
    let keeps_earlier_lines = is_disordered && returns;

    let is_out =
        |step: &&Step| step.period > current || step.period < current && !keeps_earlier_lines;
    steps.iter().find(is_out).copied()
}

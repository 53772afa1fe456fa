//! Uploads a part of a log exactly once, whatever fails on the way.
//!
//! 1. Read, redact and compress the lines. Then check that the file has not changed during the read.
//! 2. Sync the log file. Otherwise a power failure could remove lines from the disk that the store has, and
//!    other lines would be written at their offsets.
//! 3. Write to the journal what the object will contain (its [`Intent`]), and sync that too.
//! 4. Create the object unless its key exists, and retry until that succeeds. The key is the offset at which
//!    the part begins, so a retry never makes a second object.
//! 5. If the key exists, read the object's label. The object is ours if the label has the same range and
//!    digest. If it cannot be read, the lines are saved under another key and counted.

use std::collections::BTreeSet;

use bytes::Bytes;
use timestamps::{WallMs, WallNs};

use crate::archive;
use crate::disk::{self, File, Source, WINDOW_BYTES, Window};
use crate::fingerprint::Fingerprint;
use crate::generation::{Compression, Generation, Intent, Phase, UNCERTAIN_TIME};
use crate::journal::{Entry, Journal};
use crate::object::{Content, Encoder, Label, Range, Seal};
use crate::period::{self, Period, Run, Timestamps, Unsaved};
use crate::seal::{self, Layout};
use crate::store::{Failure, Store, Stored};
use crate::timeline::{self, Span, SpanReaders, Timelines};

/// If at most this many bytes are saved, they are compared with the file before each upload. So a small file
/// that was rewritten is noticed at once, even if its new content is longer.
const COMPARED_BYTES: u64 = 1024 * 1024;

/// A longer subdirectory is not recorded, because the size of a label is limited.
const SUBDIRECTORY_BYTES_MAX: usize = 1024;

/// A part of a log that is to be uploaded.
pub struct Part<F> {
    /// The state of the log. In the phase `Ending`, the seal is written; in the phase `Sealed`, the seal and the
    /// objects are looked up in the store.
    pub generation: Generation,
    /// Where the lines are read.
    pub source: Source<F>,
    /// Position at which the part ends at the latest.
    pub to: u64,
    /// Whether a last line without a line end is uploaded as well.
    pub whole: bool,
    /// Whether the last lines are uploaded as well if the container runtime has split one of them, and the rest
    /// of that line is missing.
    pub has_split: bool,
    /// The window at the end of the file at the last check. The upload requires it to be unchanged.
    pub edge: Window,
    /// The first unsaved bytes, as far as the last check kept them. The upload requires them to be unchanged
    /// too, because a rewritten file may have the same end.
    pub recent: Vec<Bytes>,
    /// Time of the last write to the file.
    pub modified_at: WallNs,
    /// See [`Label::subdirectory`].
    pub subdirectory: Option<String>,
}

/// Result of an upload.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The part is in the store. The value is the new state of the log.
    Saved(Box<Generation>),
    /// There is no whole line yet.
    Nothing,
    /// The next line belongs into the directory of this other day or hour.
    PeriodEnded(Period),
    /// The file has changed meanwhile, or cannot be read.
    Changed,
    /// The file was rewritten: it does not begin with the saved content.
    Rewritten,
    /// The store has an object with this key and other content.
    Conflict,
    /// The store has an object with this key that cannot be read, so it may have the same lines.
    Unreadable,
    /// Either an upload that a crash interrupted never arrived and its lines are gone from the disk, or the
    /// seal of a log is missing in the store.
    Lost,
    /// The store has lost objects of a sealed log.
    Incomplete,
    /// The upload was abandoned because the process is shutting down.
    Stopped,
}

/// Uploads parts of logs.
pub struct Saver<'a, S> {
    /// Where objects are created.
    pub store: &'a S,
    /// Where intents are written.
    pub journal: &'a Journal,
    /// How new objects are compressed.
    pub compression: Compression,
    /// How new seals are written.
    pub layout: Layout,
    /// If set, the times in the lines choose the directory, and not the time of the upload.
    pub timestamps: Option<&'a dyn Timestamps>,
    /// Finds the times of the lines for the labels. Without it, they are unknown.
    pub span_reader: Option<&'a dyn SpanReaders>,
    /// Reads, redacts and compresses lines.
    pub encoder: Encoder<'a>,
    /// Called after each failed request, with the number of earlier failures. The callback waits, and returns
    /// whether to retry.
    pub wait: &'a dyn Fn(u32, &Failure) -> bool,
}

/// Why a request is not retried.
enum Abandoned {
    /// The process is shutting down.
    Stopped,
    /// The object can never be read.
    Unreadable,
}

/// Lines that were read for an upload.
struct Lines {
    content: Content,
    /// `None` if no line has a timestamp.
    span: Option<Span>,
    /// The windows at the beginning of the file and at the end of the lines.
    windows: Option<(Window, Window)>,
}

/// An object that is ready to be uploaded.
struct Upload {
    /// The state that the log will have once the object has arrived.
    generation: Generation,
    label: Label,
    object: Bytes,
}

// === impl Saver ===

impl<S: Store> Saver<'_, S> {
    /// Uploads a part, or seals the log.
    pub fn save<F: File>(&mut self, part: &Part<F>, now: WallMs) -> Outcome {
        let result = match (part.generation.phase, &part.generation.intent) {
            (Phase::Open, None) => self.upload_new(part, now),
            (Phase::Open, Some(intent)) => self.upload_again(part, **intent),
            (Phase::Ending, _) => self.seal(part),
            (Phase::Sealed, _) => self.find_objects(&part.generation),
        };
        match result {
            Ok(outcome) => outcome,
            Err(Abandoned::Stopped) => Outcome::Stopped,
            Err(Abandoned::Unreadable) => Outcome::Unreadable,
        }
    }

    /// Uploads lines for the first time.
    fn upload_new<F: File>(&mut self, part: &Part<F>, now: WallMs) -> Result<Outcome, Abandoned> {
        let generation = &part.generation;
        if !has_saved_content(part) {
            // The file may have been emptied just now. The next check will show that.
            if !part.source.still_has(&part.edge) {
                return Ok(Outcome::Changed);
            }
            return Ok(Outcome::Rewritten);
        }

        let unsaved = Unsaved {
            generation,
            source: &part.source,
            to: part.to,
            whole: part.whole,
            modified_at: part.modified_at,
        };
        let run = match self.timestamps {
            Some(timestamps) => period::first_run(&unsaved, timestamps, &mut self.encoder.piece),
            None => Ok(Run::Until(part.to)),
        };
        let period_end = match run {
            Ok(Run::Until(offset)) => offset,
            Ok(Run::BeginsIn(period)) if is_as_seen(part) => {
                return Ok(Outcome::PeriodEnded(period));
            }
            Ok(Run::BeginsIn(_)) | Err(_) => return Ok(Outcome::Changed),
        };

        // The journal does not know all names that the generations of a file had. If this name was used, its
        // first generation has a seal.
        let may_be_used = generation.objects == 0 && generation.id.round > 0;
        if may_be_used && self.is_sealed(generation)? {
            return Ok(Outcome::Conflict);
        }
        let Some(lines) = self.read_new(part, period_end) else {
            return Ok(Outcome::Changed);
        };
        if lines.content.end == generation.saved {
            return Ok(Outcome::Nothing);
        }
        let upload = self.prepare(part, lines, self.compression, now);

        part.source.sync();
        let generation_with_intent = Generation {
            intent: upload.generation.intent.clone(),
            ..generation.clone()
        };
        self.journal
            .write_safely(&Entry::Generation(Box::new(generation_with_intent)));
        self.upload(part, upload)
    }

    /// Reads the lines of a new object, which end at `period_end` at the latest.
    fn read_new<F: File>(&mut self, part: &Part<F>, period_end: u64) -> Option<Lines> {
        let range = Range {
            from: part.generation.saved,
            to: part.to,
            whole: part.whole,
            has_split: part.has_split,
        };
        if period_end < part.to {
            let shorter_range = Range {
                to: period_end,
                whole: false,
                has_split: false,
                ..range
            };
            let lines = self.read(part, shorter_range, self.compression)?;
            // There is nothing if the period ends within a line that redaction must see whole.
            if lines.content.end > range.from {
                return Some(lines);
            }
        }
        self.read(part, range, self.compression)
    }

    /// Repeats an upload that a crash or a failure has interrupted. The object may have arrived.
    fn upload_again<F: File>(
        &mut self,
        part: &Part<F>,
        intent: Intent,
    ) -> Result<Outcome, Abandoned> {
        let range = Range {
            from: part.generation.saved,
            to: intent.end,
            whole: true,
            has_split: true,
        };
        let Some(lines) = self.read(part, range, intent.compression) else {
            return self.confirm(part);
        };
        if lines.content.end == part.generation.saved {
            return Ok(Outcome::Nothing);
        }
        if let Some(sent_content) = part.generation.sent_content() {
            let original = lines.content.original.as_ref();
            let has_content = original.is_some_and(|original| original.is_same(&sent_content));
            let has_end = lines.windows.is_some_and(|(_, tail)| tail == intent.tail);
            if !has_content || !has_end {
                // The file was written anew after the upload had begun.
                return self.confirm(part);
            }
        }
        let upload = self.prepare(part, lines, intent.compression, intent.read_at);
        self.upload(part, upload)
    }

    /// Reads lines, unless the file has changed since the last poll.
    fn read<F: File>(
        &mut self,
        part: &Part<F>,
        range: Range,
        compression: Compression,
    ) -> Option<Lines> {
        let saved_content = part.generation.content.clone();
        let redaction = self.encoder.redaction;
        // A line that two objects share counts for the second one.
        let mut span_reader = self.span_reader.and_then(|readers| {
            let mut reader = readers.reader((&part.generation).into(), part.modified_at);
            reader.read(&timeline::begun_line(&part.source, range.from)?);
            Some(reader)
        });
        let content = self
            .encoder
            .compress(
                redaction,
                &part.source,
                range,
                Some(compression),
                saved_content,
                &mut |text| {
                    if let Some(reader) = &mut span_reader {
                        reader.read(text);
                    }
                },
            )
            .ok()?;
        let signature = window(part, content.end.min(WINDOW_BYTES));
        let tail = window(part, content.end);
        is_as_seen(part).then_some(Lines {
            content,
            span: span_reader.map_or(Some(Span::UNKNOWN), |reader| reader.finish()),
            windows: signature.zip(tail),
        })
    }

    /// Makes an object of lines. `read_at` is when they were read for the first time.
    fn prepare<F>(
        &self,
        part: &Part<F>,
        lines: Lines,
        compression: Compression,
        read_at: WallMs,
    ) -> Upload {
        let Lines {
            content,
            span,
            windows,
        } = lines;
        let mut generation = part.generation.clone();
        if let Some((signature, tail)) = windows {
            generation.signature = signature;
            generation.tail = tail;
        }
        generation.intent = Some(Box::new(Intent {
            end: content.end,
            read_at,
            compression,
            tail: windows.unwrap_or_default().1,
            content: content.original.as_ref().map(|original| original.state),
        }));
        let label = Label {
            origin: generation.origin(),
            number: generation.objects,
            stored: generation.stored,
            start: generation.saved,
            end: content.end,
            sha256: content.sha256,
            chain: generation
                .chain
                .chained(content.sha256, generation.saved, content.end),
            timeline: Timelines::extended(
                generation.timeline,
                generation.objects,
                self.span_reader
                    .and_then(|it| it.format((&generation).into())),
                span,
            ),
            saved_at: read_at,
            modified_at: part.modified_at,
            split: content.split,
            redaction: self.encoder.redaction.fingerprint(),
            subdirectory: part
                .subdirectory
                .clone()
                .filter(|it| it.len() <= SUBDIRECTORY_BYTES_MAX),
        };
        generation.content = content.original;
        generation.modified_at = part.modified_at;

        let mut object = content.compressed;
        label.append(&mut object, compression);
        Upload {
            generation,
            label,
            object: object.into(),
        }
    }

    /// Creates the object. If its key exists, checks whether the existing object has the same lines.
    fn upload<F: File>(&mut self, part: &Part<F>, upload: Upload) -> Result<Outcome, Abandoned> {
        let Upload {
            mut generation,
            label,
            object,
        } = upload;
        let Some(existing) = self.create(&generation.key(), &object)? else {
            return Ok(acknowledged(generation, &label, object.len() as u64));
        };
        let Some(existing_label) = existing.label else {
            return Ok(Outcome::Conflict);
        };
        if existing_label.covers_same(&label) {
            return Ok(acknowledged(generation, &existing_label, existing.bytes));
        }
        if let Some(original) = self.read_like(part, &existing_label) {
            generation.content = original;
            return Ok(acknowledged(generation, &existing_label, existing.bytes));
        }

        let interrupted_intent = part.generation.intent.as_deref();
        if !interrupted_intent.is_some_and(|intent| intent.is_of(&existing_label)) {
            return Ok(Outcome::Conflict);
        }
        // The object has the same lines, redacted by other rules. Earlier versions did not record which content
        // they sent. In that case the file may have different content by now, which is saved as soon as the
        // file is compared.
        let is_content_known = part.generation.sent_content().is_some();
        if !is_content_known && existing_label.redaction == label.redaction {
            generation.content = Some(Fingerprint::unlike_any_file(existing_label.end));
            generation.modified_at = UNCERTAIN_TIME;
        }
        Ok(acknowledged(generation, &existing_label, existing.bytes))
    }

    /// Reads the lines that an existing object should have, which may end elsewhere than the part. Returns the
    /// digest of the file up to there, or `None` if the object has other lines.
    fn read_like<F: File>(
        &mut self,
        part: &Part<F>,
        existing_label: &Label,
    ) -> Option<Option<Fingerprint>> {
        if existing_label.start != part.generation.saved {
            return None;
        }
        let saved_content = part.generation.content.clone();
        let content = self
            .encoder
            .like(&part.source, existing_label, saved_content)?;
        (content.sha256 == existing_label.sha256).then_some(content.original)
    }

    /// Checks in the store whether an interrupted upload has arrived, if its lines are not on the disk any more.
    fn confirm<F>(&self, part: &Part<F>) -> Result<Outcome, Abandoned> {
        let mut generation = part.generation.clone();
        if let Some(intent) = &generation.intent
            && intent.tail.end > 0
        {
            // A copy of the file must contain the last bytes that were sent.
            generation.tail = intent.tail;
        }
        // If there is a file, it has other content, and is compared next.
        generation.modified_at = UNCERTAIN_TIME;

        let Some(existing) = self.retry(|| self.find(&generation.key()))? else {
            return Ok(Outcome::Lost);
        };
        let intent = part.generation.intent.as_deref();
        let own_label = existing
            .label
            .filter(|label| intent.is_none_or(|intent| intent.is_of(label)));
        let Some(label) = own_label else {
            return Ok(Outcome::Conflict);
        };

        if let Some(sent_content) = part.generation.sent_content()
            && sent_content.end == label.end
        {
            generation.content = Some(sent_content);
        }
        Ok(acknowledged(generation, &label, existing.bytes))
    }

    /// Looks up the seal and the objects of a log in the store, before its file is deleted.
    fn find_objects(&self, generation: &Generation) -> Result<Outcome, Abandoned> {
        // The lookup is retried while the credentials are rejected, so a refused listing means a missing permission.
        let is_sealed = self.is_sealed(generation)?;

        if let Some(keys) = self.retry(|| self.store.keys(&generation.dir()))? {
            // An object has an offset, and the seal has none.
            let offsets: BTreeSet<Option<u64>> = keys
                .iter()
                .filter_map(|key| archive::parse(key))
                .map(|(_, offset)| offset)
                .collect();
            // A listing without the seal is outdated, so it cannot show that objects are missing.
            let is_current = offsets.contains(&None) == is_sealed;
            if offsets.iter().flatten().count() < generation.objects as usize {
                return Ok(if is_current {
                    Outcome::Incomplete
                } else {
                    Outcome::Lost
                });
            }
        }

        if !is_sealed {
            return Ok(Outcome::Lost);
        }
        Ok(Outcome::Saved(Box::new(generation.clone())))
    }

    fn is_sealed(&self, generation: &Generation) -> Result<bool, Abandoned> {
        if self.store.is_write_only() {
            return Ok(false);
        }
        // An earlier process may have had another layout or compression.
        let dir = generation.dir();
        for name in seal::NAMES {
            let key = format!("{dir}/{name}");
            match self.retry(|| self.store.find(&key)) {
                Ok(None) => {}
                Ok(Some(_)) | Err(Abandoned::Unreadable) => return Ok(true),
                Err(stopped) => return Err(stopped),
            }
        }
        Ok(false)
    }

    /// Writes the seal, which marks the log as complete.
    fn seal<F>(&self, part: &Part<F>) -> Result<Outcome, Abandoned> {
        let generation = part.generation.clone();
        let seal = Seal {
            origin: generation.origin(),
            start: generation.start,
            end: generation.saved,
            objects: generation.objects,
            stored: generation.stored,
            chain: generation.chain,
            timeline: generation.timeline,
            modified_at: part.modified_at,
            gaps: generation.gaps.clone(),
        };

        // After a crash, the next process must know that nothing may follow.
        self.journal
            .write_safely(&Entry::Generation(Box::new(generation.clone())));
        let (name, object) = self.layout.object(&seal, self.compression);
        let key = format!("{}/{name}", generation.dir());
        // An existing seal is not a conflict: log-sidecar wrote it before a crash.
        if let Err(Abandoned::Stopped) = self.create(&key, &object.into()) {
            return Err(Abandoned::Stopped);
        }
        Ok(Outcome::Saved(Box::new(Generation {
            phase: Phase::Sealed,
            ..generation
        })))
    }

    /// Creates an object. Returns the existing one if the key is taken.
    fn create(&self, key: &str, object: &Bytes) -> Result<Option<Stored>, Abandoned> {
        self.retry(|| match self.store.create(key, object) {
            Ok(()) => Ok(None),
            Err(Failure::Exists) => match self.find(key)? {
                Some(found) => Ok(Some(found)),
                // Some stores report a conflict while another request is still creating the object.
                None => Err(Failure::unavailable(
                    "another process is writing an object of the same name",
                )),
            },
            Err(failure) => Err(failure),
        })
    }

    fn find(&self, key: &str) -> Result<Option<Stored>, Failure> {
        if self.store.is_write_only() {
            let reason = "the store is write-only".to_owned();
            return Err(Failure::Unreadable { reason });
        }
        self.store.find(key)
    }

    /// Retries a request until it succeeds, can never succeed, or the process shuts down.
    fn retry<T>(&self, request: impl Fn() -> Result<T, Failure>) -> Result<T, Abandoned> {
        for attempt in 0.. {
            match request() {
                Ok(response) => return Ok(response),
                Err(Failure::Unreadable { .. }) => return Err(Abandoned::Unreadable),
                Err(failure) if !(self.wait)(attempt, &failure) => return Err(Abandoned::Stopped),
                Err(_) => {}
            }
        }
        Err(Abandoned::Stopped)
    }
}

/// Whether a file still has the content of the last poll.
fn is_as_seen<F: File>(part: &Part<F>) -> bool {
    let has_recent =
        disk::has_bytes_at(&part.source, part.generation.saved, &part.recent).unwrap_or(false);
    has_recent && part.source.still_has(&part.edge)
}

/// Whether a file still begins with the saved content. Content longer than [`COMPARED_BYTES`] is not compared
/// here.
fn has_saved_content<F: File>(part: &Part<F>) -> bool {
    let Source::File(file) = &part.source else {
        return true;
    };
    let Some(saved) = &part.generation.content else {
        return true;
    };
    if saved.end == 0 || saved.end > COMPARED_BYTES {
        return true;
    }
    // A file that cannot be read cannot be saved again either. The scan reports it.
    let result = disk::fingerprint_now(file.as_ref(), saved.end);
    result.map_or(true, |result| {
        result
            .fingerprint
            .is_some_and(|fingerprint| fingerprint.is_same(saved))
    })
}

fn window<F: File>(part: &Part<F>, end: u64) -> Option<Window> {
    part.source.window(end).ok().flatten()
}

/// Returns the outcome of a successful upload: the state of the log with one more object in the store.
fn acknowledged(generation: Generation, label: &Label, bytes: u64) -> Outcome {
    Outcome::Saved(Box::new(Generation {
        saved: label.end,
        seen: generation.seen.max(label.end),
        objects: label.number + 1,
        stored: label.stored + bytes,
        chain: label.chain,
        timeline: label.timeline,
        intent: None,
        ..generation
    }))
}

// === impl Intent ===

impl Intent {
    /// Whether an object was made from this intent, even if other redaction rules were used.
    fn is_of(&self, label: &Label) -> bool {
        (self.end, self.read_at) == (label.end, label.saved_at)
    }
}

// === impl Label ===

impl Label {
    /// Whether both labels describe the same byte range with the same digest.
    fn covers_same(&self, other: &Self) -> bool {
        (self.start, self.end, self.sha256) == (other.start, other.end, other.sha256)
    }
}

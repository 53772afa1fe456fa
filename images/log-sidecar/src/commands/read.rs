//! Downloads objects for the commands, and names the files to which they belong.

use std::cell::RefCell;
use std::collections::HashSet;
use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use timestamps::WallMs;

use super::margins::{CLOCK_SKEW_MAX, ZONE_DIFFERENCE_MAX, shifted};
use super::request::Request;
use super::{StoreCommand, print_note};
use tailing::archive::{Object, REQUESTS, Saved};
use tailing::generation::{Compression, GenerationId, escaped, unescaped};
use tailing::object::Label;
use tailing::store::{Failure, Reader as _};

/// Size of the objects that are downloaded ahead of their use.
const AHEAD_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Longest file name that file systems accept.
const NAME_BYTES_MAX: usize = 255;
/// Bytes reserved for additions to a name: a dot before it while the file is written, and `.START.gz` after it
/// for exported objects.
const ADDED_BYTES_MAX: usize = 1 + ".01234567890123456789.gz".len();
/// Bytes reserved for the extensions of a truncated name, such as `.log.2026-01-31.gz`.
const EXTENSIONS_BYTES_MAX: usize = 32;

/// A downloaded object whose label matches its key.
pub(super) struct Part<'p> {
    pub(super) object: &'p Object,
    label: Label,
    compressed: &'p Bytes,
    /// Why the content cannot be decompressed, if a read has failed.
    damage: RefCell<Option<String>>,
}

/// A reader that records its own errors, so that a damaged object can be distinguished from a failure of the consumer.
struct Readable<'p> {
    content: Box<dyn Read + 'p>,
    damage: &'p RefCell<Option<String>>,
}

/// Names restored files, such as `web/0001-access.log`: the stream, the sequence number, and the name of the log.
/// Several hosts may have saved a log with the same number and name. All but the first one then get the id of their
/// generation as well.
#[derive(Default)]
pub(super) struct FileNames<'a> {
    /// The stream and the sequence number of the last file. Files come in that order.
    group: (&'a str, u32),
    used: HashSet<OsString>,
}

impl StoreCommand<'_> {
    /// Downloads objects in parallel, and yields them in order. An object that is gone yields `None`.
    pub(super) fn download<'s>(
        &'s self,
        objects: impl Iterator<Item = &'s Object> + 's,
    ) -> impl Stream<Item = Result<(&'s Object, Option<Bytes>), Failure>> + Unpin + 's {
        let objects: Vec<&Object> = objects.collect();
        let largest = objects
            .iter()
            .map(|object| object.listed.bytes)
            .fold(1, u64::max);
        let ahead = usize::try_from(AHEAD_BYTES_MAX / largest).unwrap_or(REQUESTS);
        let fetch = async |object: &'s Object| {
            let compressed = self.store.read(&object.listed.key).await?;
            Ok((object, compressed))
        };
        stream::iter(objects)
            .map(fetch)
            .buffered(ahead.clamp(2, REQUESTS))
            .boxed_local()
    }
}

/// Passes objects to `take`, in order. Missing and damaged objects are reported and skipped; returns
/// whether there were any.
pub(super) async fn take_objects<'s>(
    mut downloads: impl Stream<Item = Result<(&'s Object, Option<Bytes>), Failure>> + Unpin,
    objects: &[&Object],
    request: &Request<'_>,
    mut take: impl FnMut(&Part<'_>) -> Result<()>,
) -> Result<bool> {
    let mut is_incomplete = false;
    for &object in objects {
        let compressed = match downloads.try_next().await {
            Ok(download) => download.and_then(|(_, compressed)| compressed),
            Err(failure) => {
                skip_if_distant(request, &[object], failure)?;
                continue;
            }
        };
        let key = &object.listed.key;
        let compressed = compressed.unwrap_or_default();
        let Some(part) = Part::new(object, &compressed) else {
            print_note(&format!(
                "{key}: skipping this object: it is missing or damaged"
            ));
            is_incomplete = true;
            continue;
        };
        let result = take(&part);
        if let Some(damage) = part.damage.take() {
            print_note(&format!(
                "{key}: skipping the rest of this object: it is damaged: {damage}"
            ));
            is_incomplete = true;
        } else {
            result.with_context(|| {
                format!("the object {key} was downloaded, but its lines cannot be written")
            })?;
        }
    }
    Ok(is_incomplete)
}

/// Turns the failure to read objects in cold storage into a note, if all were uploaded before or long after the window.
pub(super) fn skip_if_distant(
    request: &Request<'_>,
    objects: &[&Object],
    failure: Failure,
) -> Result<(), Failure> {
    let is_before = |object: &&Object| stored(object) < shifted(request.since, -CLOCK_SKEW_MAX);
    let is_after = |object: &&Object| stored(object) > shifted(request.until, ZONE_DIFFERENCE_MAX);
    let is_distant = objects.iter().all(is_before) || objects.iter().all(is_after);
    if objects.is_empty() || !is_distant || !matches!(failure, Failure::Unreadable { .. }) {
        return Err(failure);
    }
    print_note(&format!(
        "not searched, because it is unreadable and was uploaded far from the time range: {failure}"
    ));
    Ok(())
}

/// A name of a file with at most `bytes_max` bytes. A longer name is cut before its extensions, between two
/// characters.
fn shortened(name: &[u8], bytes_max: usize) -> Vec<u8> {
    if name.len() <= bytes_max {
        return name.to_vec();
    }
    let last_bytes = name.len() - EXTENSIONS_BYTES_MAX.min(bytes_max);
    let extensions = name[last_bytes..]
        .iter()
        .position(|byte| *byte == b'.')
        .map_or(&b""[..], |dot| &name[last_bytes + dot..]);
    let mut end = bytes_max - extensions.len();
    let is_within_character = |byte: u8| byte & 0b1100_0000 == 0b1000_0000;
    while end > 0 && is_within_character(name[end]) {
        end -= 1;
    }
    [&name[..end], extensions].concat()
}

/// Reports the missing and damaged objects of a generation. Returns whether there are any.
pub(super) fn report_missing(saved: &Saved) -> bool {
    let missing = saved.missing();
    if missing > 0 {
        print_note(&format!(
            "{}: the store lacks {missing} objects of these logs",
            saved.dir
        ));
    }
    for key in &saved.damaged {
        print_note(&format!("{key}: damaged"));
    }
    missing > 0 || !saved.damaged.is_empty()
}

/// When an object was uploaded, by the clock of the store.
pub(super) fn stored(object: &Object) -> Timestamp {
    timestamp(object.listed.stored_at)
}

/// When an object was first uploaded. In a copy of the archive, only its label knows that.
pub(super) fn uploaded(object: &Object, label: &Label) -> Timestamp {
    stored(object).min(timestamp(label.saved_at))
}

pub(super) fn timestamp(time: WallMs) -> Timestamp {
    let milliseconds = i64::try_from(time.ticks()).unwrap_or(i64::MAX);
    Timestamp::from_millisecond(milliseconds).unwrap_or(Timestamp::MAX)
}

/// The log lines of an object.
pub(super) fn content<'p>(object: &Object, compressed: &'p Bytes) -> Result<Box<dyn Read + 'p>> {
    let key = &object.listed.key;
    match Compression::of_key(key) {
        Some(compression) => Ok(compression.decompress(&compressed[..])?),
        None => bail!(
            "cannot decompress the object {key}: its name must end with .zst or .gz; was it renamed?"
        ),
    }
}

// === impl FileNames ===

impl<'a> FileNames<'a> {
    pub(super) fn next(
        &mut self,
        stream: &'a str,
        sequence: u32,
        id: GenerationId,
        saved_name: &str,
    ) -> PathBuf {
        if self.group != (stream, sequence) {
            self.group = (stream, sequence);
            self.used = HashSet::new();
        }

        let mut log_name = unescaped(saved_name);
        // The name comes from the store. A slash in it would lead to another directory of this machine.
        if log_name.contains(&b'/') {
            log_name = escaped(saved_name.as_bytes()).into_bytes();
        }
        let name = |suffix: &str| {
            let prefix = format!("{sequence:04}-");
            let bytes_max = NAME_BYTES_MAX - ADDED_BYTES_MAX - prefix.len() - suffix.len();
            let log_name = shortened(&log_name, bytes_max);
            OsString::from_vec([prefix.as_bytes(), &log_name, suffix.as_bytes()].concat())
        };
        let mut name_in_dir = name("");
        if !self.used.insert(name_in_dir.clone()) {
            name_in_dir = name(&format!(".{id}"));
        }
        Path::new(stream).join(name_in_dir)
    }
}

// === impl Part ===

impl<'p> Part<'p> {
    /// Returns `None` if the object does not end with its own label.
    pub(super) fn new(object: &'p Object, compressed: &'p Bytes) -> Option<Self> {
        let label = Label::parse(compressed).filter(|label| label.is_at(&object.listed.key))?;
        Some(Self {
            object,
            label,
            compressed,
            damage: RefCell::default(),
        })
    }

    pub(super) fn uploaded(&self) -> Timestamp {
        uploaded(self.object, &self.label)
    }

    /// Offset in the log file after the last byte of the object.
    pub(super) fn end(&self) -> u64 {
        self.label.end
    }

    /// See [`Label::subdirectory`].
    pub(super) fn subdirectory(&self) -> Option<&str> {
        self.label.subdirectory.as_deref()
    }

    /// The log lines of the object, from the first one.
    pub(super) fn content(&self) -> Result<impl Read> {
        Ok(Readable {
            content: content(self.object, self.compressed)?,
            damage: &self.damage,
        })
    }

    /// The prefix of the object's generation in the store.
    pub(super) fn prefix(&self) -> &str {
        let (prefix, _) = self.object.listed.key.rsplit_once('/').unwrap_or_default();
        prefix
    }

    /// Time of the last write to the file before the object was made. No line in the object is newer.
    pub(super) fn written(&self) -> Timestamp {
        let nanoseconds = i128::from(self.label.modified_at.ticks());
        Timestamp::from_nanosecond(nanoseconds).unwrap_or(Timestamp::MAX)
    }
}

// === impl Readable ===

impl Read for Readable<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let result = self.content.read(buffer);
        if let Err(error) = &result {
            *self.damage.borrow_mut() = Some(error.to_string());
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::shortened;

    #[test]
    fn long_names_keep_their_extension() {
        let long = "a".repeat(100);
        for (name, bytes_max, expected) in [
            ("app.log", 7, "app.log".to_owned()),
            (
                &format!("{long}.log"),
                50,
                format!("{}.log", "a".repeat(46)),
            ),
            (
                &format!("{long}.log.1.gz"),
                50,
                format!("{}.log.1.gz", "a".repeat(41)),
            ),
            (&long, 50, "a".repeat(50)),
            (
                &format!("{}.log", "é".repeat(50)),
                51,
                format!("{}.log", "é".repeat(23)),
            ),
        ] {
            let found = shortened(name.as_bytes(), bytes_max);
            assert_eq!(String::from_utf8(found).unwrap(), expected);
        }
    }
}

//! Defines a generation: what an application writes to a log file until the file is rotated, emptied or deleted.
//! Each generation is saved as one log, whatever names its file gets.
//!
//! The objects of a generation have all its bytes in their order, without gaps. The key of an object is the position
//! of its first byte in the file, so everything before the end of the last object is saved.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use jiff::SignedDuration;
use jiff::civil::Date;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use timestamps::{WallMs, WallNs};

use crate::digest::Digest;
use crate::disk::{File, Found, Inode, Window};
use crate::fingerprint::{Fingerprint, HashState};
use crate::timeline::{LogName, Timelines};

/// Recorded instead of the modification time if a file may differ from the saved content. No file has this
/// time, so the next look at the file compares the content.
pub(crate) const UNCERTAIN_TIME: WallNs = WallNs::NEVER;

/// The placeholders that a directory in the store may have: the time at which the generation began, in UTC, and
/// the name of its file.
pub const PLACE_NAMES: [&str; 6] = ["date", "year", "month", "day", "hour", "file"];

/// The day from which the journal counts days.
const EPOCH: Date = Date::constant(1970, 1, 1);

/// Identifies a generation in its stream by the inode number and the birth of its first file, and by the number of
/// generations that this file had before. It has no random part, so a restarted process gets the same id from the file.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct GenerationId {
    /// Inode number of the first file.
    pub file: u64,
    /// Time of birth of the first file.
    pub born_at: WallNs,
    /// Number of generations that this file had before.
    pub round: u32,
}

/// A text is not a [`GenerationId`]. The message names the expected value.
#[derive(Debug, thiserror::Error)]
#[error("a generation such as 131077-17a3c5d2e1f0-0")]
pub struct InvalidId;

/// How objects are compressed. Higher levels make logs a tenth smaller, but take two to eight times as long.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    /// Zstandard, level 1.
    #[default]
    Zstd,
    /// gzip, level 1.
    Gzip,
}

/// The fields that are equal in the labels of all objects of a generation.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Origin {
    /// Name of the stream.
    pub stream: String,
    /// Id of the generation.
    pub generation: GenerationId,
    /// Number of the generation in its stream, from 1.
    pub sequence: u32,
    /// The generation before this one in the same file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<GenerationId>,
    /// The generation of which the store has lost objects, if this one has the whole file again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repairs: Option<GenerationId>,
    /// Name of the first file, as [`escaped`] gives it.
    pub name: String,
}

impl<'a> From<&'a Origin> for LogName<'a> {
    fn from(origin: &'a Origin) -> Self {
        Self {
            stream: &origin.stream,
            file: &origin.name,
        }
    }
}

impl<'a> From<&'a Generation> for LogName<'a> {
    fn from(generation: &'a Generation) -> Self {
        Self {
            stream: &generation.stream,
            file: &generation.name,
        }
    }
}

/// The state of a generation. The journal has a line for each.
///
/// There may be thousands in memory, so large fields that are mostly `None` are boxed.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Generation {
    /// Identifies the generation in its stream.
    pub id: GenerationId,
    /// Name of the stream.
    pub stream: Arc<str>,
    /// Number of the generation in its stream, from 1.
    pub sequence: u32,
    /// The generation before this one in the same file.
    pub follows: Option<Box<GenerationId>>,
    /// The generation that this one replaces in the journal, because nothing was saved of it, or the store has
    /// lost objects of it.
    #[serde(default)]
    pub replaces: Option<Box<GenerationId>>,
    /// See [`Origin::repairs`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repairs: Option<Box<GenerationId>>,
    /// Name of the first file, as [`escaped`] gives it.
    pub name: Arc<str>,
    /// Template of the stream's directory in the store, with placeholders such as `{date}`; see [`PLACE_NAMES`].
    pub place: Arc<str>,
    /// The file that has the content: the first one, or a copy.
    pub inode: Inode,
    /// Last known path of the file that has the content.
    #[serde(with = "any_path")]
    pub path: PathBuf,
    /// Day that the directory names, in days since the epoch: that of the first upload, or that of the lines.
    pub day: u32,
    /// Hour of that day, in UTC. Only known if `place` has `{hour}`.
    #[serde(default)]
    pub hour: u8,
    /// Position of the first byte in the file.
    pub start: u64,
    /// Position of the first byte that the store has not acknowledged.
    pub saved: u64,
    /// Largest size of the file that was seen.
    pub seen: u64,
    /// The window over the first kilobyte. One short read tells most other files from this log.
    #[serde(rename = "head")]
    pub signature: Window,
    /// The window before `saved`.
    pub tail: Window,
    /// Fingerprint of all bytes before `saved`, or of fewer bytes if the content of the last object is not known.
    /// `None` if an earlier version has written the journal, which did not record it.
    #[serde(default, rename = "prefix")]
    pub content: Option<Fingerprint>,
    /// Time of the last write to the file when it had this content.
    #[serde(default, rename = "modified_ns")]
    pub modified_at: WallNs,
    /// Time of the last write to the file when its last writer was seen to close it. After a restart, only this record
    /// shows that `delete-after` may delete the file.
    #[serde(default, rename = "closed_ns", skip_serializing_if = "Option::is_none")]
    pub closed_at: Option<WallNs>,
    /// Number of objects in the store.
    pub objects: u32,
    /// Total size in bytes of the generation's objects.
    pub stored: u64,
    /// Digest of the lines in all objects of the generation, see [`Digest::chained`].
    pub chain: Digest,
    /// The timestamps of the same lines. Older versions did not record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<Timelines>,
    /// The object that is being uploaded. After a crash, it may be in the store.
    pub intent: Option<Box<Intent>>,
    /// Bytes that were lost at the end of the generation.
    pub gaps: Vec<Gap>,
    /// Whether more lines may be added.
    pub phase: Phase,
}

/// State of a generation in the store. Lines that are written to the file after the end belong to the next one.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The file may grow.
    #[default]
    Open,
    /// No lines are added any more, and the seal is being written.
    Ending,
    /// The seal is in the store.
    Sealed,
}

/// Describes an object before it is uploaded. With this and the log file, an interrupted upload can be repeated with
/// the same bytes.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Intent {
    /// Position in the file at which the object ends.
    pub end: u64,
    /// Time at which the lines were read.
    #[serde(rename = "at_ms")]
    pub read_at: WallMs,
    /// How the object is compressed.
    pub compression: Compression,
    /// The window before the end of the object in the file.
    #[serde(default)]
    pub tail: Window,
    /// Fingerprint of all bytes of the file before `end`. It identifies the file if the process crashes before the
    /// store has responded. `None` if an earlier version has written the journal.
    #[serde(default, rename = "prefix")]
    pub content: Option<HashState>,
}

/// Bytes that were lost before they could be saved.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Gap {
    /// Why the bytes were lost.
    pub cause: Cause,
    /// Number of bytes, as far as it is known.
    pub bytes: u64,
}

/// Why bytes were lost before they were saved.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The file was emptied or written over, and no copy was made.
    Overwritten,
    /// The file was deleted while no process of log-sidecar had it open.
    Gone,
    /// A deleted file was closed because the unsaved bytes of deleted files exceeded `max-pinned`.
    Pinned,
}

// === impl Cause ===

impl Cause {
    /// All causes.
    pub const ALL: [Self; 3] = [Self::Overwritten, Self::Gone, Self::Pinned];

    /// The name of the cause in metrics and log lines.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Overwritten => "overwritten",
            Self::Gone => "gone",
            Self::Pinned => "pinned",
        }
    }
}

// === impl GenerationId ===

impl GenerationId {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let id = Self {
            file: parts.next()?.parse().ok()?,
            born_at: WallNs::new(u64::from_str_radix(parts.next()?, 16).ok()?),
            round: parts.next()?.parse().ok()?,
        };

        // Other spellings of the same numbers would be other keys in the store.
        (parts.next().is_none() && id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for GenerationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}-{}", self.file, self.born_at.ticks(), self.round)
    }
}

impl FromStr for GenerationId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text).ok_or(InvalidId)
    }
}

impl Serialize for GenerationId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for GenerationId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(de::Error::custom)
    }
}

// === impl Generation ===

impl Generation {
    /// A generation that begins with the first byte of a file. The caller chooses its round.
    pub(crate) fn first(found: Found, sequence: u32, day: u32, hour: u8) -> Self {
        let inode = found.stat.inode;
        Self {
            id: GenerationId {
                file: inode.number,
                born_at: inode.born_at,
                round: 0,
            },
            sequence,
            follows: None,
            replaces: None,
            repairs: None,
            name: escaped(
                found
                    .path
                    .file_name()
                    .unwrap_or_default()
                    .as_encoded_bytes(),
            )
            .into(),
            stream: found.stream,
            place: found.dir,
            inode,
            path: found.path,
            day,
            hour,
            start: 0,
            saved: 0,
            seen: 0,
            signature: Window::nothing(),
            tail: Window::nothing(),
            content: Some(Fingerprint::default()),
            modified_at: WallNs::ZERO,
            closed_at: None,
            objects: 0,
            stored: 0,
            chain: Digest::default(),
            timeline: None,
            intent: None,
            gaps: Vec::new(),
            phase: Phase::Open,
        }
    }

    /// The directory in the store that has the objects.
    #[must_use]
    pub fn dir(&self) -> String {
        let date = date(self.day);
        let hour = format!("{:02}", self.hour);
        let values = [
            &date,
            &date[..4],
            &date[5..7],
            &date[8..],
            &hour,
            &self.name,
        ];
        let mut place = self.place.to_string();
        for (name, value) in PLACE_NAMES.iter().zip(values) {
            place = place.replace(&format!("{{{name}}}"), value);
        }
        format!("{place}/{}", self.id)
    }

    /// Whether a generation that begins at this time would get the same directory for its date and hour.
    #[must_use]
    pub(crate) fn is_of_hour(&self, day: u32, hour: u8) -> bool {
        self.day == day && (self.hour == hour || !self.has_hour_in_dir())
    }

    /// Whether each hour has a directory of its own.
    pub(crate) fn has_hour_in_dir(&self) -> bool {
        self.place.contains("{hour}")
    }

    /// The next generation in the same file, which begins at the position `from`. If nothing was saved of this one,
    /// the next one replaces it.
    #[must_use]
    pub(crate) fn successor(&self, from: u64) -> Self {
        let id = Some(Box::new(self.id));
        let (follows, replaces) = match self.objects {
            0 => (self.follows.clone(), id),
            _ => (id, None),
        };
        Self {
            id: GenerationId {
                round: self.id.round + 1,
                ..self.id
            },
            follows,
            replaces,
            start: from,
            saved: from,
            objects: 0,
            stored: 0,
            chain: Digest::default(),
            timeline: None,
            intent: None,
            gaps: Vec::new(),
            phase: Phase::Open,
            ..self.clone()
        }
    }

    /// Rereads the last bytes of the saved content, which the journal does not keep, so that the digest can be
    /// extended.
    pub(crate) fn resume_content(&mut self, file: &impl File) {
        let Some(content) = self.content.as_mut().filter(|it| !it.is_resumed()) else {
            return;
        };
        let length = usize::try_from(content.end - content.resumes_at()).unwrap_or_default();
        let mut rest = vec![0; length];
        if file.read_at(&mut rest, content.resumes_at()).ok() == Some(length) {
            content.resume(&rest);
        }
    }

    /// Whether any content of the file is in the store, or on its way there.
    #[must_use]
    pub(crate) fn is_begun(&self) -> bool {
        self.saved > 0 || self.objects > 0 || self.intent.is_some()
    }

    /// Fingerprint of all bytes before the end of the object that is being uploaded.
    #[must_use]
    pub(crate) fn sent_content(&self) -> Option<Fingerprint> {
        let intent = self.intent.as_ref()?;
        Some(Fingerprint::from_journal(intent.end, intent.content?))
    }

    /// The fields that are equal in the labels of all objects of a generation.
    #[must_use]
    pub(crate) fn origin(&self) -> Origin {
        Origin {
            repairs: self.repairs.as_deref().copied(),
            stream: self.stream.to_string(),
            generation: self.id,
            sequence: self.sequence,
            follows: self.follows.as_deref().copied(),
            name: self.name.to_string(),
        }
    }

    /// Key of the next object.
    #[must_use]
    pub fn key(&self) -> String {
        let compression = self
            .intent
            .as_ref()
            .map_or_default(|intent| intent.compression);
        format!(
            "{}/{:020}.{}",
            self.dir(),
            self.saved,
            compression.extension()
        )
    }
}

/// Reads the day and the hour from the directory of a generation. `place` is the template of the directory, and `name`
/// the name of the log file. Returns 0 for a value that the template does not have.
#[must_use]
pub(crate) fn time_in_dir(place: &str, name: &str, dir: &str) -> (u32, u8) {
    let lengths = [10, 4, 2, 2, 2, name.len()];
    let mut values = BTreeMap::new();
    let mut rest = dir;
    for part in place.split_inclusive('}') {
        let (text, placeholder) = part.split_once('{').unwrap_or((part, ""));
        rest = rest.get(text.len()..).unwrap_or_default();
        let placeholder = placeholder.trim_end_matches('}');
        let known_placeholder = PLACE_NAMES
            .iter()
            .zip(lengths)
            .find(|(name, _)| **name == placeholder);
        // Other names in braces, as in `${POD_NAME}`, are a part of the directory as they are written.
        let length = known_placeholder.map_or(part.len() - text.len(), |(_, length)| length);
        values.insert(placeholder, rest.get(..length).unwrap_or_default());
        rest = rest.get(length..).unwrap_or_default();
    }

    let value = |name: &str| values.get(name).copied();
    let parts = [value("year"), value("month"), value("day")];
    let date = match (value("date"), parts) {
        (Some(date), _) => date.to_owned(),
        (None, [Some(year), Some(month), Some(day)]) => format!("{year}-{month}-{day}"),
        _ => String::new(),
    };
    let date: Date = date.parse().unwrap_or(EPOCH);
    let days = date.duration_since(EPOCH).as_hours() / 24;
    let hour = value("hour").and_then(|hour| hour.parse().ok());
    (
        u32::try_from(days).unwrap_or_default(),
        hour.unwrap_or_default(),
    )
}

/// A day since the epoch as `2026-01-31`.
#[must_use]
pub fn date(day: u32) -> String {
    let since_epoch = SignedDuration::from_hours(i64::from(day) * 24);
    let date = EPOCH.checked_add(since_epoch).unwrap_or(EPOCH);
    date.to_string()
}

/// Turns bytes into a part of a key. Letters, digits and `._=@+-` are kept, and other bytes become `~` with two
/// hexadecimal digits.
#[must_use]
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => text.push(char::from(*byte)),
            b'_' | b'=' | b'@' | b'+' | b'-' => text.push(char::from(*byte)),
            // `.` and `..` would name other directories.
            b'.' if bytes.len() > 2 => text.push('.'),
            _ => text.push_str(&format!("~{byte:02x}")),
        }
    }
    text
}

/// Whether [`escaped`] can return this text.
#[must_use]
pub fn is_escaped(text: &str) -> bool {
    escaped(&unescaped(text)) == text
}

/// Stores paths in JSON, also those that are not valid UTF-8.
mod any_path {
    use std::ffi::OsString;
    use std::os::unix::ffi::{OsStrExt, OsStringExt};
    use std::path::{Path, PathBuf};

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::escaped(path.as_os_str().as_bytes()))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<PathBuf, D::Error> {
        let bytes = super::unescaped(&String::deserialize(from)?);
        Ok(OsString::from_vec(bytes).into())
    }
}

/// The bytes from which [`escaped`] has made this text.
#[must_use]
pub fn unescaped(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, following)) = rest.split_first() {
        let hex = (*first == b'~')
            .then(|| std::str::from_utf8(following.get(..2)?).ok())
            .flatten();
        let byte = hex.and_then(|hex| u8::from_str_radix(hex, 16).ok());
        bytes.push(byte.unwrap_or(*first));
        rest = if byte.is_some() {
            &following[2..]
        } else {
            following
        };
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn day_and_hour_are_read_from_the_dir_of_a_generation() {
        // 2026-12-22
        let day = 20_809;
        for (place, dir) in [
            ("dt={date}/web", "dt=2026-12-22/web"),
            ("{date}/{hour}/web", "2026-12-22/07/web"),
            (
                "a/{year}/{month}/{day}/{hour}/{file}/web",
                "a/2026/12/22/07/app.log/web",
            ),
            ("${POD}/{date}/web", "${POD}/2026-12-22/web"),
            ("{file}/{date}T{hour}/web", "app.log/2026-12-22T07/web"),
        ] {
            let hour = if place.contains("{hour}") { 7 } else { 0 };
            assert_eq!(time_in_dir(place, "app.log", dir), (day, hour), "{place}");
        }
        assert_eq!(date(day), "2026-12-22");
        assert_eq!(time_in_dir("logs/web", "app.log", "logs/web"), (0, 0));
    }

    /// Versions that write a date differently would save one log into two directories.
    #[test]
    fn dates_in_dirs_have_ten_characters_and_are_read_back() {
        for (day, text) in [
            (0, "1970-01-01"),
            (11_016, "2000-02-29"),
            (20_458, "2026-01-05"),
            (2_932_896, "9999-12-31"),
        ] {
            assert_eq!(date(day), text);
            assert_eq!(time_in_dir("{date}", "app.log", text), (day, 0));
        }
        assert_eq!(date(u32::MAX), "1970-01-01");
        for text in ["2026-02-30", "1969-12-31", "logs/web/a"] {
            assert_eq!(time_in_dir("{date}", "app.log", text), (0, 0));
        }
    }
}

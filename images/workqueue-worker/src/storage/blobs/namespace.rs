//! Which directory of the store belongs to a queue. The queue generates a random name once and keeps it among
//! its records, so that a backup of the records has it too. An imported queue takes a new name, because the original
//! may still write and remove blobs under the old one.

use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};
use management::duration::millis;
use queue::records::{IMPORTED, LAST_KEY, Records};
use serde::{Deserialize, Serialize};

/// The record. Keys of the queue's other records begin with other letters.
pub(super) const KEY: &[u8] = b"blobs";

/// Where a queue stores its blobs.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Namespace {
    /// Name of its directory, which no other queue has.
    #[serde(rename = "folder")]
    pub(super) dir: String,
    /// Directories of the queues from which this one was imported, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) inherited: Vec<String>,
    /// When the latest import took place, in milliseconds since the epoch. Older binaries did not record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) imported_at_ms: Option<u64>,
    /// Set if an older binary has served this queue, which had no such directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) earlier: Option<LegacyLocation>,
}

/// Where an older binary has stored blobs.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct LegacyLocation {
    /// The store that was configured when the version was replaced.
    pub(super) store: String,
    /// When that was, milliseconds since the epoch.
    pub(super) until_ms: u64,
}

// === impl Namespace ===

impl Namespace {
    pub(super) fn parse(record: &[u8]) -> Result<Self> {
        serde_json::from_slice(record).context(
            "the data of the queue is damaged: the record that names its blob store is not valid; \
             restore the state directory from a backup",
        )
    }

    /// Reads the record of a queue. Writes it if it is missing, and after an import.
    pub(super) fn find(records: &mut dyn Records, store: &str) -> Result<Self> {
        let mut home = match records.get(KEY)? {
            Some(record) => Self::parse(&record)?,
            None => Self::create(records, store)?,
        };

        if let Some(time) = records.get(IMPORTED)? {
            let time = String::from_utf8_lossy(&time).parse();
            home.imported_at_ms = Some(time.unwrap_or_else(|_| now_ms()));
            let original = std::mem::replace(&mut home.dir, random_name()?);
            home.inherited.insert(0, original);
            records.put(KEY, &serde_json::to_vec(&home)?)?;
            records.remove(IMPORTED)?;
        }
        Ok(home)
    }

    fn create(records: &mut dyn Records, store: &str) -> Result<Self> {
        let has_records = !records.scan(&[], LAST_KEY, 1)?.is_empty();
        let earlier = LegacyLocation {
            store: store.to_owned(),
            until_ms: now_ms(),
        };
        let home = Self {
            dir: random_name()?,
            inherited: Vec::new(),
            imported_at_ms: None,
            earlier: has_records.then_some(earlier),
        };
        records.put(KEY, &serde_json::to_vec(&home)?)?;
        Ok(home)
    }
}

fn now_ms() -> u64 {
    millis(UNIX_EPOCH.elapsed().unwrap_or_default())
}

fn random_name() -> Result<String> {
    Ok(format!("{:016x}", getrandom::u64()?))
}

/// Whether a key has a form that the queue generates: `ITEM.EPOCH/NAME` for outputs,
/// `logs/ITEM.EPOCH`, and `submitted/TIME/NAME`. Other keys were chosen by people or their
/// programs.
pub(super) fn is_named_by_queue(key: &str) -> bool {
    let Some((first, rest)) = key.split_once('/') else {
        return false;
    };
    match first {
        "logs" => is_attempt(rest),
        "submitted" => rest.split_once('/').is_some_and(|(time, name)| {
            let is_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
            !time.is_empty() && time.bytes().all(is_hex) && !name.is_empty()
        }),
        first => is_attempt(first) && !rest.is_empty(),
    }
}

/// Whether a text is the number of an item, a dot, and the epoch of a lease.
fn is_attempt(text: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.split_once('.')
        .is_some_and(|(item, epoch)| is_number(item) && is_number(epoch))
}

#[cfg(test)]
mod tests {
    use super::*;
    use queue::records::MemoryRecords;

    #[test]
    fn a_queue_keeps_its_directory() {
        let mut records = MemoryRecords::default();
        let home = Namespace::find(&mut records, "s3://bucket").unwrap();
        assert_eq!(home.earlier, None);
        assert_eq!(Namespace::find(&mut records, "s3://other").unwrap(), home);
        let other = Namespace::find(&mut MemoryRecords::default(), "s3://bucket").unwrap();
        assert_ne!(other.dir, home.dir);
    }

    #[test]
    fn each_import_takes_one_new_directory() {
        let mut records = MemoryRecords::default();
        let mut dirs = vec![Namespace::find(&mut records, "s3://bucket").unwrap().dir];
        for _ in 0..2 {
            records.put(IMPORTED, b"").unwrap();
            let home = Namespace::find(&mut records, "s3://bucket").unwrap();
            assert_eq!(home.inherited, dirs);
            assert!(!dirs.contains(&home.dir));
            assert_eq!(Namespace::find(&mut records, "s3://bucket").unwrap(), home);
            dirs.insert(0, home.dir);
        }
    }

    #[test]
    fn records_without_a_directory_are_of_an_earlier_version() {
        let mut records = MemoryRecords::default();
        records.put(b"s", b"{}").unwrap();
        let home = Namespace::find(&mut records, "s3://bucket").unwrap();
        assert_eq!(home.earlier.unwrap().store, "s3://bucket");
    }

    #[test]
    fn keys_of_other_programs_are_not_taken_for_blobs_of_the_queue() {
        for key in [
            "12.3/a/b.jpg",
            "logs/12.3",
            "submitted/66334371e08af/large.txt",
        ] {
            assert!(is_named_by_queue(key), "{key}");
        }
        for key in [
            "a.jpg",
            "12/a",
            "1.2",
            "1.2.3/a",
            "logs/app.log",
            "submitted/cv/a",
            "made/by-hand",
        ] {
            assert!(!is_named_by_queue(key), "{key}");
        }
    }
}

//! Keeps the digests of files between calls, so that an unchanged file is not read again.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use timestamps::WallMs;

use super::fingerprint::{Digest, Fingerprint};
use super::walk::Stamp;
use crate::clock;

/// Upper bounds for the resolution of file times, without and with fractions of a second.
const COARSE_RESOLUTION: Duration = Duration::from_secs(3);
const FINE_RESOLUTION: Duration = Duration::from_millis(50);
/// For a file of this size, waiting until it may be cached is better than reading it twice.
const LARGE_BYTES: u64 = 16 * 1024 * 1024;

/// The default has no file, and forgets everything.
#[derive(Default)]
pub(crate) struct DigestCache {
    /// File with one fingerprint per line.
    path: Option<PathBuf>,
    stored: HashMap<Stamp, Digest>,
    /// The fingerprints that this call has needed. Only these are saved.
    used: Vec<Fingerprint>,
    has_read: bool,
}

impl DigestCache {
    pub(crate) fn load(path: PathBuf) -> Self {
        Self {
            stored: load(&path),
            path: Some(path),
            ..Self::default()
        }
    }

    pub(crate) fn digest(&mut self, path: &Path, stamp: Stamp) -> io::Result<Digest> {
        let cached = self.stored.get(&stamp).copied();
        let may_be_cached = cached.is_some() || settle(&fs::metadata(path)?);
        let digest = cached.map_or_else(|| Digest::read(path), Ok)?;
        self.used
            .extend(may_be_cached.then_some(Fingerprint { stamp, digest }));
        self.has_read |= cached.is_none();
        Ok(digest)
    }

    /// Whether any digest was missing in the cache.
    pub(crate) fn has_read(&self) -> bool {
        self.has_read
    }

    pub(crate) fn save(&self) -> Result<()> {
        let Some(path) = self.path.as_ref().filter(|_| self.has_read) else {
            return Ok(());
        };
        save(path, &self.used).with_context(|| format!("writing {} failed", path.display()))
    }
}

/// Whether any change after the time `at` gives the file another stamp.
pub(super) fn was_settled(file: &Metadata, at: WallMs) -> bool {
    clock::changed_at(file) + resolution(file) < at
}

fn resolution(file: &Metadata) -> Duration {
    if file.ctime_nsec() == 0 {
        COARSE_RESOLUTION
    } else {
        FINE_RESOLUTION
    }
}

/// Returns whether any further change gives the file another stamp. For a large file, waits until that holds.
fn settle(file: &Metadata) -> bool {
    let is_settled = was_settled(file, clock::now());
    if is_settled || file.len() < LARGE_BYTES {
        return is_settled;
    }
    #[expect(
        clippy::disallowed_methods,
        reason = "the clock of the file system must advance"
    )]
    std::thread::sleep(resolution(file));
    true
}

/// A missing or damaged line only causes its file to be read again.
fn load(path: &Path) -> HashMap<Stamp, Digest> {
    let Ok(file) = File::open(path) else {
        return HashMap::new();
    };
    BufReader::new(file)
        .lines()
        .map_while(Result::ok)
        .filter_map(|line| Fingerprint::parse(&line))
        .map(|it| (it.stamp, it.digest))
        .collect()
}

fn save(path: &Path, fingerprints: &[Fingerprint]) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    for fingerprint in fingerprints {
        writeln!(file, "{fingerprint}")?;
    }
    file.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::walk::FileStatus;

    #[test]
    fn a_large_file_is_read_once_even_if_it_is_new() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("model");
        let is_read = || {
            let mut cache = DigestCache::load(dir.path().join("cache"));
            cache
                .digest(&path, FileStatus::from(&path.metadata().unwrap()).stamp)
                .unwrap();
            cache.save().unwrap();
            cache.has_read()
        };
        fs::write(&path, vec![1; LARGE_BYTES as usize]).unwrap();
        assert!(is_read());
        assert!(!is_read());
        fs::write(&path, "other").unwrap();
        assert!(is_read());
    }
}

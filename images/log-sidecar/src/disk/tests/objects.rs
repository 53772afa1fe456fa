//! A store in memory that accepts every object.

use std::io::Read;
use std::ops::Range;

use bytes::Bytes;
use parking_lot::Mutex;
use tailing::generation::Compression;
use tailing::object::Label;
use tailing::store::{Failure, Store, Stored};

/// A key that is created twice keeps both objects, so tests notice lines that are saved twice.
#[derive(Default)]
pub(super) struct Objects {
    contents: Mutex<Vec<(String, Bytes)>>,
}

impl Objects {
    /// Removes the objects at these positions in the order of the uploads.
    pub(super) fn lose(&self, positions: Range<usize>) {
        self.contents.lock().drain(positions);
    }

    /// The lines of one stream or of all, sorted.
    pub(super) fn lines(&self, stream: Option<&str>) -> Vec<String> {
        let mut text = String::new();
        for (_, object) in self.contents.lock().iter() {
            if Label::parse(object)
                .is_some_and(|label| stream.is_none_or(|it| it == label.origin.stream))
            {
                let mut reader = Compression::Zstd.decompress(&object[..]).unwrap();
                reader.read_to_string(&mut text).unwrap();
            }
        }

        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    }
}

impl Store for Objects {
    fn create(&self, key: &str, object: &Bytes) -> Result<(), Failure> {
        self.contents.lock().push((key.to_owned(), object.clone()));
        Ok(())
    }

    fn keys(&self, dir: &str) -> Result<Option<Vec<String>>, Failure> {
        let prefix = format!("{dir}/");
        let contents = self.contents.lock();
        let keys = contents.iter().map(|(key, _)| key.clone());
        Ok(Some(keys.filter(|key| key.starts_with(&prefix)).collect()))
    }

    fn find(&self, key: &str) -> Result<Option<Stored>, Failure> {
        let stored = Stored {
            label: None,
            bytes: 1,
        };
        let exists = self.contents.lock().iter().any(|(known, _)| known == key);
        Ok(exists.then_some(stored))
    }
}

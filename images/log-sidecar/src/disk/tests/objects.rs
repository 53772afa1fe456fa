//! A store in memory that accepts every object.

use std::collections::BTreeSet;
use std::io::Read;

use bytes::Bytes;
use parking_lot::Mutex;
use tailing::generation::Compression;
use tailing::object::Label;
use tailing::store::{Failure, Store, Stored};

/// A key that is created twice keeps both objects, so tests notice lines that are saved twice.
#[derive(Default)]
pub(super) struct Objects {
    contents: Mutex<Vec<Bytes>>,
    keys: Mutex<BTreeSet<String>>,
}

impl Objects {
    /// The lines of one stream or of all, sorted.
    pub(super) fn lines(&self, stream: Option<&str>) -> Vec<String> {
        let mut text = String::new();
        for object in self.contents.lock().iter() {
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
        self.contents.lock().push(object.clone());
        self.keys.lock().insert(key.to_owned());
        Ok(())
    }

    fn find(&self, key: &str) -> Result<Option<Stored>, Failure> {
        let stored = Stored {
            label: None,
            bytes: 1,
        };
        Ok(self.keys.lock().contains(key).then_some(stored))
    }
}

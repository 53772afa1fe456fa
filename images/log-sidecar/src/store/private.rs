//! Keeps the objects of a private log private, in a `file://` store.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use bytes::Bytes;
use parking_lot::Mutex;
use tailing::store::{Failure, Store, Stored};

use super::remote::Remote;
use crate::disk::readers::Readers;

/// The store as one upload thread uses it.
pub(crate) struct PrivateStore<'a> {
    remote: &'a Remote,
    /// The readers of the log that is being uploaded.
    readers: Mutex<Readers>,
}

impl<'a> PrivateStore<'a> {
    pub(crate) fn new(remote: &'a Remote) -> Self {
        let readers = Mutex::new(Readers::All);
        Self { remote, readers }
    }

    /// Sets who may read the next objects. Only a directory needs `find`.
    pub(crate) fn set_readers(&self, find: impl FnOnce() -> Readers) {
        if self.remote.local_dir().is_some() {
            *self.readers.lock() = find();
        }
    }
}

impl Store for PrivateStore<'_> {
    fn create(&self, key: &str, object: &Bytes) -> Result<(), Failure> {
        let readers = *self.readers.lock();
        let Some(store) = self.remote.local_dir().filter(|_| readers != Readers::All) else {
            return self.remote.create(key, object);
        };

        // The library chooses the mode of a new file, so the directory of the generation protects it at first. The
        // upload reports a directory that cannot be created, and some file systems have no modes.
        let path = store.join(key);
        if let Some(dir) = path.parent() {
            let _ = fs::create_dir_all(dir).and_then(|()| restrict(dir, readers));
        }
        let result = self.remote.create(key, object);
        let _ = restrict(&path, readers);
        result
    }

    fn find(&self, key: &str) -> Result<Option<Stored>, Failure> {
        self.remote.find(key)
    }

    fn keys(&self, dir: &str) -> Result<Option<Vec<String>>, Failure> {
        self.remote.keys(dir)
    }

    fn is_write_only(&self) -> bool {
        self.remote.is_write_only()
    }
}

fn restrict(path: &Path, readers: Readers) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode() & !readers.forbidden_bits();
    fs::set_permissions(path, Permissions::from_mode(mode))
}

//! Names the store of the blobs, so that the processes of a queue on Redis can check whether they have the same one.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::thread;
use std::time::Duration;

use object_storage::StoreConfig;
use queue_store::redis::BlobLocation;

use crate::own_files::{QUEUES_DIR, STORE_ID_FILE};

/// How long another process may take between creating the file with the id and writing it.
const WRITTEN_WITHIN: Duration = Duration::from_millis(500);

/// Describes the configured store. Without a `store`, the blobs are in `directory`.
pub(crate) fn location(store: Option<&StoreConfig>, dir: &Path) -> BlobLocation {
    let default_config = StoreConfig::dir(dir);
    let config = store.unwrap_or(&default_config);
    let mut dir_id = None;
    if config.scheme == "file" && config.prefix.is_empty() {
        // A directory that cannot be written is compared by its path.
        dir_id = read_or_create_id(Path::new(&config.place)).ok();
    }
    BlobLocation {
        url: config.url(),
        dir_id: dir_id.filter(|id| !id.is_empty()),
        is_configured: store.is_some(),
    }
}

fn read_or_create_id(dir: &Path) -> io::Result<String> {
    let queues_dir = dir.join(QUEUES_DIR);
    fs::create_dir_all(&queues_dir)?;
    let path = queues_dir.join(STORE_ID_FILE);
    let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let new_id = format!("{random:016x}");
    match File::create_new(&path) {
        Ok(mut file) => file.write_all(new_id.as_bytes())?,
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }

    if fs::metadata(&path)?.len() == 0 {
        #[expect(clippy::disallowed_methods, reason = "another process may be writing")]
        thread::sleep(WRITTEN_WITHIN);
    }
    fs::read_to_string(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_id_at_another_path_and_a_new_directory_gets_another() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("blobs");
        let id = location(None, &path).dir_id.unwrap();

        let moved = root.path().join("moved");
        fs::rename(&path, &moved).unwrap();
        assert_eq!(location(None, &moved).dir_id.unwrap(), id);
        assert_ne!(location(None, &path).dir_id.unwrap(), id);
    }
}

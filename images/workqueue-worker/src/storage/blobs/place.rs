//! Names the store of the blobs, so that the processes of a queue on Redis can tell whether they have the same one.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::thread;
use std::time::Duration;

use object_storage::StoreConfig;
use queue_store::redis::BlobPlace;

use super::QUEUES_FOLDER;

/// File beside the folders of the queues, with a random name for the whole folder.
const ID_FILE: &str = "folder-id";
/// How long another process may take between creating this file and writing it.
const WRITTEN_WITHIN: Duration = Duration::from_millis(500);

/// Describes the configured store. Without a `store`, the blobs are in `folder`.
pub(crate) fn place(store: Option<&StoreConfig>, folder: &Path) -> BlobPlace {
    let default_config = StoreConfig::dir(folder);
    let config = store.unwrap_or(&default_config);
    let mut folder_id = None;
    if config.scheme == "file" && config.prefix.is_empty() {
        // A folder that cannot be written is compared by its path.
        folder_id = read_or_create_id(Path::new(&config.place)).ok();
    }
    BlobPlace {
        url: config.url(),
        folder_id: folder_id.filter(|id| !id.is_empty()),
        is_configured: store.is_some(),
    }
}

fn read_or_create_id(folder: &Path) -> io::Result<String> {
    let queues_folder = folder.join(QUEUES_FOLDER);
    fs::create_dir_all(&queues_folder)?;
    let path = queues_folder.join(ID_FILE);
    let new_id = format!(
        "{:016x}",
        getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?
    );
    match File::create_new(&path) {
        Ok(mut file) => file.write_all(new_id.as_bytes())?,
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }

    if fs::metadata(&path)?.len() == 0 {
        thread::park_timeout(WRITTEN_WITHIN);
    }
    fs::read_to_string(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_keeps_its_id_at_another_path_and_a_new_folder_gets_another() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("blobs");
        let id = place(None, &path).folder_id.unwrap();

        let moved = root.path().join("moved");
        fs::rename(&path, &moved).unwrap();
        assert_eq!(place(None, &moved).folder_id.unwrap(), id);
        assert_ne!(place(None, &path).folder_id.unwrap(), id);
    }
}

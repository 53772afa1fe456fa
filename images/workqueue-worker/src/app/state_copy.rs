//! A temporary copy of a queue without its blobs, which a dry run may change.

use std::path::{Path, PathBuf};
use std::{fs, io};

pub(super) struct StateCopy {
    pub(super) path: PathBuf,
}

impl StateCopy {
    pub(super) fn of(state: &Path) -> io::Result<Self> {
        let copy = Self {
            path: state.join(crate::own_files::DRY_RUN_DIR),
        };
        if copy.path.exists() {
            fs::remove_dir_all(&copy.path)?;
        }
        fs::create_dir(&copy.path)?;
        for entry in fs::read_dir(state)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                fs::copy(entry.path(), copy.path.join(entry.file_name()))?;
            }
        }
        Ok(copy)
    }
}

impl Drop for StateCopy {
    fn drop(&mut self) {
        // The next dry run removes what remains.
        let _ = fs::remove_dir_all(&self.path);
    }
}

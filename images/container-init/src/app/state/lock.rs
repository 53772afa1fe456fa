//! Lets one container-init use a `--save-dir` at a time. A second one would restore a state that is about to be
//! replaced, and would later overwrite the writes of the first one.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

use super::State;

/// Other images can share the directory, and they lock the directory itself for each save.
const FILE_NAME: &str = ".container-init.lock";
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl State {
    /// Waits until no other container-init uses `--save-dir`. Returns false if a shutdown has begun meanwhile.
    pub(in crate::app) fn wait_for_save_dir(&self) -> bool {
        let dir = self.save_dir().filter(|_| self.lock.get().is_none());
        let Some(dir) = dir else {
            return true;
        };
        // A directory that cannot be used is reported by the restore.
        let file = open(dir).ok();
        // A file system without locks returns another error.
        let is_taken = |file: &File| matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        let mut is_reported = false;
        while file.as_ref().is_some_and(is_taken) {
            if self.context.handle.is_shutting_down() {
                return false;
            }
            if !std::mem::replace(&mut is_reported, true) {
                self.report_wait(dir);
            }
            #[expect(
                clippy::disallowed_methods,
                reason = "polls the lock of another process"
            )]
            std::thread::sleep(RETRY_PAUSE);
        }
        self.lock.get_or_init(|| file);
        true
    }

    fn report_wait(&self, dir: &Path) {
        let reason = format!(
            "another container-init uses {}; waiting for it to exit. Stop that one first, or give each instance its \
             own --save-dir",
            dir.display()
        );
        tracing::warn!("{reason}");
        self.context.handle.explain_not_ready(reason);
    }
}

fn open(dir: &Path) -> io::Result<File> {
    fs::create_dir_all(dir)?;
    let path = dir.join(FILE_NAME);
    // NFS locks only a file that is open for writing. After a change of user, the file can only be read.
    File::options()
        .append(true)
        .create(true)
        .open(&path)
        .or_else(|_| File::open(&path))
}

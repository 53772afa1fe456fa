//! The state directory of `make`. Each pipeline file has its own, apart from the queue of any server.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result, bail, ensure};
use management::Loaded;
use queue::name::{encoded_path, hash};
use queue_store::QueueStore;

use crate::app::foreground::is_default;
use crate::app::is_set_by_flag;
use crate::cli::make::MakeMode;
use crate::config::Args;
use crate::inputs::walk::STATE_DIR;

/// Subdirectory with the copy of the state that a dry run changes.
const DRY_RUN: &str = "dry-run";

pub(super) struct StateDir {
    /// The directory with the states of all pipeline files.
    pub(super) root: PathBuf,
    pub(super) path: PathBuf,
    /// Differs from `path` in a dry run, which works on a copy.
    pub(super) lasting: PathBuf,
    /// Distinguishes the pipeline file from others.
    name: String,
    is_copy: bool,
    _lock: File,
}

impl StateDir {
    pub(super) fn open(loaded: &Loaded<Args>, mode: MakeMode) -> Result<Self> {
        ensure!(
            !(mode == MakeMode::DryRun && uses_redis(loaded)),
            "--dry-run needs a queue in local files; leave out --store"
        );
        let root = if is_default(loaded, "state") && !is_set_by_flag(loaded, "store") {
            absolute(STATE_DIR)?
        } else {
            loaded.args.state_dir()?
        };
        let root = root.join("make");
        let config = absolute(loaded.shared.config.clone().unwrap_or_default())?;
        let config = config
            .strip_prefix(std::env::current_dir()?)
            .unwrap_or(&config);
        let name = format!("{:016x}", hash(&encoded_path(config)));
        let mut path = root.join(&name);

        let failed = || {
            format!(
                "using the state directory {} failed; choose another one with --state",
                root.display()
            )
        };
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)
            .with_context(failed)?;
        let lock = File::open(&path).with_context(failed)?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => bail!(
                "another `make` is running {}; wait for it, or stop it",
                config.display()
            ),
            result => result.with_context(failed)?,
        }
        if mode == MakeMode::DryRun {
            path = copy_files(&path).with_context(failed)?;
        }
        Ok(Self {
            lasting: root.join(&name),
            root,
            path,
            name,
            is_copy: mode == MakeMode::DryRun,
            _lock: lock,
        })
    }

    pub(super) fn open_store(&self, loaded: &Loaded<Args>) -> Result<QueueStore> {
        if !uses_redis(loaded) {
            return QueueStore::files(&self.path);
        }
        let mut args = loaded.args.clone();
        args.state.clone_from(&self.path);
        args.redis.extend_prefix(&format!("-make-{}", self.name));
        args.open_store_alone()
    }
}

impl Drop for StateDir {
    fn drop(&mut self) {
        if self.is_copy {
            // The next dry run removes what remains.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// A store in a variable or in the configuration file is meant for a server.
fn uses_redis(loaded: &Loaded<Args>) -> bool {
    loaded.args.is_shared() && is_set_by_flag(loaded, "store")
}

/// Copies the state without its blobs, and returns the directory of the copy.
fn copy_files(state: &Path) -> io::Result<PathBuf> {
    let copy = state.join(DRY_RUN);
    if copy.exists() {
        fs::remove_dir_all(&copy)?;
    }
    fs::create_dir(&copy)?;
    for entry in fs::read_dir(state)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            fs::copy(entry.path(), copy.join(entry.file_name()))?;
        }
    }
    Ok(copy)
}

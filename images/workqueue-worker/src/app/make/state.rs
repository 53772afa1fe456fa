//! The state directory of `make`. Each pipeline file has its own, apart from the queue of any server.

use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{PathBuf, absolute};

use anyhow::{Context, Result, bail, ensure};
use management::Loaded;
use queue::name::{encoded_path, hash};
use queue_store::QueueStore;

use crate::app::foreground::is_default;
use crate::app::is_set_by_flag;
use crate::app::state_copy::StateCopy;
use crate::cli::make::MakeMode;
use crate::config::Args;
use crate::own_files::STATE_DIR;

pub(super) struct StateDir {
    /// The directory with the states of all pipeline files.
    pub(super) root: PathBuf,
    pub(super) path: PathBuf,
    /// Differs from `path` in a dry run, which works on a copy.
    pub(super) lasting: PathBuf,
    /// Distinguishes the pipeline file from others.
    name: String,
    _copy: Option<StateCopy>,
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
        let config = config.trim_prefix(std::env::current_dir()?);
        let name = format!("{:016x}", hash(&encoded_path(config)));
        let path = root.join(&name);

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
        let copy = (mode == MakeMode::DryRun).then(|| StateCopy::of(&path));
        let copy = copy.transpose().with_context(failed)?;
        Ok(Self {
            lasting: root.join(&name),
            root,
            path: copy.as_ref().map_or(path, |copy| copy.path.clone()),
            name,
            _copy: copy,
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

/// A store in a variable or in the configuration file is meant for a server.
fn uses_redis(loaded: &Loaded<Args>) -> bool {
    loaded.args.is_shared() && is_set_by_flag(loaded, "store")
}

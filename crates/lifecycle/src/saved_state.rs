//! Saves and restores the state of an image: in the directory `--save-dir`, and as snapshots that clients download.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::Context;
use http_server::Problem;
use parking_lot::Mutex;
use rustix::fs::{MemfdFlags, Mode, OFlags, memfd_create};
use serde::{Deserialize, Serialize};
use settings::Image;
use telemetry::Families;

use crate::sequence::SaveTime;
pub use file::StateFileReport;

mod file;
mod predecessor;
#[cfg(test)]
mod tests;

/// The default reason why an image saves no state.
const NO_STATE: &str = "this image keeps no state that could be saved, or it is still starting";

/// The state of an image. The methods run on a thread of their own, one at a time, and may block.
pub trait SavedState: Send + Sync {
    /// The version of the format that [`SavedState::save`] writes, from 1. A file with a higher version is refused.
    fn version(&self) -> u32;

    /// Writes the present state, while the image may continue working.
    ///
    /// # Errors
    /// The state cannot be read, or `output` cannot be written.
    fn save(&self, output: &mut dyn Write) -> anyhow::Result<()>;

    /// Restores a state of `bytes` bytes that was saved with this or an older version. Its checksum has been verified.
    /// The process is starting or paused.
    ///
    /// # Errors
    /// The state cannot be used. The present state must be unchanged then.
    fn restore(&self, version: u32, bytes: u64, input: &mut dyn Read) -> anyhow::Result<()>;

    /// Whether the file in `--save-dir` is restored at the start. An image that has found newer data elsewhere
    /// returns false.
    fn is_restored_at_start(&self) -> bool {
        true
    }

    /// Called if `file` could not be restored at the start. Returns whether the file is set aside, so that the image
    /// can work without it. An image that keeps the file must refuse all saves.
    fn starts_without(&self, _file: &Path, _error: &anyhow::Error) -> bool {
        true
    }

    /// Called before each save that is not a download. `file` is the file in `--save-dir` that the save replaces.
    ///
    /// # Errors
    /// The save must not take place.
    fn before_save(&self, _file: Option<&Path>) -> anyhow::Result<()> {
        Ok(())
    }

    /// Called after each [`SavedState::before_save`], when the new state is on disk or the save has failed.
    fn after_save(&self, _error: Option<&anyhow::Error>) {}

    /// Whether [`SavedState::save`] is of use without `--save-dir`, because it stores the state somewhere by itself.
    fn saves_by_itself(&self) -> bool {
        false
    }

    /// Whether [`SavedState::save`] can succeed with only a part of the state, because it relies on a user's command.
    /// A state that has shrunk to under a tenth then keeps its predecessor.
    fn can_fail_silently(&self) -> bool {
        false
    }

    /// Whether the image's status already shows a refused state and a failed save.
    fn reports_own_errors(&self) -> bool {
        false
    }

    /// When a shutdown saves the state.
    fn save_time(&self) -> SaveTime {
        SaveTime::AfterDrain
    }
}

/// An error of [`SavedState::restore`] that does not mean that the state is bad. The file stays for the next start.
#[derive(Debug, thiserror::Error)]
#[error("the restore was interrupted")]
pub struct RestoreInterrupted;

/// Checks that a file of `ctl state save` is whole, belongs to this image, and has at most the version `version_max`.
///
/// # Errors
/// The file cannot be used. The message calls the file "it".
pub fn verify_saved_state(file: &mut File, image: &Image, version_max: u32) -> anyhow::Result<()> {
    file::verify(file, image, version_max).map(drop)
}

/// The response of `/mgmt/v1/state`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct StateReport {
    /// The name of the image.
    pub image: String,
    /// The version of the format in which this process saves its state.
    pub version: u32,
    /// The path of the file in `--save-dir`.
    pub file: Option<String>,
    /// The file that is in the directory.
    pub saved: Option<StateFileReport>,
    /// The file or snapshot that was restored last.
    pub restored: Option<StateFileReport>,
    /// Why the file was refused at the start, or why the last save failed.
    pub error: Option<String>,
}

/// Saves and restores the state of this process.
pub struct StateStore {
    image: Image,
    dir: Option<PathBuf>,
    state: OnceLock<Arc<dyn SavedState>>,
    /// Why `state` is missing.
    reason: Mutex<&'static str>,
    /// Held during each save and restore.
    exclusive: Arc<tokio::sync::Mutex<()>>,
    /// The results of the last save and the last restore. [`StateStore::report`] fills in the other members.
    status: Mutex<StateReport>,
    saves_succeeded: AtomicU64,
    saves_failed: AtomicU64,
    is_refused: AtomicBool,
}

impl StateStore {
    /// Creates a store that keeps its file in `dir`. Without a directory, there are only snapshots.
    pub fn new(image: Image, dir: Option<PathBuf>) -> Self {
        Self {
            image,
            dir,
            state: OnceLock::new(),
            reason: Mutex::new(NO_STATE),
            exclusive: Arc::default(),
            status: Mutex::default(),
            saves_succeeded: AtomicU64::new(0),
            saves_failed: AtomicU64::new(0),
            is_refused: AtomicBool::new(false),
        }
    }

    /// Restores the file in the directory, and takes the state. Returns whether a shutdown must save it.
    pub fn keep(&self, state: Arc<dyn SavedState>) -> bool {
        if let Some(path) = self.path() {
            self.restore_at_start(&path, &*state);
        }
        // The state is set only now, so that no save can overwrite the file before it was read.
        let state = self.state.get_or_init(|| state);
        self.dir.is_some() || state.saves_by_itself()
    }

    /// Sets the reason why this image saves no state, for the responses of the admin interface.
    pub fn set_reason(&self, reason: &'static str) {
        *self.reason.lock() = reason;
        if self.dir.is_some() {
            tracing::warn!(target: "management", reason, "--save-dir has no effect");
        }
    }

    /// Whether the image has given its state to [`StateStore::keep`].
    pub fn is_kept(&self) -> bool {
        self.state.get().is_some()
    }

    /// Whether reading the state has effects outside this process.
    pub fn saves_by_itself(&self) -> bool {
        self.state
            .get()
            .is_some_and(|state| state.saves_by_itself())
    }

    /// The response of `GET /mgmt/v1/state`.
    pub fn report(&self) -> Result<StateReport, Problem> {
        Ok(StateReport {
            image: self.image.name.to_owned(),
            version: self.state()?.version(),
            file: self.path().map(|path| path.display().to_string()),
            ..self.status.lock().clone()
        })
    }

    /// The number of refused files and failed saves, and the last error. `None` after a successful save.
    pub fn errors(&self) -> Option<(u64, String)> {
        let refusals = u64::from(self.is_refused.load(Ordering::Relaxed));
        let count = refusals + self.saves_failed.load(Ordering::Relaxed);
        Some((count, self.status.lock().error.clone()?))
    }

    /// Saves the state in the directory, and logs the result.
    pub async fn save(&self) -> Result<(), Problem> {
        let path = self.path();
        if !self.state()?.saves_by_itself() && path.is_none() {
            return Err(Problem::conflict(
                "the process has no state directory; set --save-dir, or download the state with \
                 `ctl state save FILE`",
            ));
        }
        let file = path.as_ref().map(|path| path.display().to_string());
        let write = move |image: &Image, state: &dyn SavedState| {
            let result = state
                .before_save(path.as_deref())
                .and_then(|()| match &path {
                    Some(path) => replace(path, image, state).map(Some),
                    None => state.save(&mut io::sink()).map(|()| None),
                });
            state.after_save(result.as_ref().err());
            result
        };
        let result = self.run_exclusively(write).await?;

        let mut status = self.status.lock();
        match result {
            Ok(report) => {
                let bytes = report.as_ref().map(|it| it.bytes);
                tracing::info!(target: "management", file, bytes, "the state is saved");
                self.saves_succeeded.fetch_add(1, Ordering::Relaxed);
                status.saved = report;
                status.error = None;
                Ok(())
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::error!(target: "management", file, error, "saving the state failed; the previous file stays");
                self.saves_failed.fetch_add(1, Ordering::Relaxed);
                let place = file.map_or_default(|file| format!(" in {file}"));
                let detail = format!("saving the state{place} failed: {error}");
                status.error = Some(detail.clone());
                Err(Problem::internal(detail))
            }
        }
    }

    /// Writes the present state to a file without a name.
    pub async fn snapshot(&self) -> Result<File, Problem> {
        self.state()?;
        let (mut file, bytes_max) = self.temporary_file()?;
        let write = move |image: &Image, state: &dyn SavedState| {
            file::write(&mut file, bytes_max, image, state).map(|_| file)
        };
        self.run_exclusively(write)
            .await?
            .map_err(|error| Problem::internal(format!("making the snapshot failed: {error:#}")))
    }

    /// Restores a snapshot that a client has sent.
    pub async fn restore(&self, mut snapshot: File) -> Result<(), Problem> {
        let read =
            move |image: &Image, state: &dyn SavedState| file::restore(&mut snapshot, image, state);
        let report = self.run_exclusively(read).await?.map_err(|error| {
            Problem::unprocessable(format!("the snapshot is refused: {error:#}"))
        })?;
        tracing::info!(target: "management", saved = report.saved, "the state is restored from a snapshot");
        self.status.lock().restored = Some(report);
        Ok(())
    }

    /// A file without a name, and how many bytes it may get. Without a directory, the file is in memory.
    pub fn temporary_file(&self) -> Result<(File, u64), Problem> {
        if let Some(file) = self.dir.as_deref().and_then(unnamed_file_in) {
            return Ok(file);
        }
        let error = match memfd_create("snapshot", MemfdFlags::CLOEXEC) {
            Ok(file) => return Ok((File::from(file), processes::memory_bytes() / 4)),
            Err(error) => error,
        };

        // Some sandboxes refuse `memfd_create`. The files of these directories may be in memory too.
        let (file, bytes_max) = ["/tmp", "/dev/shm"].into_iter().map(Path::new).find_map(unnamed_file_in).ok_or_else(|| {
            Problem::internal(format!(
                "creating a temporary file failed: {error}; set --save-dir to a writable directory"
            ))
        })?;
        Ok((file, bytes_max.min(processes::memory_bytes() / 4)))
    }

    /// Adds the numbers of saves to `families`.
    pub fn add_metrics(&self, families: &mut Families) {
        let outcomes = [
            (["success"], &self.saves_succeeded),
            (["failure"], &self.saves_failed),
        ];
        families.counters(
            "mgmt_state_saves_total",
            &["outcome"],
            "State saves to --save-dir, by outcome: success or failure",
            outcomes,
        );
    }

    fn path(&self) -> Option<PathBuf> {
        let dir = self.dir.as_ref()?;
        Some(dir.join(format!("{}.state", self.image.name)))
    }

    fn state(&self) -> Result<Arc<dyn SavedState>, Problem> {
        self.state
            .get()
            .cloned()
            .ok_or_else(|| Problem::unsupported(*self.reason.lock()))
    }

    /// Runs `work` on a thread for blocking calls, after all earlier saves and restores have ended.
    async fn run_exclusively<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Image, &dyn SavedState) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let state = self.state()?;
        let image = self.image;
        // The thread holds the lock, because it continues if the client disconnects.
        let exclusive = Arc::clone(&self.exclusive).lock_owned().await;
        let thread = tokio::task::spawn_blocking(move || {
            let _exclusive = exclusive;
            work(&image, &*state)
        });
        Ok(thread.await?)
    }

    fn restore_at_start(&self, path: &Path, state: &dyn SavedState) {
        let file = path.display().to_string();
        let dir = path.parent().unwrap_or(path);
        if let Err(error) = fs::create_dir_all(dir).and_then(|()| settings::ensure_writable(dir)) {
            let dir = dir.display();
            tracing::warn!(target: "management", folder = %dir, %error, "--save-dir cannot be written; saving the state will fail");
        }

        let opened = open_regular(path);
        if opened
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        {
            return;
        }
        let is_wanted = state.is_restored_at_start();
        let result = opened
            .context("the saved state cannot be opened; it must be a regular file that this user may read")
            .and_then(|mut opened| {
                if is_wanted {
                    file::restore(&mut opened, &self.image, state)
                } else {
                    file::verify(&mut opened, &self.image, state.version())
                }
            });

        let mut status = self.status.lock();
        match result {
            Ok(report) => {
                if is_wanted {
                    tracing::info!(target: "management", file, saved = report.saved, "the state is restored");
                    status.restored = Some(report.clone());
                }
                status.saved = Some(report);
            }
            Err(error) if error.is::<RestoreInterrupted>() => {
                let error = format!("{error:#}");
                tracing::warn!(target: "management", file, error, "the state is not restored; its file stays for the next start");
            }
            Err(error) if is_wanted && !state.starts_without(path, &error) => {}
            Err(error) => {
                let error = format!("{error:#}");
                // The next save would overwrite the file, which an operator or a newer version may still be able to
                // use.
                let aside = name_for_refused(path);
                let moved_to = fs::rename(path, &aside)
                    .ok()
                    .map(|()| aside.display().to_string());
                tracing::error!(target: "management", file, error, moved_to, "the saved state is refused; starting without it");
                self.is_refused.store(true, Ordering::Relaxed);
                status.error = Some(format!("{file} was refused at the start: {error}"));
            }
        }
    }
}

/// A file without a name in this directory, and how many bytes it may get.
fn unnamed_file_in(dir: &Path) -> Option<(File, u64)> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let file = rustix::fs::open(dir, flags, Mode::RUSR | Mode::WUSR).ok()?;
    let disk = rustix::fs::fstatvfs(&file).ok()?;
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    Some((File::from(file), free_bytes / 2))
}

/// A free name for a refused file. A file that was refused earlier may be the last good one, and must stay.
fn name_for_refused(path: &Path) -> PathBuf {
    let mut name = path.with_extension("state.refused");
    let mut number = 1;
    while name.exists() {
        number += 1;
        name = path.with_extension(format!("state.refused.{number}"));
    }
    name
}

/// Opens a file for reading, without waiting if it is a named pipe.
fn open_regular(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok(file)
}

/// Writes the state under another name and renames the file, so that a crash leaves the old or the new one whole.
fn replace(path: &Path, image: &Image, state: &dyn SavedState) -> anyhow::Result<StateFileReport> {
    let new_path = path.with_extension("state.new");
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir)?;
    // Processes that share the directory, as during a rolling update, must not write the new file at the same time.
    let dir = File::open(dir)?;
    let _ = dir.lock();

    let write = || {
        let mut options = File::options();
        let mut file = options
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&new_path)?;
        let report = file::write(&mut file, u64::MAX, image, state)?;
        file.sync_all()?;
        predecessor::keep_if_shrunk(path, image, state, report.content_bytes)?;
        durable_files::replace(file, &new_path, path)?;
        Ok(report)
    };
    write().inspect_err(|_| drop(fs::remove_file(&new_path)))
}

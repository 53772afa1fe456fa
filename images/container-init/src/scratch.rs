//! Creates files without a name, for the input and output of commands.

use std::fs::{self, File, FileTimes};
use std::io::{self, Seek};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{MemfdFlags, memfd_create};

/// Directories that are tried if the kernel refuses a file in memory, as some sandboxes do.
const DIRS: [&str; 2] = ["/dev/shm", "/tmp"];

/// An empty file in memory. Without that, the file is in `dir` or in a temporary directory of the system.
pub(crate) fn file(dir: Option<&Path>) -> io::Result<File> {
    let error = match memfd_create(crate::IMAGE.name, MemfdFlags::CLOEXEC) {
        Ok(file) => return Ok(file.into()),
        Err(error) => error,
    };

    let file = dir
        .into_iter()
        .chain(DIRS.map(Path::new))
        .find_map(|dir| file_in(dir).ok());
    file.ok_or_else(|| {
        io::Error::other(format!(
            "creating a temporary file failed in memory ({error}), in /dev/shm and in /tmp"
        ))
    })
}

/// Detects whether a hook has read its input.
pub(crate) struct ReadDetector<'a> {
    file: &'a File,
    /// False if a sandbox has refused to reset the access time.
    is_time_reset: bool,
}

impl<'a> ReadDetector<'a> {
    pub(crate) fn new(file: &'a File) -> Self {
        Self {
            file,
            is_time_reset: reset_access_time(file).is_ok(),
        }
    }

    /// A command shares the offset of its standard input with this process, but reading `/dev/stdin` changes only the
    /// access time.
    pub(crate) fn was_read(mut self) -> io::Result<bool> {
        let was_accessed =
            self.is_time_reset && self.file.metadata()?.accessed()? != SystemTime::UNIX_EPOCH;
        Ok(was_accessed || self.file.stream_position()? > 0)
    }
}

/// Prepares the input for a run of a hook, so that a [`ReadDetector`] ignores earlier runs.
pub(crate) fn rewind(mut file: &File) -> io::Result<()> {
    // The detector knows whether this call is refused.
    let _ = reset_access_time(file);
    file.rewind()
}

fn reset_access_time(file: &File) -> io::Result<()> {
    file.set_times(FileTimes::new().set_accessed(SystemTime::UNIX_EPOCH))
}

fn file_in(dir: &Path) -> io::Result<File> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let name = format!(".container-init-{}-{}", std::process::id(), now.as_nanos());
    let path = dir.join(name);

    let file = File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

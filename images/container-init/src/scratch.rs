//! Creates files without a name, for the input and output of commands.

use std::fs::{self, File};
use std::io;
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

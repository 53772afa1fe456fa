//! Creates files without a name, for the input and output of commands.

mod input;

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{MemfdFlags, Mode, OFlags, memfd_create};

pub(crate) use input::HookInput;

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

/// An empty file on the file system of `dir`.
pub(crate) fn file_in(dir: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    let file = match rustix::fs::open(dir, flags, Mode::RUSR | Mode::WUSR) {
        Ok(file) => File::from(file),
        Err(_) => create_and_unlink(dir)?,
    };

    // A hook that switches to another user may open `/dev/stdin` or `/dev/stdout`. Other processes cannot reach a file
    // without a name, but NFS gives it a hidden one.
    if file.metadata()?.nlink() == 0 {
        // Some file systems have no permissions.
        let _ = file.set_permissions(Permissions::from_mode(0o666));
    }
    Ok(file)
}

/// Replaces `O_TMPFILE` on file systems that lack it.
fn create_and_unlink(dir: &Path) -> io::Result<File> {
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

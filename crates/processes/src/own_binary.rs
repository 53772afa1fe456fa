//! Starts and copies the binary that this process runs, also after its file was replaced or removed.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// The kernel resolves this link to the running binary, and not to the path from which it was started.
const LINK: &str = "/proc/self/exe";

/// A command that starts this binary again, under the same name. `image` is the name of the image.
#[must_use]
pub fn command(image: &str) -> Command {
    let mut command = Command::new(path(image));
    command.arg0(name(image));
    command
}

/// Copies this binary into a directory under the name `image`, and checks that it can be started there. An earlier
/// copy is replaced in one step, even while it runs. Returns the path of the copy.
///
/// # Errors
/// The binary cannot be copied or started.
pub fn install(image: &str, directory: &Path) -> Result<PathBuf> {
    let target = directory.join(image);
    replace(&path(image), directory, &target).with_context(|| {
        format!(
            "writing {} failed; the directory must be writable for this user",
            target.display()
        )
    })?;

    let trial = Command::new(&target).arg("--version").output().with_context(|| {
        format!(
            "the binary was copied to {}, but cannot be started there; is the volume mounted with \
             noexec?",
            target.display()
        )
    })?;
    ensure!(
        trial.status.success(),
        "the binary was copied to {}, but failed when it was started there: {}",
        target.display(),
        trial.status
    );
    Ok(target)
}

/// Copies a binary into a directory, and renames the complete copy to `target`.
fn replace(binary: &Path, directory: &Path, target: &Path) -> std::io::Result<()> {
    fs::create_dir_all(directory)?;
    // Several containers may install into one volume at the same time, and all may be PID 1.
    let lock = fs::File::open(directory)?;
    let _ = lock.lock();

    // An interrupted run may have left a copy that is not writable.
    let part = target.with_extension("part");
    let _ = fs::remove_file(&part);
    if let Err(error) = fs::copy(binary, &part) {
        let _ = fs::remove_file(&part);
        // Compose installs at each `up`, and starts the application only if that succeeds, also on a full disk.
        return match has_same_bytes(binary, target) {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(error),
        };
    }
    fs::set_permissions(&part, fs::Permissions::from_mode(0o755))?;
    durable_files::replace(fs::File::open(&part)?, &part, target)
}

fn has_same_bytes(binary: &Path, copy: &Path) -> std::io::Result<bool> {
    if fs::metadata(binary)?.len() != fs::metadata(copy)?.len() {
        return Ok(false);
    }
    let mut binary = BufReader::new(fs::File::open(binary)?);
    let mut copy = fs::File::open(copy)?;
    loop {
        let expected = binary.fill_buf()?;
        if expected.is_empty() {
            return Ok(true);
        }
        let mut found = vec![0; expected.len()];
        copy.read_exact(&mut found)?;
        if found != expected {
            return Ok(false);
        }
        binary.consume(found.len());
    }
}

/// A path from which this binary can be started or copied. Without `/proc`, only its name is known.
fn path(image: &str) -> PathBuf {
    if Path::new(LINK).exists() {
        return LINK.into();
    }
    name(image)
}

/// The name with which this process was started, as `ps` shows it.
fn name(image: &str) -> PathBuf {
    std::env::args_os()
        .next()
        .unwrap_or_else(|| image.into())
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_copy_is_accepted_only_if_the_same_binary_is_installed() {
        let root = tempfile::tempdir().unwrap();
        let binary = root.path().join("binary");
        let target = root.path().join("image");
        let content = "7".repeat(100_000);
        fs::write(&binary, format!("{content}a")).unwrap();
        // A directory in this place fails the copy for any user.
        fs::create_dir(target.with_extension("part")).unwrap();

        assert!(replace(&binary, root.path(), &target).is_err());
        for (end, is_same) in [("a", true), ("b", false), ("", false), ("aa", false)] {
            fs::write(&target, format!("{content}{end}")).unwrap();
            assert_eq!(replace(&binary, root.path(), &target).is_ok(), is_same);
        }
    }

    #[test]
    fn several_installs_with_the_same_pid_can_share_a_directory() {
        let root = tempfile::tempdir().unwrap();
        let binary = root.path().join("binary");
        fs::write(&binary, vec![7; 1 << 20]).unwrap();
        let directory = root.path().join("tools");
        let target = directory.join("image");

        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| replace(&binary, &directory, &target).unwrap());
            }
        });
        assert!(fs::read(&target).unwrap() == fs::read(&binary).unwrap());
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }
}

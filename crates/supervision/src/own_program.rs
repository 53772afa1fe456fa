//! Starts and copies the program that this process runs, also after its file was replaced or removed.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// The kernel resolves this link to the running program, and not to the path from which the program was started.
const LINK: &str = "/proc/self/exe";

/// A command that starts this program again, under the same name. `image` is the name of the image.
#[must_use]
pub fn command(image: &str) -> Command {
    let mut command = Command::new(path(image));
    command.arg0(name(image));
    command
}

/// Copies this program into a folder under the name `image`, and tries whether it can be started there. An earlier
/// copy is replaced in one step, even while it runs. Returns the path of the copy.
///
/// # Errors
/// The program cannot be copied or started.
pub fn install(image: &str, folder: &Path) -> Result<PathBuf> {
    fs::create_dir_all(folder)
        .with_context(|| format!("creating the folder {} failed", folder.display()))?;
    let target = folder.join(image);
    let part = folder.join(format!(".{image}.{}", std::process::id()));
    replace(&path(image), &part, &target)
        .with_context(|| format!("copying this program to {} failed", target.display()))?;

    let trial = Command::new(&target).arg("--version").output();
    let trial = trial.with_context(|| {
        format!(
            "the program was copied to {}, but cannot be started there; is the volume mounted with \
             noexec?",
            target.display()
        )
    })?;
    ensure!(
        trial.status.success(),
        "the program was copied to {}, but failed when it was tried there: {}",
        target.display(),
        trial.status
    );
    Ok(target)
}

/// Copies a program to `part`, and renames the complete copy to `target`.
fn replace(program: &Path, part: &Path, target: &Path) -> std::io::Result<()> {
    fs::copy(program, part)?;
    fs::set_permissions(part, fs::Permissions::from_mode(0o555))?;
    fs::rename(part, target)
}

/// A path from which this program can be started or copied. Without `/proc`, only its name is known.
fn path(image: &str) -> PathBuf {
    if Path::new(LINK).exists() {
        return LINK.into();
    }
    name(image)
}

/// The name with which this process was started, as `ps` shows it.
fn name(image: &str) -> PathBuf {
    let name = std::env::args_os().next();
    name.unwrap_or_else(|| image.into()).into()
}

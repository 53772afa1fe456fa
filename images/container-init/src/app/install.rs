//! The command `install`, which puts this binary where a container of another image can run it.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use anyhow::{Context, Result};

use crate::IMAGE;
use crate::config::replaced;

/// Copies the binary into a folder, and adds links with the names of the replaced tools. A running copy is not
/// disturbed, and a file that has the name of a link stays.
pub(super) fn run(folder: &Path) -> Result<()> {
    let binary = folder.join(IMAGE.name);
    copy_binary(folder, &binary).with_context(|| {
        format!(
            "writing {} failed; the folder must be writable for this user",
            binary.display()
        )
    })?;

    for name in replaced::NAMES {
        let link = folder.join(name);
        match symlink(IMAGE.name, &link) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => {
                result.with_context(|| format!("creating the link {} failed", link.display()))?
            }
        }
    }
    writeln!(io::stdout(), "installed {}", binary.display())?;
    Ok(())
}

fn copy_binary(folder: &Path, binary: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    // Several containers may install into one volume at the same time, and all may be process 1.
    let lock = fs::File::open(folder)?;
    let _ = lock.lock();
    let part = binary.with_extension("part");
    fs::copy("/proc/self/exe", &part)?;
    fs::set_permissions(&part, Permissions::from_mode(0o755))?;
    fs::rename(&part, binary)
}

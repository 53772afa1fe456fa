//! The command `install`, which puts this binary where a container of another image can run it.

use std::io::{self, Write};
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result};
use processes::own_binary;

use crate::IMAGE;
use crate::config::emulation;

/// Copies the binary into a directory, and adds links with the names of the replaced tools. A running copy is not
/// disturbed, and a file that has the name of a link stays.
pub(super) fn run(dir: &Path) -> Result<()> {
    let binary = own_binary::install(IMAGE.name, dir)?;

    for name in emulation::NAMES {
        let link = dir.join(name);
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

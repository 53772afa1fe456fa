//! Finds the program that this process runs, also after its file was replaced or removed.

use std::path::{Path, PathBuf};

use crate::IMAGE;

/// The kernel resolves this link to the running program, and not to the path from which the program was started.
const LINK: &str = "/proc/self/exe";

/// A path from which this program can be started or copied. Without `/proc`, only its name is known.
pub(crate) fn path() -> PathBuf {
    if Path::new(LINK).exists() {
        return LINK.into();
    }
    name()
}

/// The name with which this process was started, as `ps` shows it.
pub(crate) fn name() -> PathBuf {
    let name = std::env::args_os().next();
    name.unwrap_or_else(|| IMAGE.name.into()).into()
}

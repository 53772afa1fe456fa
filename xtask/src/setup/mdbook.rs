//! Installs mdBook into the cache. A version that the machine has is not used, because the check of links depends on
//! the HTML that mdBook writes.

use std::path::PathBuf;

use anyhow::Result;

use super::conda;
use crate::process::{cargo, run as run_command};

/// The newest version that was tested from conda-forge. Compiling a later one would take minutes.
const VERSION: &str = "0.5.2";

/// Returns the path of the program, which is downloaded or compiled if the cache lacks it.
pub(super) fn install() -> Result<PathBuf> {
    let prefix = testing::cache_dir().join(format!("mdbook-{VERSION}"));
    let program = prefix.join("bin/mdbook");
    if program.is_file() {
        println!("setup: found mdbook");
        return Ok(program);
    }

    if let Err(error) = conda::create(&prefix, &[&format!("mdbook={VERSION}")]) {
        println!("setup: compiling mdbook, which takes several minutes: {error:#}");
        let package = format!("mdbook@{VERSION}");
        run_command(cargo(&["install", "--locked", &package, "--root"]).arg(&prefix))?;
    }
    Ok(program)
}

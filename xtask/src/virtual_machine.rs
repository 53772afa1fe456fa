//! Runs the suites of `tests/vm/`, which need kernel settings that a test must not change on the host.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::process::{command, run as run_command};
use crate::setup;

const SCRIPT: &str = "tests/vm/run.sh";

/// How the binaries handle the limits of cgroup v2.
pub(crate) const CGROUPS: &str = "cgroups";
/// The main job of each image on 32 CPUs, within its shipped limits.
pub(crate) const LARGE_HOST: &str = "large-host";

/// Boots the machine, and tests these images with the files that `dist` has written into `dir`.
pub(crate) fn run(suite: &str, dir: &Path, images: &[String]) -> Result<()> {
    ensure!(
        cfg!(target_arch = "x86_64"),
        "the virtual machine runs only the binaries of an x86-64 host"
    );
    setup::for_virtual_machine()?;
    run_command(command("bash", &[SCRIPT, suite]).arg(dir).args(images))
}

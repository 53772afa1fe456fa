//! Downloads prebuilt binaries from conda-forge, for tools that Debian lacks or has in an old version.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::on_path;
use crate::process::{command, run as run_command};

/// Installs the package of a program into the cache, and puts a link to the program into `dir`.
pub(super) fn install(program: &str, version: &str, dir: &Path) -> Result<()> {
    let prefix = testing::cache_dir().join(program);
    create(&prefix, &[&format!("{program}={version}")])?;

    std::fs::create_dir_all(dir)
        .with_context(|| format!("cannot create the directory {}", dir.display()))?;
    let link = dir.join(program);
    if link.is_symlink() {
        std::fs::remove_file(&link)
            .with_context(|| format!("cannot remove the old link {}", link.display()))?;
    }
    std::os::unix::fs::symlink(prefix.join("bin").join(program), &link)
        .with_context(|| format!("cannot create the link {}", link.display()))
}

/// Installs packages such as `etcd=3.4` into the directory `prefix`.
pub(super) fn create(prefix: &Path, packages: &[&str]) -> Result<()> {
    ensure!(
        on_path("micromamba"),
        "micromamba, which downloads from conda-forge, is not installed"
    );
    let mut create = command("micromamba", &["create", "--yes", "--quiet", "--prefix"]);
    create
        .arg(prefix)
        .args(["--override-channels", "--channel", "conda-forge"]);
    run_command(create.args(packages))
}

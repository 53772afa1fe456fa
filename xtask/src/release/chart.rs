//! Packs the Helm library chart, and pushes it beside the images.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::publish::Destination;
use super::{Release, VERSION, append, recipes};
use crate::process::run_quietly;

const PARENT: &str = "kubernetes/helm/";
const NAME: &str = "container-patterns";

/// Writes the archive as `helm package` would, but with the same bytes in each build.
pub(super) fn add(release: &Release) -> Result<()> {
    let dir = format!("{PARENT}{NAME}");
    let mut archive = tar::Builder::new(Vec::new());
    for (path, bytes) in recipes::files(&[&dir], release.registry.as_deref())? {
        append(
            &mut archive,
            &path[PARENT.len()..],
            &bytes,
            0o644,
            release.committed,
        )?;
    }
    release.compress(&archive.into_inner()?, &path(release))
}

/// Helm takes the credentials of `docker login`.
pub(super) fn push(release: &Release, destination: &Destination<'_>) -> Result<()> {
    let mut push = Command::new(helm()?);
    push.arg("push")
        .arg(path(release))
        .arg(format!("oci://{}/charts", destination.registry));
    run_quietly(push.args(destination.is_local().then_some("--plain-http")))
}

pub(super) fn helm() -> Result<PathBuf> {
    e2e::helm::programs()
        .pop()
        .context("Helm is needed to push the chart; install it, or run `cargo xtask setup`")
}

fn path(release: &Release) -> PathBuf {
    release.dir.join(format!("{NAME}-{VERSION}.tgz"))
}

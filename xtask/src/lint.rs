//! `lint`: checks formatting, licences, Rust, Python, the workflows, the links of the manual and the documentation of the crates.

mod python;
mod workflows;

use anyhow::Result;

use crate::process::{Selection, cargo, chosen_images, run as run_command};
use crate::steps::Steps;
use crate::{compat, setup, site};

/// Runs every check, even after a failure. Returns whether all passed.
pub(crate) fn run(selection: &Selection) -> Result<bool> {
    let images = chosen_images(&selection.images)?;
    let mut clippy = cargo(&["clippy", "--quiet", "--keep-going", "--all-targets"]);
    let mut doc = cargo(&["doc", "--quiet", "--no-deps"]);
    if selection.images.is_empty() {
        // The workspace has the fuzz targets too.
        clippy.arg("--workspace");
        doc.args(["--workspace", "--exclude", "*-fuzz"]);
    } else {
        clippy.arg("--package=e2e");
    }
    clippy.args(["--features", "e2e/release"]);
    clippy.args(compat::upgrade_features(&images));
    for image in &selection.images {
        if e2e::root().join(format!("images/{image}/fuzz")).exists() {
            clippy.arg(format!("--package={image}-fuzz"));
        }
    }
    clippy
        .args(selection.packages())
        .args(["--", "-D", "warnings"]);
    doc.args(selection.packages())
        .env("RUSTDOCFLAGS", "-D warnings");
    // The nightly workflow checks advisories, so that a new one does not fail an unrelated change.
    let mut deny = cargo(&[
        "deny",
        "--log-level=error",
        "check",
        "bans",
        "licenses",
        "sources",
    ]);

    let mut steps = Steps::default();
    steps.run("setup", setup::for_lints);
    steps.run("fmt", || {
        run_command(&mut cargo(&["fmt", "--all", "--check"]))
    });
    steps.run("python", || python::check(&e2e::root()));
    steps.run("workflows", || workflows::check(&e2e::root()));
    steps.run("links", site::run);
    steps.run("deny", || run_command(&mut deny));
    steps.run("clippy", || run_command(&mut clippy));
    steps.run("docs", || run_command(&mut doc));
    Ok(steps.finish())
}

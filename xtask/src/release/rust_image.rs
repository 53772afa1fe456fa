//! Provides the Rust image in which a dry run tests the compiling of a Dockerfile.
//!
//! The public image is used if the engine has it. Otherwise a stand-in is built from Debian packages, the toolchain of
//! this machine and the crates that cargo has downloaded, so the test needs no registry for images.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use e2e::docker::has_image;
use e2e::main_containers::SUITE;

use super::read;
use crate::checksum::sha256;
use crate::process::{cargo_home, output_of};
use crate::target::Target;
use crate::{setup, stand_ins};

/// Where the stand-in has the toolchain.
const PREFIX: &str = "/usr/local";
/// Where the stand-in has the crates, as the public image does.
const CARGO_HOME: &str = "/usr/local/cargo";

/// Returns the name of a Rust image that the engine has.
pub(super) fn provide() -> Result<String> {
    let public = public_name()?;
    if has_image(&public) {
        return Ok(public);
    }

    let mut inputs = output_of("rustc", &["--version"])?.into_bytes();
    inputs.extend(read(&e2e::root().join("Cargo.lock"))?);
    let name = format!("stand-in/rust:{}", &sha256(&inputs)[..8]);
    println!("{name} stands in for {public}, which the engine does not have");
    if !has_image(&name) {
        build(&name)?;
    }
    Ok(name)
}

/// The image that the Dockerfiles use by default.
fn public_name() -> Result<String> {
    let dockerfile = fs::read_to_string(e2e::root().join("Dockerfile.build"))?;
    Ok(dockerfile
        .lines()
        .find_map(|line| line.strip_prefix("ARG RUST_IMAGE="))
        .context("Dockerfile.build has no line that begins with `ARG RUST_IMAGE=`")?
        .to_owned())
}

fn build(name: &str) -> Result<()> {
    setup::for_stand_ins()?;
    let toolchain = PathBuf::from(output_of("rustc", &["--print", "sysroot"])?);

    let mut hooks = Vec::new();
    for part in toolchain_parts(&toolchain)? {
        hooks.extend(copy_hooks(&toolchain, &part, PREFIX));
    }
    for part in ["registry/cache", "registry/index"] {
        hooks.extend(copy_hooks(&cargo_home(), part, CARGO_HOME));
    }

    let packages = ["ca-certificates", "gcc", "libc6-dev", "make"];
    let settings = [
        format!("ENV CARGO_HOME={CARGO_HOME}"),
        format!("ENV PATH={PREFIX}/bin:/usr/bin:/bin"),
    ];
    stand_ins::import(name, SUITE, &packages, &hooks, &settings)
}

/// The files and directories of a toolchain that `cargo xtask dist` needs.
fn toolchain_parts(toolchain: &Path) -> Result<Vec<String>> {
    let mut parts = vec![
        "bin/cargo".to_owned(),
        "bin/rustc".to_owned(),
        format!("lib/rustlib/{}", Target::of_this_machine()?.triple()),
        "share/doc/rust/COPYRIGHT-library.html".to_owned(),
        "share/doc/rust/licenses".to_owned(),
    ];
    for entry in fs::read_dir(toolchain.join("lib"))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.starts_with("librustc_driver") || name.starts_with("libLLVM") {
            parts.push(format!("lib/{name}"));
        }
    }
    Ok(parts)
}

/// The hooks of mmdebstrap that copy `from/part` of this machine to `to/part` of the image.
fn copy_hooks(from: &Path, part: &str, to: &str) -> [String; 2] {
    let parent = part.rsplit_once('/').map_or("", |(parent, _)| parent);
    [
        format!(r#"mkdir -p "$1{to}/{parent}""#),
        format!("copy-in '{}' {to}/{parent}", from.join(part).display()),
    ]
}

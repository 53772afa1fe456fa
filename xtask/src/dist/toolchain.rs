//! Checks that this machine has the compilers and libraries for an architecture.

use std::path::PathBuf;

use super::libraries::outdated_glibc;
use crate::process::{command, succeeds};
use crate::target::Target;

/// Why this machine cannot build for a target, and how to fix that. `None` if it can.
pub(crate) fn missing_tools(target: &Target) -> Option<String> {
    let triple = target.triple();
    let output = command("rustc", &["--print", "target-libdir", "--target", &triple]).output();
    let dir = output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    if !dir.is_ok_and(|dir| PathBuf::from(dir).is_dir()) {
        return Some(format!(
            "Rust's standard library for it is missing; `rustup target add {triple}` installs it"
        ));
    }
    let compiler = target.cross_compiler().unwrap_or_else(|| "cc".to_owned());
    if !succeeds(&compiler, &["--version"]) {
        let package = format!("gcc-{}-linux-gnu", target.arch.replace('_', "-"));
        return Some(format!(
            "{compiler} is missing; on Debian, `apt-get install {package}` installs it"
        ));
    }
    outdated_glibc(target)
}

//! Checks that the C compiler can link glibc statically. The linker's own error names no package.
//!
//! xtask and the tests depend on this crate, so the check runs before either is linked.

use std::env::var_os;
use std::path::PathBuf;
use std::process::Command;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let features = var_os("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
    if !features.to_string_lossy().contains("crt-static") || var_os("HOST") != var_os("TARGET") {
        return Ok(());
    }

    let dir = PathBuf::from(var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    std::fs::write(dir.join("empty.c"), "int main(void) { return 0; }\n")?;
    let output = Command::new(var_os("RUSTC_LINKER").unwrap_or_else(|| "cc".into()))
        .args(["-static", "empty.c", "-o", "empty"])
        .current_dir(dir)
        .output()?;
    if !output.status.success() {
        for line in String::from_utf8_lossy(&output.stderr).lines() {
            println!("cargo::warning={line}");
        }
        println!(
            "cargo::error=the C compiler cannot link glibc statically. Install libc6-dev (Debian, Ubuntu), \
             glibc-static (Fedora, RHEL, Amazon Linux) or glibc-devel-static (SUSE)"
        );
    }
    Ok(())
}

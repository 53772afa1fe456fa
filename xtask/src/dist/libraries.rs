//! Finds the versions of the two libraries that are in every binary but are not crates: glibc and Rust's standard
//! library.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::process::{output_of, succeeds};
use crate::target::Target;

/// The libraries that this machine links into the binaries for a target.
pub(super) struct Libraries {
    pub(super) rust_version: String,
    /// The directory of the Rust toolchain.
    pub(super) rust_dir: PathBuf,
    /// The version that glibc's own project uses, such as `2.36`.
    pub(super) glibc_version: String,
    /// `None` on a machine without Debian's package manager.
    pub(super) glibc_package: Option<DebianPackage>,
}

/// The package from which glibc comes.
pub(super) struct DebianPackage {
    pub(super) name: String,
    /// Version of the source package `glibc`, such as `2.36-9+deb12u4`. Security advisories name this version.
    pub(super) source_version: String,
    /// `debian` or `ubuntu`.
    pub(super) distribution: String,
    /// Version of the distribution, such as `12`.
    pub(super) release: String,
}

// === impl Libraries ===

impl Libraries {
    pub(super) fn of(target: &Target) -> Result<Self> {
        let glibc_package = DebianPackage::of_glibc(target);
        let glibc_version = match &glibc_package {
            Some(package) => package.upstream_version().to_owned(),
            None => version_of("getconf", "GNU_LIBC_VERSION")?,
        };
        Ok(Self {
            rust_version: version_of("rustc", "--version")?,
            rust_dir: output_of("rustc", &["--print", "sysroot"])?.into(),
            glibc_version,
            glibc_package,
        })
    }
}

// === impl DebianPackage ===

impl DebianPackage {
    fn of_glibc(target: &Target) -> Option<Self> {
        let (name, query) = if target.is_this_machine() || target.multiarch_dir().is_some() {
            let name = "libc6-dev".to_owned();
            let query = format!("{name}:{}", target.docker_arch);
            (name, query)
        } else {
            let name = format!("libc6-dev-{}-cross", target.docker_arch);
            (name.clone(), name)
        };
        let format = "--showformat=${Version} ${Built-Using}";
        let output = output_of("dpkg-query", &["--show", format, &query]).ok()?;

        let system = std::fs::read_to_string("/etc/os-release").ok()?;
        let value = |key: &str| {
            system
                .lines()
                .find_map(|line| line.strip_prefix(key))
                .unwrap_or_default()
                .trim_matches('"')
                .to_owned()
        };
        Some(Self {
            name,
            source_version: source_version(&output)?.to_owned(),
            distribution: value("ID="),
            release: value("VERSION_ID="),
        })
    }

    fn upstream_version(&self) -> &str {
        let version = &self.source_version;
        version.split('-').next().unwrap_or(version)
    }
}

/// Says so if the glibc for a target is older than that of this machine, and how to get its security updates.
pub(super) fn outdated_glibc(target: &Target) -> Option<String> {
    let linked = DebianPackage::of_glibc(target)?;
    let own = DebianPackage::of_glibc(&Target::of_this_machine().ok()?)?;
    let comparison = [
        "--compare-versions",
        &linked.source_version,
        "lt",
        &own.source_version,
    ];
    succeeds("dpkg", &comparison).then(|| {
        let arch = target.docker_arch;
        format!(
            "{} has glibc {}, which lacks the security updates of {}; on Debian, run \
             `dpkg --add-architecture {arch} && apt-get update && apt-get install libc6-dev:{arch}`",
            linked.name, linked.source_version, own.source_version
        )
    })
}

/// Takes glibc's version from the fields `Version` and `Built-Using` of a package. A package for cross-compiling has
/// a version of its own, and names that of glibc in the second field.
pub(super) fn source_version(fields: &str) -> Option<&str> {
    match fields.split_once("glibc (= ") {
        Some((_, rest)) => rest.split(')').next(),
        None => fields.split_whitespace().next(),
    }
}

/// The version that a program prints after a name.
fn version_of(program: &str, argument: &str) -> Result<String> {
    let text = output_of(program, &[argument])?;
    let version = text.split_whitespace().nth(1);
    let version = version.with_context(|| format!("`{program} {argument}` prints no version"))?;
    Ok(version.to_owned())
}

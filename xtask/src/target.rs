//! The architectures for which a release has binaries.

use std::path::PathBuf;

use anyhow::{Context, Result};

/// A CPU architecture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// Name that Rust and `uname -m` use.
    pub(crate) arch: &'static str,
    /// Name that Docker uses.
    pub(crate) docker_arch: &'static str,
}

pub(crate) const ALL: [Target; 2] = [
    Target {
        arch: "x86_64",
        docker_arch: "amd64",
    },
    Target {
        arch: "aarch64",
        docker_arch: "arm64",
    },
];

// === impl Target ===

impl Target {
    /// The architecture of this machine. Fails if releases have no binaries for it.
    pub(crate) fn of_this_machine() -> Result<Self> {
        ALL.into_iter()
            .find(Self::is_this_machine)
            .with_context(|| format!("the images do not run on {}", std::env::consts::ARCH))
    }

    /// The architecture with this name.
    pub(crate) fn named(arch: &str) -> Result<Self> {
        ALL.into_iter()
            .find(|target| target.arch == arch)
            .with_context(|| format!("expected {}", ALL.map(|it| it.arch).join(" or ")))
    }

    pub(crate) fn is_this_machine(&self) -> bool {
        self.arch == std::env::consts::ARCH
    }

    /// The target's name as cargo and rustc take it.
    pub(crate) fn triple(&self) -> String {
        format!("{}-unknown-linux-gnu", self.arch)
    }

    /// The C compiler for this target, which also links. `None` if it is the usual one of this machine.
    pub(crate) fn cross_compiler(&self) -> Option<String> {
        let is_other = !self.is_this_machine();
        is_other.then(|| format!("{}-linux-gnu-gcc", self.arch))
    }

    /// The directory of the target's own `libc6-dev`, if Debian's multiarch has installed it beside that of this machine.
    /// Debian gives `libc6-dev` security updates, but not the cross compiler's copy of glibc.
    pub(crate) fn multiarch_dir(&self) -> Option<PathBuf> {
        let dir = PathBuf::from(format!("/usr/lib/{}-linux-gnu", self.arch));
        (!self.is_this_machine() && dir.join("libc.a").exists()).then_some(dir)
    }
}

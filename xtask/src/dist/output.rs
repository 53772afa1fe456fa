//! The directories into which binaries and the other files of their images are written.

use std::path::{Path, PathBuf};

use super::DIST;
use crate::target::Target;

/// A directory with the binaries of one architecture, and with the files of their images in `images/`.
pub(crate) struct Output {
    pub(crate) target: Target,
    pub(crate) dir: PathBuf,
}

impl Output {
    /// The directory that every build overwrites. The binaries directly in `dist/` always run on this machine.
    pub(crate) fn local(target: Target) -> Self {
        let mut dir = e2e::root().join("dist");
        if !target.is_this_machine() {
            dir.push(target.arch);
        }
        Self { target, dir }
    }

    /// The directory from which a release with this profile is tested and published.
    pub(crate) fn of_release(target: Target, profile: &str) -> Self {
        if profile != DIST {
            return Self::local(target);
        }
        Self::of_candidate(&e2e::root(), target)
    }

    /// The directory of the [candidate](crate::candidate) in the checkout at `root`.
    pub(crate) fn of_candidate(root: &Path, target: Target) -> Self {
        let dir = root.join("dist/candidate").join(target.arch);
        Self { target, dir }
    }

    pub(crate) fn binary(&self, image: &str) -> PathBuf {
        self.dir.join(image)
    }
}

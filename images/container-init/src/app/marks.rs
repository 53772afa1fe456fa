//! Remembers what a sidecar has done to its program, so that the next sidecar knows it after a restart.
//!
//! A mark is an empty file whose name identifies one run of the program. The best place is `/dev/shm` of the program's
//! container, which outlasts a sidecar and is removed together with the program.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::process_tree::Process;
use crate::program::Program;

/// A fact about a running program.
#[derive(Clone, Copy)]
pub(super) enum Mark {
    /// A sidecar has seen the program start, and has not restored its state yet.
    AwaitsState,
    /// The program has the newest state, which a restore would overwrite.
    HasState,
    /// The hook `--drain` has run, and `--undrain` has not.
    Drained,
}

/// The marks of one run of the program. A program that container-init has started itself has none.
#[derive(Default)]
pub(super) struct Marks {
    /// The possible paths of a mark without their extension, the best one first.
    paths: Vec<PathBuf>,
}

impl Mark {
    fn extension(self) -> &'static str {
        match self {
            Self::AwaitsState => "awaits-state",
            Self::HasState => "has-state",
            Self::Drained => "drained",
        }
    }
}

impl Marks {
    /// The marks of the program that runs at this moment.
    pub(super) fn of(program: &Program, save_dir: Option<&Path>) -> Self {
        let pid = program.pid().filter(|_| program.is_external());
        let Some(Process { pid, stat }) = pid.and_then(Process::read) else {
            return Self::default();
        };
        let start_ticks = stat.start_ticks;
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let name = format!("container-init-{}-{pid}-{start_ticks}", boot.trim());

        // A sidecar of another user cannot enter the program's root. The containers of a pod share `/dev/shm`.
        let program_root = PathBuf::from(format!("/proc/{pid}/root"));
        let mut dirs = vec![program_root.join("dev/shm")];
        dirs.extend(save_dir.map(Path::to_owned));
        dirs.push("/dev/shm".into());
        let paths = dirs.iter().map(|dir| dir.join(&name)).collect();
        Self { paths }
    }

    pub(super) fn has(&self, mark: Mark) -> bool {
        self.paths(mark).any(|path| path.exists())
    }

    pub(super) fn set(&self, mark: Mark) {
        if self.paths.is_empty() || self.has(mark) {
            return;
        }
        if !self.paths(mark).any(|path| File::create_new(path).is_ok()) {
            tracing::warn!(
                mark = mark.extension(),
                "failed to create a marker file in /dev/shm or --save-dir; a restarted sidecar will not know whether \
                 the program was restored or drained"
            );
        }
    }

    pub(super) fn remove(&self, mark: Mark) {
        for path in self.paths(mark) {
            // The mark is in at most one of the places.
            let _ = fs::remove_file(path);
        }
    }

    /// Removes the marks of a program that has exited.
    pub(super) fn remove_all(&self) {
        for mark in [Mark::AwaitsState, Mark::HasState, Mark::Drained] {
            self.remove(mark);
        }
    }

    fn paths(&self, mark: Mark) -> impl Iterator<Item = PathBuf> {
        self.paths
            .iter()
            .map(move |path| path.with_extension(mark.extension()))
    }
}

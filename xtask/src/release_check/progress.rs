//! Decides which steps have passed for the commit and the binaries of a checkout.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::plan::{Role, Step};
use super::record::{Digests, Pass, Record};
use crate::candidate::{self, Digest};
use crate::commit::Commit;
use crate::dist::Output;
use crate::target::{self, Target};

pub(super) struct Progress {
    root: PathBuf,
    images: Vec<String>,
    pub(super) commit: Commit,
    pub(super) record: Record,
    /// The binaries that the checkout had at the last [`Progress::refresh`].
    built: Digests,
}

impl Progress {
    /// Fails unless the checkout at `root` is clean.
    pub(super) fn open(root: &Path, images: Vec<String>, record: &Path) -> Result<Self> {
        let mut progress = Self {
            root: root.to_owned(),
            images,
            commit: Commit::of_clean_checkout(root)?,
            record: Record::read(record)?,
            built: Digests::new(),
        };
        progress.refresh()?;
        Ok(progress)
    }

    /// Reads the digests of the binaries again. Fails if the sources have changed.
    pub(super) fn refresh(&mut self) -> Result<()> {
        let commit = Commit::of_clean_checkout(&self.root)?;
        ensure!(
            commit == self.commit,
            "the checkout has moved to {commit} during the check; run the check in a clone of its own"
        );
        self.built.clear();
        for target in target::ALL {
            let output = Output::of_candidate(&self.root, target);
            if let Some(digest) = candidate::digest(&output, &self.images, &commit) {
                self.built.insert(target.arch.to_owned(), digest);
            }
        }
        Ok(())
    }

    pub(super) fn is_built(&self, target: Target) -> bool {
        self.built.contains_key(target.arch)
    }

    /// The digest with which steps must have passed: that of this checkout's binaries, or else the last recorded one.
    pub(super) fn digest(&self, target: Target) -> Option<&Digest> {
        let mut passes = self.record.passes_of(&self.commit);
        self.built
            .get(target.arch)
            .or_else(|| passes.find_map(|pass| pass.digests.get(target.arch)))
    }

    /// The entry of the record that shows that a step need not run.
    pub(super) fn pass_of(&self, step: &Step) -> Option<&Pass> {
        let digests = self.digests_for(step)?;
        self.record
            .passes_of(&self.commit)
            .find(|pass| pass.step == step.name && pass.digests == digests)
    }

    /// Records a step whose command has succeeded, unless the sources or the tested binaries have changed meanwhile.
    pub(super) fn add_pass(&mut self, step: &Step, took: Duration) -> Result<()> {
        let at_start = self.digests_for(step);
        self.refresh()?;
        self.require_built(step.targets())?;
        let digests = self.digests_for(step);
        ensure!(
            matches!(step.role, Role::Builds(_)) || digests == at_start,
            "the binaries were replaced during this step; run it again"
        );
        self.record.add(Pass {
            commit: self.commit.clone(),
            step: step.name.clone(),
            took,
            digests: digests.expect("the binaries are built"),
        })
    }

    pub(super) fn require_built(&self, targets: &[Target]) -> Result<()> {
        for target in targets {
            ensure!(
                self.is_built(*target),
                "dist/candidate/{0} lacks the intact binaries of this commit; `cargo xtask candidate {0}` builds them",
                target.arch
            );
        }
        Ok(())
    }

    /// Fails unless the checkout has the binaries of all architectures, and every step has passed with them.
    pub(super) fn require_publishable(&self, plan: &[Step]) -> Result<()> {
        let open = self.open_steps(plan);
        ensure!(
            open.is_empty(),
            "according to {}, these steps have not passed with this commit and these binaries: {}; run \
             `cargo xtask release-check`",
            self.record.path.display(),
            open.join(", ")
        );
        self.require_built(&target::ALL)
    }

    /// The names of the steps that have not passed.
    pub(super) fn open_steps<'p>(&self, plan: &'p [Step]) -> Vec<&'p str> {
        plan.iter()
            .filter(|step| self.pass_of(step).is_none())
            .map(|step| step.name.as_str())
            .collect()
    }

    fn digests_for(&self, step: &Step) -> Option<Digests> {
        step.targets()
            .iter()
            .map(|target| Some((target.arch.to_owned(), self.digest(*target)?.clone())))
            .collect()
    }
}

//! Gives the worker of `make` its inputs from where they are, so that the queue stores no copies of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, bail, ensure};
use queue::name::hash;
use queue::{Item, Request};

use crate::cli::inputs::{IN_PLACE, Inputs, Origin};
use crate::inputs::deps::{Deps, Doubt};
use crate::inputs::walk::FileStatus;
use crate::print::explain;
use crate::protocol::reply::ReplyReceiver;
use crate::protocol::source::Source;
use crate::rerun::protected::Protected;
use crate::server::local::Local;

pub(super) struct InPlace {
    local: Local,
    inputs: Arc<Inputs>,
    deps: Arc<Deps>,
    /// Filled when an output first meets an existing file.
    protected: OnceLock<Protected>,
    /// The hash of each input's key with the input's position, sorted.
    positions: Vec<(u64, usize)>,
}

impl InPlace {
    pub(super) fn new(local: Local, inputs: Arc<Inputs>, deps: Arc<Deps>) -> Self {
        let mut positions: Vec<_> = inputs
            .files
            .iter()
            .map(|input| hash(&input.key_in_place()))
            .zip(0..)
            .collect();
        positions.sort_unstable();
        Self {
            local,
            inputs,
            deps,
            protected: OnceLock::new(),
            positions,
        }
    }
}

impl Source for InPlace {
    fn send(&self, request: Request) -> ReplyReceiver {
        self.local.send(request)
    }

    fn fetch(&self, key: &str, to: &Path) -> Result<()> {
        if !key.starts_with(IN_PLACE) {
            return self.local.fetch(key, to);
        }
        let position = self
            .positions
            .binary_search_by_key(&hash(key), |(key, _)| *key)
            .ok()
            .map(|at| self.positions[at].1);
        match position.map(|position| &self.inputs.files[position].origin) {
            Some(Origin::Row(row)) => Ok(fs::write(to, &row.text)?),
            Some(Origin::File(path, Some(content))) => {
                let shown = path.display();
                fs::copy(path, to).with_context(|| format!("copying the input {shown} failed"))?;
                // Otherwise the result would be stored under the digest of other content.
                let status = FileStatus::from(&fs::metadata(path)?);
                ensure!(
                    status.stamp == content.stamp,
                    "{shown} has changed during this call; repeat the command"
                );
                Ok(())
            }
            _ => bail!(
                "the item needs a file that is not an input of this call; repeat the command with --again"
            ),
        }
    }

    fn check_deps(&self, item: &Item) -> Result<()> {
        let (path, event) = match self.deps.check(&item.stage)? {
            None => return Ok(()),
            Some(Doubt::Added(path)) => (path, "has appeared"),
            Some(Doubt::Rewritten(path)) => (path, "was rewritten"),
        };
        explain(&format!(
            "{} {event} in the `deps` of stage {} during this call, so the next call reruns that stage",
            path.display(),
            item.stage
        ));
        Ok(())
    }

    fn is_input(&self, path: &Path) -> bool {
        self.protected
            .get_or_init(|| protect(&self.inputs, &self.deps))
            .contains(path)
    }

    fn store(&self, from: &Path, key: &str) -> Result<()> {
        self.local.store(from, key)
    }
}

/// All files that a call reads.
pub(super) fn protect(inputs: &Inputs, deps: &Deps) -> Protected {
    Protected::new(inputs.paths().map(PathBuf::from).chain(deps.paths()))
}

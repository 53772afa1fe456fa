//! Keeps one input of `run --each` from overwriting the output of another.
//!
//! Outputs are known when a command has ended. The first input that makes a file owns it.

use std::collections::{BTreeMap, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use parking_lot::Mutex;
use queue::name::{decoded, decoded_path, hash};
use queue::{Item, Outcome, Report, Request, State};

use crate::clock;
use crate::each::Each;
use crate::protocol::reply::ReplyReceiver;
use crate::protocol::source::{Output, OutputTaken, Source};
use crate::rerun::requests::{for_each, small_pages};
use crate::server::broker::Broker;
use crate::server::local::Local;
use crate::worker::attempt::same_content;

/// The queue of this process, for a worker whose outputs go to one directory.
pub(crate) struct EachSource {
    local: Local,
    each: Arc<Each>,
    owners: Mutex<Owners>,
    /// Hashes of the names of the outputs that earlier calls have written for the current inputs.
    earlier_outputs: HashSet<u64>,
    is_exclusive: bool,
    runtime: tokio::runtime::Handle,
}

#[derive(Default)]
struct Owners {
    /// By the names of outputs.
    by_output: BTreeMap<String, Owner>,
    /// The outputs of earlier calls were added.
    has_earlier: bool,
}

/// Identifies a file: its inode, and when its content was written. File systems use the inode of a
/// deleted file again.
type FileId = (u64, i64, i64);

#[derive(Clone)]
struct Owner {
    input: String,
    /// Where the output is until it is published. Another attempt may use the path afterwards.
    made: Option<(PathBuf, FileId)>,
}

// === impl EachSource ===

impl EachSource {
    pub(crate) fn new(
        local: Local,
        each: Arc<Each>,
        earlier_outputs: HashSet<u64>,
        is_exclusive: bool,
        runtime: tokio::runtime::Handle,
    ) -> Self {
        Self {
            local,
            each,
            owners: Mutex::default(),
            earlier_outputs,
            is_exclusive,
            runtime,
        }
    }

    /// An exclusive worker computes no digests, so `--prune` recognises an edited output by its change time.
    fn add_change_times(&self, report: &mut Report) {
        let Outcome::Done(files) = &report.outcome else {
            return;
        };
        for file in files {
            let path = self.each.output.join(decoded_path(&file.name));
            if let Ok(metadata) = path.symlink_metadata() {
                let changed_at = clock::changed_at(&metadata);
                report.change_times.insert(file.name.clone(), changed_at);
            }
        }
    }
}

impl Source for EachSource {
    fn send(&self, mut request: Request) -> ReplyReceiver {
        if let Request::Report(reports) = &mut request
            && self.is_exclusive
        {
            for report in reports {
                self.add_change_times(report);
            }
        }
        self.local.send(request)
    }

    fn fetch(&self, key: &str, to: &Path) -> Result<()> {
        self.local.fetch(key, to)
    }

    fn store(&self, from: &Path, key: &str) -> Result<()> {
        self.local.store(from, key)
    }

    fn note_start(&self, item: &Item) {
        self.each.note_start(item);
    }

    fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    fn reserve(&self, item: &Item, outputs: &[Output]) -> Result<()> {
        let input = item.input_name();
        let mut owners = self.owners.lock();

        let is_new = |output: &Output| !owners.by_output.contains_key(&output.name);
        let may_be_earlier = |output: &Output| {
            is_new(output) && output.exists && self.earlier_outputs.contains(&hash(&output.name))
        };
        if !owners.has_earlier && outputs.iter().any(may_be_earlier) {
            self.runtime
                .block_on(owners.add_earlier(&self.local.broker, &self.each))?;
        }

        // Several inputs may write the same file beside their own outputs, such as a style sheet.
        let mut shared = None;
        for output in outputs {
            let Some(owner) = owners.by_output.get(&output.name) else {
                continue;
            };
            if owner.input == input {
                continue;
            }
            let taken = OutputTaken {
                output: output.to.display().to_string(),
                input: shown(input),
                owner: shown(&owner.input),
            };
            if !owner.made_the_same(output) {
                return Err(taken.into());
            }
            shared = Some((taken, shared.map_or(1, |(_, count)| count + 1)));
        }
        if let Some((taken, count)) = shared
            && count == outputs.len()
        {
            return Err(taken.into());
        }

        for output in outputs {
            let owner = owners.by_output.get(&output.name);
            if owner.is_none_or(|owner| owner.input == input) {
                let owner = Owner {
                    input: input.to_owned(),
                    made: file_id(&output.from).map(|id| (output.from.clone(), id)),
                };
                owners.by_output.insert(output.name.clone(), owner);
            }
        }
        Ok(())
    }
}

// === impl Owners ===

impl Owners {
    /// Adds the outputs of earlier calls, if their inputs are still there and have not changed.
    async fn add_earlier(&mut self, broker: &Broker, each: &Each) -> Result<()> {
        let add = |item: Item| {
            for output in item.outputs.iter().filter(|_| each.is_current(&item)) {
                let owner = Owner {
                    input: item.input_name().to_owned(),
                    made: None,
                };
                self.by_output.entry(output.name.clone()).or_insert(owner);
            }
            Ok(())
        };
        for_each(broker, small_pages(State::Done), add).await?;
        self.has_earlier = true;
        Ok(())
    }
}

// === impl Owner ===

impl Owner {
    /// Whether the owner's file has the same content.
    fn made_the_same(&self, output: &Output) -> bool {
        if let Some((path, known)) = &self.made {
            let is_there = || file_id(path) == Some(*known);
            if is_there()
                && let Ok(is_same) = same_content(&output.from, path)
                && is_there()
            {
                return is_same;
            }
        }
        // The output of the owner has its final place.
        same_content(&output.from, &output.to).unwrap_or(false)
    }
}

fn file_id(path: &Path) -> Option<FileId> {
    let metadata = path.metadata().ok()?;
    Some((metadata.ino(), metadata.mtime(), metadata.mtime_nsec()))
}

fn shown(name: &str) -> String {
    String::from_utf8_lossy(&decoded(name)).into_owned()
}

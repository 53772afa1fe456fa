//! Lets a call leave out the inputs that have not changed since a successful one.
//!
//! Such an input is *settled* if the queue has had no other user, the pipeline and its `deps` are the same, and the
//! input's outputs still exist. A call can then affect its results in two ways only: through a `reduce`, or by
//! overwriting one of these outputs.

use std::collections::HashSet;

use crate::item::Item;
use crate::machine::PublishedFile;
use crate::name::hash;
use crate::pipeline::{Pipeline, Stage};

/// The hashes of the names of all files that the settled inputs have published.
#[derive(Debug)]
pub struct SettledOutputs(HashSet<u64>);

impl SettledOutputs {
    /// Returns `None` if this pipeline needs all inputs in each call.
    #[must_use]
    pub fn new(pipeline: &Pipeline) -> Option<Self> {
        let has_reduce = pipeline.stages.iter().any(Stage::is_reduce);
        (!has_reduce).then(|| Self(HashSet::new()))
    }

    /// Adds a finished item of a settled input.
    pub fn add(&mut self, item: &Item) {
        self.0.extend(item.published_names().map(|name| hash(name)));
    }

    /// Whether the call must conclude with all inputs, after it has published these files.
    #[must_use]
    pub fn may_be_overwritten_by(&self, published: &[PublishedFile]) -> bool {
        published
            .iter()
            .any(|file| self.0.contains(&hash(&file.name)))
    }
}

//! Decides who has changed an input while its command ran, and what later calls do about it.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::name::decoded_path;
use queue::{File, Item, ItemId};

use super::own_edits::{Author, Edit};
use super::{Each, Planned};
use crate::inputs::fingerprint::{Digest, Fingerprint};
use crate::inputs::walk::FileStatus;
use crate::print::{NAMED_MAX, count};

const REMEDY: &str = "if you have saved such a file, `touch` it; if the command edits its inputs, add --accept-edits";

/// The inputs of this call's commands.
#[derive(Default)]
pub(super) struct Watched {
    /// The status of each input when its command began.
    at_start: HashMap<ItemId, FileStatus>,
    /// The inputs that another program was writing when they were submitted.
    growing: HashSet<ItemId>,
}

impl Each {
    /// Notes a file that is submitted although another program is writing it. The next call processes it again.
    pub(crate) fn note_growing(&self, planned: &Planned) {
        self.watched.lock().growing.insert(planned.id.clone());
    }

    pub(super) fn note_start(&self, item: &Item) {
        if let Some((_, status)) = self.input_of(item) {
            self.watched.lock().at_start.insert(item.id.clone(), status);
        }
    }

    /// Keeps the next call from taking a change during a successful command for a new version of its input.
    pub(super) fn note_end(&self, item: &Item, outputs: &[File]) {
        let before = self.watched.lock().at_start.remove(&item.id);
        let Some((before, (path, after))) = before.zip(self.input_of(item)) else {
            return;
        };
        let recorded = self
            .edit(item, &path, before, after, outputs)
            .and_then(|edit| {
                let Some(edit) = edit else { return Ok(()) };
                if edit.author == Author::Unknown {
                    self.display.message(&format!(
                    "{} changed while its command ran, so later calls skip it and fail; {REMEDY}",
                    path.display()
                ));
                }
                let plain_id = self.plain_id(item.input_name(), &after.version());
                self.own_edits.record(&[(plain_id, edit)])
            });
        if let Err(error) = recorded {
            self.display.message(&format!(
                "{error:#}; the next call may process {} again",
                path.display()
            ));
        }
    }

    /// Rows have no file, and a command may remove its input.
    fn input_of(&self, item: &Item) -> Option<(PathBuf, FileStatus)> {
        if self.rows.is_some() {
            return None;
        }
        let path = self.input.join(decoded_path(item.input_name()));
        let status = FileStatus::from(&fs::metadata(&path).ok()?);
        Some((path, status))
    }

    /// The record for an input whose command has succeeded, if it needs one.
    fn edit(
        &self,
        item: &Item,
        path: &Path,
        before: FileStatus,
        after: FileStatus,
        outputs: &[File],
    ) -> Result<Option<Edit>> {
        // Without a new record, the input of such an item would count as an original that was put back.
        let was_edited_earlier = self.own_edits.has_item(&item.id);
        if before == after && !was_edited_earlier {
            return Ok(None);
        }

        let original = Fingerprint::parse(&item.fingerprint).filter(|it| it.stamp == before.stamp);
        let has_same_size_and_time = before.version() == after.version();
        let was_growing = self.watched.lock().growing.contains(&item.id)
            || (original.is_none() && before.size < after.size);
        if was_growing && !has_same_size_and_time {
            return Ok(None);
        }

        let digest =
            Digest::read(path).with_context(|| format!("reading {} failed", path.display()))?;
        let has_same_content = original.is_some_and(|it| it.digest == digest);
        if has_same_content && has_same_size_and_time && !was_edited_earlier {
            return Ok(None);
        }
        let is_own =
            outputs.is_empty() || has_same_size_and_time || has_same_content || self.accepts_edits;
        Ok(Some(Edit {
            result: Fingerprint {
                stamp: after.stamp,
                digest,
            },
            item: item.id.clone(),
            author: if is_own {
                Author::Command
            } else {
                Author::Unknown
            },
        }))
    }

    /// Names the files that a user may have saved during their commands, or accepts these edits. Returns whether such
    /// files are skipped.
    pub(crate) fn settle_edits(&self, planned: &[Planned]) -> Result<bool> {
        let doubtful: Vec<_> = planned.iter().filter(|it| it.is_doubtful()).collect();
        if doubtful.is_empty() || self.again {
            return Ok(false);
        }
        if self.accepts_edits {
            let edits = doubtful.iter().filter_map(|it| it.edit.as_deref().cloned());
            let author = Author::Command;
            let accepted: Vec<_> = edits
                .map(|(id, edit)| (id, Edit { author, ..edit }))
                .collect();
            self.own_edits.record(&accepted)?;
            return Ok(false);
        }

        for file in doubtful.iter().take(NAMED_MAX) {
            let path = self.path(file);
            self.display.message(&format!(
                "changed while its command ran: {}",
                path.display()
            ));
        }
        let files = count(doubtful.len() as u64, "file");
        self.display.message(&format!(
            "skipped, although the output may be outdated: {files}; {REMEDY}"
        ));
        Ok(true)
    }

    /// Whether a file that has changed during its command was put back as it was before.
    pub(crate) fn is_original_again(&self, planned: &Planned) -> bool {
        planned.edit.is_none() && self.own_edits.has_item(&planned.id)
    }
}

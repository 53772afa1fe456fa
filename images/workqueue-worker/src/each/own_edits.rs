//! Records the inputs that have changed while their command ran.
//!
//! An input that its command has edited looks like a new version, so every call would edit it again.

use std::collections::{HashMap, HashSet};
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::ItemId;

use crate::inputs::fingerprint::Fingerprint;
use crate::side_files;

/// Ends the line of an edit whose author is [`Author::Unknown`].
const UNKNOWN_AUTHOR: &str = "\tunknown";

/// The edits that earlier calls have recorded.
#[derive(Default)]
pub(crate) struct OwnEdits {
    /// Each line of this file has a fingerprint, a plain id and the id of the item, separated by tabs.
    path: PathBuf,
    /// By the plain id of the edited file, which covers only name, size, time and command.
    edits: HashMap<ItemId, Edit>,
    items: HashSet<ItemId>,
}

#[derive(Clone)]
pub(super) struct Edit {
    /// The file as it was when the command had ended.
    pub(super) result: Fingerprint,
    pub(super) item: ItemId,
    pub(super) author: Author,
}

/// The author of a change of an input.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Author {
    Command,
    /// A user may have saved the file, and the output would then be outdated.
    Unknown,
}

impl OwnEdits {
    pub(crate) fn load(state: &Path) -> Result<Self> {
        let path = state.join(side_files::EDITED_INPUTS);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => bytes.with_context(|| format!("reading {} failed", path.display()))?,
        };
        let mut loaded = Self {
            path,
            ..Self::default()
        };
        for (plain_id, edit) in String::from_utf8_lossy(&bytes).lines().filter_map(parse) {
            loaded.items.insert(edit.item.clone());
            loaded.edits.insert(plain_id, edit);
        }
        Ok(loaded)
    }

    pub(super) fn get(&self, plain_id: &ItemId) -> Option<&Edit> {
        self.edits.get(plain_id)
    }

    /// Whether the input of this item has changed during its command.
    pub(super) fn has_item(&self, id: &ItemId) -> bool {
        self.items.contains(id)
    }

    /// Stores edits for later calls, each with the plain id of its result.
    pub(super) fn record(&self, edits: &[(ItemId, Edit)]) -> Result<()> {
        let lines: String = edits.iter().map(line).collect();
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.path);
        file.and_then(|mut file| {
            file.write_all(lines.as_bytes())
                .and_then(|()| file.sync_data())
                .and_then(|()| durable_files::sync_name(&self.path))
        })
        .with_context(|| format!("writing {} failed", self.path.display()))
    }
}

fn line((plain_id, edit): &(ItemId, Edit)) -> String {
    let author = match edit.author {
        Author::Command => "",
        Author::Unknown => UNKNOWN_AUTHOR,
    };
    format!("{}\t{plain_id}\t{}{author}\n", edit.result, edit.item)
}

fn parse(line: &str) -> Option<(ItemId, Edit)> {
    let (line, author) = match line.strip_suffix(UNKNOWN_AUTHOR) {
        Some(line) => (line, Author::Unknown),
        None => (line, Author::Command),
    };
    let (fingerprint, ids) = line.split_once('\t')?;
    let (plain_id, item) = ids.split_once('\t')?;
    let edit = Edit {
        result: Fingerprint::parse(fingerprint)?,
        item: item.into(),
        author,
    };
    Some((plain_id.into(), edit))
}

//! Records the inputs that their own command has edited without changing their size and time.
//!
//! Such a file looks like one that the user has replaced, so every call would edit it again.

use std::collections::HashMap;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::id::split_input_id;
use queue::{Item, ItemId};

use crate::inputs::fingerprint::{Digest, Fingerprint};
use crate::inputs::walk::Stamp;
use crate::side_files;

/// The last edit of each input, by its plain id, which covers only name, size, time and command.
#[derive(Default)]
pub(crate) struct OwnEdits {
    /// Each line of this file has a fingerprint, a plain id and the id of the item, separated by tabs.
    path: PathBuf,
    edits: HashMap<ItemId, Edit>,
}

pub(super) struct Edit {
    /// The file as the command has left it.
    pub(super) result: Fingerprint,
    pub(super) item: ItemId,
}

impl OwnEdits {
    pub(crate) fn load(state: &Path) -> Result<Self> {
        let path = state.join(side_files::EDITED_INPUTS);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            bytes => bytes.with_context(|| format!("reading {} failed", path.display()))?,
        };
        let edits = String::from_utf8_lossy(&bytes)
            .lines()
            .filter_map(parse)
            .collect();
        Ok(Self { path, edits })
    }

    pub(super) fn get(&self, plain_id: &ItemId) -> Option<&Edit> {
        self.edits.get(plain_id)
    }

    /// Compares an input with its state before the command of `item`. It has this `plain_id` and `stamp` now.
    pub(super) fn record(
        &self,
        item: &Item,
        input: &Path,
        plain_id: &ItemId,
        stamp: Stamp,
    ) -> Result<()> {
        let Some(before) = Fingerprint::parse(&item.fingerprint).filter(|it| it.stamp != stamp)
        else {
            return Ok(());
        };
        let (name, version) = split_input_id(plain_id).unwrap_or_default();
        let has_same_size_and_time = item.id == *plain_id
            || item.id == before.digest.id(name, version)
            || self.get(plain_id).is_some_and(|edit| edit.item == item.id);
        if !has_same_size_and_time {
            return Ok(());
        }

        let digest =
            Digest::read(input).with_context(|| format!("reading {} failed", input.display()))?;
        if digest == before.digest {
            return Ok(());
        }
        let line = format!(
            "{}\t{plain_id}\t{}\n",
            Fingerprint { stamp, digest },
            item.id
        );
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.path);
        file.and_then(|mut file| {
            file.write_all(line.as_bytes())
                .and_then(|()| file.sync_data())
                .and_then(|()| durable_files::sync_name(&self.path))
        })
        .with_context(|| format!("writing {} failed", self.path.display()))
    }
}

fn parse(line: &str) -> Option<(ItemId, Edit)> {
    let (fingerprint, ids) = line.split_once('\t')?;
    let (plain_id, item) = ids.split_once('\t')?;
    Some((
        plain_id.into(),
        Edit {
            result: Fingerprint::parse(fingerprint)?,
            item: item.into(),
        },
    ))
}

//! The stored form of the files that a row names: `[?]KEY=CELL,…`, where `KEY` is the hash of a path's key.

use std::collections::BTreeMap;
use std::fmt;

use queue::name::hash;

use crate::inputs::fingerprint::Fingerprint;
use crate::inputs::walk::Stamp;

/// The state of each path that a command builds from cells.
#[derive(Default, PartialEq)]
pub(super) struct Record {
    /// Whether the commands of the row may have changed the files since.
    pub(super) is_open: bool,
    cells: BTreeMap<u32, Cell>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cell {
    NoFile,
    /// A command has created the file, so the row does not depend on it.
    Written,
    File {
        /// Hash of the size and the modification time.
        version: u64,
        content: Fingerprint,
    },
}

impl Record {
    /// Leaves out what it cannot read, such as the fingerprint of another client.
    pub(super) fn parse(text: &str) -> Self {
        let cells = text.trim_start_matches('?').split(',').filter_map(|entry| {
            let (key, cell) = entry.split_once('=')?;
            Some((u32::from_str_radix(key, 16).ok()?, Cell::parse(cell)?))
        });
        Self {
            is_open: text.starts_with('?'),
            cells: cells.collect(),
        }
    }

    /// `None` if no command has used the path before.
    pub(super) fn get(&self, key: &str) -> Option<Cell> {
        self.cells.get(&(hash(key) as u32)).copied()
    }

    pub(super) fn set(&mut self, key: &str, cell: Cell) {
        self.cells.insert(hash(key) as u32, cell);
    }

    /// A row that has never had a file stays open, which saves a request for each one.
    pub(super) fn may_stay_open(&self, earlier: &Self) -> bool {
        earlier.is_open
            && !self
                .cells
                .values()
                .chain(earlier.cells.values())
                .any(|cell| cell.is_file())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = if self.is_open { "?" } else { "" };
        for (key, cell) in &self.cells {
            write!(formatter, "{separator}{key:x}=")?;
            match cell {
                Cell::NoFile => write!(formatter, "-")?,
                Cell::Written => write!(formatter, "w")?,
                Cell::File { version, content } => write!(formatter, "{version:x}:{content}")?,
            }
            separator = ",";
        }
        Ok(())
    }
}

impl Cell {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "-" => Some(Self::NoFile),
            "w" => Some(Self::Written),
            _ => {
                let (version, content) = text.split_once(':')?;
                Some(Self::File {
                    version: u64::from_str_radix(version, 16).ok()?,
                    content: Fingerprint::parse(content)?,
                })
            }
        }
    }

    pub(super) fn is_file(self) -> bool {
        matches!(self, Self::File { .. })
    }

    pub(super) fn has_stamp(self, stamp: Stamp) -> bool {
        matches!(self, Self::File { content, .. } if content.stamp == stamp)
    }

    pub(super) fn is_same_version(self, other: Self, compares_times: bool) -> bool {
        let identity = |cell| match cell {
            Self::File { version, content } => {
                Some((content.digest, compares_times.then_some(version)))
            }
            Self::NoFile | Self::Written => None,
        };
        identity(self) == identity(other)
    }
}

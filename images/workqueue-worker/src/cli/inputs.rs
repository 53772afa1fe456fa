//! The files that `submit` sends: those that are named, and those in named directories.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use object_store::ObjectMeta;
use queue::Meta;
use queue::name::{encoded_path, hash};

use crate::inputs::rows::Row;
use crate::inputs::walk::{FileFilter, SkipReason, Skipped, walk};
use crate::storage::bucket::Bucket;

/// A file to submit.
#[derive(Clone)]
pub(super) struct Input {
    pub(super) origin: Origin,
    /// Encoded name below the directory that was named.
    pub(super) name: String,
    pub(super) size: u64,
    /// Distinguishes the file from other files, and from other versions of itself.
    pub(super) id: String,
    /// The absolute path or the URL of the file, object or table. Empty for a pipe.
    pub(super) source: String,
    pub(super) meta: Meta,
}

/// Where the content of an input is.
#[derive(Clone)]
pub(super) enum Origin {
    File(PathBuf),
    Object(Arc<Bucket>, Box<ObjectMeta>),
    Row(Row),
}

/// The files of a call.
#[derive(Default)]
pub(super) struct Inputs {
    pub(super) files: Vec<Input>,
    /// Entries of directories that were left out.
    pub(super) skipped: Vec<Skipped>,
}

/// Finds all files of the paths. An entry in a directory that cannot be read does not stop the others.
///
/// # Errors
/// One of the paths themselves cannot be read.
pub(super) fn read_inputs<'a>(
    paths: impl Iterator<Item = &'a PathBuf>,
    filter: &FileFilter,
) -> Result<Inputs> {
    let mut inputs = Inputs::default();
    for path in paths {
        let cannot_read = || {
            format!(
                "nothing was submitted, because {} cannot be read",
                path.display()
            )
        };
        let metadata = fs::metadata(path).with_context(cannot_read)?;
        if metadata.is_dir() {
            let found = walk(path, filter, &[]).with_context(cannot_read)?;
            inputs.skipped.extend(found.skipped);
            for file in found.files {
                match Input::read(&file.path, &file.name, &file.metadata) {
                    Ok(input) => inputs.files.push(input),
                    Err(error) => inputs.skipped.push(Skipped {
                        path: file.path,
                        reason: SkipReason::Unreadable(error),
                    }),
                }
            }
        } else {
            let name = path.file_name().map_or(path.as_path(), Path::new);
            let input = Input::read(path, name, &metadata).with_context(cannot_read)?;
            inputs.files.push(input);
        }
    }
    Ok(inputs)
}

// === impl Input ===

impl Input {
    pub(super) fn read(path: &Path, name: &Path, metadata: &Metadata) -> io::Result<Self> {
        if metadata.is_file() {
            // Find out now whether the file can be read, before others are sent.
            File::open(path)?;
        }
        let name = encoded_path(name);
        let size = metadata.len();
        let source = fs::canonicalize(path)?.display().to_string();
        let version = format!(
            "{source} {} {} {size}",
            metadata.mtime(),
            metadata.mtime_nsec()
        );
        Ok(Self {
            origin: Origin::File(path.to_owned()),
            meta: Meta::new(),
            id: format!("{name}@{:016x}", hash(&version)),
            name,
            size,
            source,
        })
    }
}

// === impl Inputs ===

impl Inputs {
    /// Whether files are missing because they could not be read.
    pub(super) fn is_incomplete(&self) -> bool {
        self.skipped.iter().any(Skipped::is_error)
    }
}

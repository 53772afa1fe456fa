//! The files that `submit` sends: those that are named, and those in named directories.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use object_store::ObjectMeta;
use queue::id::input_id;
use queue::name::{encoded_path, hash};
use queue::{ItemId, Meta};

use crate::inputs::fingerprint::FileContent;
use crate::inputs::rows::Row;
use crate::inputs::walk::{FileFilter, FileStatus, FoundFile, SkipReason, Skipped, walk_apart};
use crate::rerun::protected::ResolvedDirs;
use crate::storage::bucket::Bucket;

/// Prefix of the blob keys that stand for the inputs of `make`.
pub(super) const IN_PLACE: &str = "input/";

/// A file to submit.
#[derive(Clone)]
pub(super) struct Input {
    pub(super) origin: Origin,
    /// Encoded name below the directory that was named.
    pub(super) name: String,
    pub(super) size: u64,
    /// Distinguishes the file from other files, and from other versions of itself.
    pub(super) id: ItemId,
    /// Hash of the absolute path or the URL of the file, object or table.
    pub(super) source: u64,
    /// Hash that exactly the versions of this input share. It covers the path, the name and `--meta`.
    pub(super) identity: u64,
    pub(super) meta: Meta,
}

/// Where the content of an input is.
#[derive(Clone)]
pub(super) enum Origin {
    /// A pipe has no content that could be compared.
    File(Box<Path>, Option<FileContent>),
    Object(Arc<Bucket>, Box<ObjectMeta>),
    Row(Box<Row>),
}

/// The files of a call.
#[derive(Default)]
pub(super) struct Inputs {
    pub(super) files: Vec<Input>,
    /// Entries of directories that were left out.
    pub(super) skipped: Vec<Skipped>,
    /// Files in `publish` directories, until they are compared with the records.
    pub(super) possible_outputs: Vec<FoundFile>,
    /// The files from which the rows came.
    pub(super) tables: Vec<PathBuf>,
}

/// Finds all files of the paths. An entry in a directory that cannot be read does not stop the others.
///
/// # Errors
/// One of the paths themselves cannot be read.
pub(super) fn read_inputs<'a>(
    paths: impl Iterator<Item = &'a PathBuf>,
    filter: &FileFilter,
    excluded: &[PathBuf],
    outputs: &[PathBuf],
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
            let found = walk_apart(path, filter, excluded, outputs).with_context(cannot_read)?;
            inputs.skipped.extend(found.skipped);
            inputs.possible_outputs.extend(found.possible_outputs);
            inputs.add(found.files);
        } else {
            let name = path.file_name().map_or(path.as_path(), Path::new);
            let status = FileStatus::from(&metadata);
            let source = fs::canonicalize(path).with_context(cannot_read)?;
            let input = if metadata.is_file() {
                Input::read(path, &source, name, status).with_context(cannot_read)?
            } else {
                Input::new(path, &source, name, status, None)
            };
            inputs.files.push(input);
        }
    }
    Ok(inputs)
}

// === impl Input ===

impl Input {
    /// Describes a regular file. `source` is its path without links.
    fn read(path: &Path, source: &Path, name: &Path, status: FileStatus) -> io::Result<Self> {
        // Find out now whether the file can be read, before others are sent.
        File::open(path)?;
        let content = FileContent::unread(status.stamp);
        Ok(Self::new(path, source, name, status, Some(content)))
    }

    fn new(
        path: &Path,
        source: &Path,
        name: &Path,
        status: FileStatus,
        content: Option<FileContent>,
    ) -> Self {
        let name = encoded_path(name);
        let source = source.display().to_string();
        let version = format!("{source} {}", status.version());
        Self {
            origin: Origin::File(path.into(), content),
            meta: Meta::new(),
            id: input_id(&name, &version),
            name,
            size: status.size,
            source: hash(&source),
            identity: 0,
        }
    }

    /// `None` for objects and rows.
    pub(super) fn path(&self) -> Option<&Path> {
        match &self.origin {
            Origin::File(path, _) => Some(path),
            Origin::Object(..) | Origin::Row(_) => None,
        }
    }

    pub(super) fn row(&self) -> Option<&Row> {
        match &self.origin {
            Origin::Row(row) => Some(row),
            Origin::File(..) | Origin::Object(..) => None,
        }
    }

    pub(super) fn is_from_pipe(&self) -> bool {
        match &self.origin {
            Origin::File(_, content) => content.is_none(),
            Origin::Row(row) => row.table.source.is_empty(),
            Origin::Object(..) => false,
        }
    }

    /// The path, URL or line by which the user finds this input.
    pub(super) fn place(&self) -> String {
        match &self.origin {
            Origin::File(path, _) => path.display().to_string(),
            Origin::Object(bucket, object) => bucket.url_of(&object.location),
            Origin::Row(row) => row.place(),
        }
    }

    /// The blob key under which the worker of `make` requests this input.
    pub(super) fn key_in_place(&self) -> String {
        format!("{IN_PLACE}{:016x}", hash(&self.id))
    }

    /// Lets a later call compare its file with this one. Empty for other inputs.
    pub(super) fn fingerprint(&self) -> String {
        match &self.origin {
            Origin::File(path, Some(content)) => content.fingerprint(path),
            _ => String::new(),
        }
    }
}

// === impl Inputs ===

impl Inputs {
    pub(super) fn add(&mut self, files: Vec<FoundFile>) {
        self.files.reserve(files.len());
        let mut dirs = ResolvedDirs::default();
        for file in files {
            let source = if file.is_link {
                fs::canonicalize(&file.path)
            } else {
                dirs.resolve(&file.path)
            };
            match source.and_then(|it| Input::read(&file.path, &it, &file.name, file.status)) {
                Ok(input) => self.files.push(input),
                Err(error) => self.skipped.push(Skipped {
                    path: file.path,
                    reason: SkipReason::Unreadable(error),
                }),
            }
        }
    }

    /// The local files that the call reads.
    pub(super) fn paths(&self) -> impl Iterator<Item = &Path> {
        let files = self.files.iter().filter_map(Input::path);
        files.chain(self.tables.iter().map(PathBuf::as_path))
    }

    /// Whether files are missing because they could not be read.
    pub(super) fn is_incomplete(&self) -> bool {
        self.skipped.iter().any(Skipped::is_error)
    }
}

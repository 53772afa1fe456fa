//! What a client learns about a rerun: which results do not count, and which published files are left over.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use crate::id::{Digest, ItemId, Series, StageName};

/// An edit of the configuration file that the queue does not use.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct UnusedEdit {
    /// Whether the queue has rejected the file. Otherwise it has not reloaded it.
    pub rejected: bool,
    /// Explanation for the user.
    pub message: String,
}

/// A stage that has no valid result for an input.
#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize)]
pub struct StaleResult {
    /// Name of the stage.
    pub stage: StageName,
    /// Why the result is not valid.
    pub reason: Staleness,
}

/// Why a result is not valid.
#[derive(
    Clone, Copy, Debug, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Staleness {
    /// The command of the stage, its kind or its connections have changed.
    StageChanged,
    /// The stage was added or renamed.
    NewStage,
    /// Another item has overwritten a published file.
    Overwritten,
    /// The item was cancelled.
    Cancelled,
    /// The item was dead-lettered.
    Failed,
    /// The item waits or runs.
    Unfinished,
}

/// A query for the files that stages have published in directories.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PublishedQuery {
    /// Ids of submitted items, at most 1000.
    pub ids: Vec<ItemId>,
    /// Whether to list the paths that these items have published. Otherwise the response has the files that only
    /// earlier versions of their inputs have published.
    #[serde(default)]
    pub current: bool,
    /// Whether to list earlier files also for items that have not finished, and may write them again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pending: bool,
    /// At most 1000 paths. The response has those that any stage has published, each with its last `digest`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<OutputPath>,
    /// Whether the queue remembers the published ones among `files` for `retention.inputs`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remember: bool,
}

/// The path of a file in a `publish` directory.
#[derive(Clone, Debug, Deserialize, Eq, Hash, JsonSchema, PartialEq, Serialize)]
pub struct OutputPath {
    /// Encoded path of the directory, as the pipeline has it.
    pub directory: String,
    /// Encoded path of the file in that directory.
    pub name: String,
}

/// A file that two items have published with different content.
#[derive(Clone, Debug, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Overwrite {
    /// The file.
    pub path: OutputPath,
    /// The item whose output is lost.
    pub item: ItemId,
    /// The item that has published last.
    pub by: ItemId,
}

/// Published files.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Published {
    /// The files. They may have been changed or deleted since.
    pub published: Vec<PublishedFile>,
    /// Files that were written for the same inputs with other or unknown metadata. They may still be needed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unproven: Vec<PublishedFile>,
}

/// A file as it was published.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct PublishedFile {
    /// Encoded path of the directory. Empty for the output directory of `run --each`.
    pub directory: String,
    /// Encoded path of the file in that directory.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256 of the content, in hex. Empty if the worker has not computed it.
    pub digest: Digest,
    /// When the worker reported the file, in milliseconds since 1970.
    #[serde(rename = "at_ms")]
    #[schemars(with = "u64")]
    pub at: WallMs,
    /// For a file without a digest: its change time (`ctime`) after it was published, in milliseconds since 1970.
    #[serde(
        default,
        rename = "changed_at_ms",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(with = "Option<u64>")]
    pub changed_at: Option<WallMs>,
    /// The requested item for whose input the file is left over, or that has expired. Empty after a `reduce`.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub input: ItemId,
    /// The submitted item for which the file was written. Empty after a `reduce`.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub written_for: ItemId,
    /// The `series` of that item's submission, if the queue still has both.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub series: Series,
    /// Whether unfinished items may write the file again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pending: bool,
}

impl Staleness {
    /// The reason as a phrase for users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::StageChanged => "the stage or its connections changed",
            Self::NewStage => "the stage is new",
            Self::Overwritten => "its output was overwritten",
            Self::Cancelled => "it was cancelled",
            Self::Failed => "it failed",
            Self::Unfinished => "it has not finished",
        }
    }
}

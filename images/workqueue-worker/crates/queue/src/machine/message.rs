//! The contents of requests to the queue, and of its replies.

mod choice;
mod overview;
mod rerun;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

pub use self::choice::Choice;
pub use self::overview::{
    Cause, CauseList, NamedSubmission, Scale, StageStatus, Status, SubmissionList, UNBLOCK,
};
pub use self::rerun::{
    OutputPath, Overwrite, Published, PublishedFile, PublishedQuery, StaleResult, Staleness,
    UnusedEdit,
};
use crate::id::{Digest, ItemId, Series, StageName, SubmissionName, Variant, WorkerName};
use crate::item::{Epoch, Failure, File, Item, Meta, SubmissionStatus, Usage};
use crate::name::is_inside;
use crate::notify::{Event, EventNumber, Notify};
use crate::pipeline::{Pipeline, Resources};

/// A query for the number of workers that are needed.
#[derive(Clone, Debug)]
pub struct ScaleQuery {
    /// Name of the stage. Without it, all stages.
    pub stage: Option<StageName>,
    /// How many items each worker processes at the same time.
    pub slots: NonZeroU64,
}

/// Pauses or resumes stages.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Pause {
    /// Name of the stage. Without it, all stages.
    pub stage: Option<StageName>,
    /// Why the stage is paused. `status` shows it.
    pub reason: Option<String>,
}

/// Any response of the queue, as threads and servers pass it on. In JSON, the variants are distinguished by their
/// fields. The caller gets the type of its own request, [`Ask::Reply`](super::ask::Ask::Reply).
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Reply {
    /// The submission was accepted.
    Submitted(Receipt),
    /// A list of items, or the items that a worker got.
    Items(Page),
    /// The items whose leases the worker still held.
    Held(Held),
    /// Number of removed items and blobs.
    Collected(Collected),
    /// Number of changed items.
    Changed(Changed),
    /// Blobs that no item needs.
    Leftovers(Leftovers),
    /// Number of items in each stage and state.
    Status(Status),
    /// The pipeline. A worker that has another version gets it instead of items.
    Pipeline(Pipeline),
    /// Progress of a submission.
    SubmissionStatus(SubmissionStatus),
    /// An item.
    Item(Box<Item>),
    /// Progress of submitted items.
    Known(Known),
    /// Contradictions between records.
    Checked(Checked),
    /// Causes of dead-lettered items.
    Causes(CauseList),
    /// Submissions.
    Submissions(SubmissionList),
    /// Number of workers that are needed.
    Scale(Scale),
    /// Published files.
    Published(Published),
    /// Keys of blobs that items need.
    #[serde(skip)]
    Blobs(BTreeSet<String>),
    /// Events that were not delivered yet.
    #[serde(skip)]
    Events(Events),
    /// The queue has refused the request, for this reason.
    #[serde(skip)]
    Refused(String),
}

/// The response to a worker's request for items.
#[derive(Clone, Debug, PartialEq)]
pub enum Claimed {
    /// The items that the worker got, possibly none.
    Items(Vec<Item>),
    /// The worker has another version of the pipeline, and must use this one before it gets items.
    Pipeline(Pipeline),
}

/// Events that were not delivered yet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Events {
    /// Commands and webhooks that get the events.
    pub notify: Notify,
    /// The first events with their numbers.
    pub events: Vec<(EventNumber, Event)>,
}

/// Result of a submission.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Receipt {
    /// Name of the submission.
    pub run: SubmissionName,
    /// Number of new items.
    pub new: u64,
    /// Number of items that the queue knew already. They are not processed again, unless they
    /// have `again`.
    pub known: u64,
}

/// A list of items.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Page {
    /// The items.
    pub items: Vec<Item>,
    /// If there are more items: the value for `after` in the next request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Tells a worker which of its items it still has.
#[derive(Clone, Debug, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Held {
    /// One value for each item of the request, in the same order. `false`: the lease has expired or the
    /// item was cancelled, so the worker must stop.
    pub held: Vec<bool>,
    /// The items that may overwrite the file which their heartbeat has `found`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub own: Vec<ItemId>,
}

/// Number of items or stages that were changed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Changed {
    /// Number of changed items, or of stages for `pause` and `resume`.
    pub changed: u64,
    /// If there are more items: the value for `after` in the next request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// What `gc` has removed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Collected {
    /// Number of expired items that were removed.
    pub changed: u64,
    /// Number of removed blobs.
    pub blobs: u64,
    /// Total size of the removed blobs in bytes.
    pub bytes: u64,
}

/// How an imported queue takes over the blobs of its original.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Adoption {
    /// Whether to go on although the original has stored blobs since the import.
    #[serde(default)]
    pub force: bool,
}

/// Blobs that no item needs. Each list has at most 10000 entries; the numbers count all.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Leftovers {
    /// Number of blobs that `POST /v1/gc` would remove.
    pub blobs: u64,
    /// Total size of these blobs in bytes.
    pub bytes: u64,
    /// The blobs that `POST /v1/gc` would remove.
    pub removable: Vec<Leftover>,
    /// Always 0. Clients of commit 13b9f1e9 require this member.
    pub unclear_blobs: u64,
    /// Always empty. Clients of commit 13b9f1e9 require this member.
    pub unclear: Vec<Leftover>,
    /// Directories of other queues in the same store. `gc` removes nothing in them.
    pub other_queues: Vec<String>,
    /// Directories of the queues from which this one was imported. `gc` removes nothing in them until
    /// `POST /v1/gc/adopt`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited: Vec<String>,
}

/// An object in the blob store.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Leftover {
    /// Name of the object in the store.
    pub name: String,
    /// Size in bytes.
    pub bytes: u64,
}

/// Result of `fsck`.
#[derive(Clone, Debug, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Checked {
    /// Number of items that were checked.
    pub checked: u64,
    /// One sentence for each problem that was found.
    pub problems: Vec<String>,
    /// Number of records that another program had changed on the Redis server, and that were restored.
    #[serde(default)]
    pub mended: u64,
}

/// Progress of submitted items.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Known {
    /// The requested items that the queue knows.
    pub submitted: Vec<KnownItem>,
    /// Always true. Without it, a client of commit 13b9f1e9 submits items without `version`.
    #[serde(default)]
    pub tracks_versions: bool,
    /// Always true. Without it, a client of commit 13b9f1e9 refuses `--from` and `--prune`.
    #[serde(default)]
    pub tracks_outputs: bool,
    /// Always true. Clients refuse a queue that lacks this member, because it is too old for them.
    #[serde(default)]
    pub tracks_files: bool,
    /// Always true. A queue that lacks this member refuses `absent_columns`.
    #[serde(default)]
    pub tracks_columns: bool,
    /// In the response to a request without ids: whether the queue is still reading the files of `deps`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reads_deps: bool,
    /// In the response to a request without ids: an edit of the configuration file that is not in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unused_edit: Option<UnusedEdit>,
}

/// Progress of a submitted item: how many items came from it, itself included, by their state.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct KnownItem {
    /// Id of the submitted item.
    pub id: ItemId,
    /// Name of the submission to which the item belongs. Empty if the item has expired, and is only remembered.
    pub run: SubmissionName,
    /// Whether the item has `remember`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remember: bool,
    /// For an item that has expired: the end of the name of a worker that has published for it, or an empty text.
    /// Missing if the queue knows nothing about the item's results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_system: Option<String>,
    /// Items that are not finished.
    pub left: u64,
    /// Items that are done.
    pub done: u64,
    /// Items that were dead-lettered.
    pub dead: u64,
    /// Items that were cancelled.
    pub cancelled: u64,
    /// Results that were made before the pipeline was changed. Those of `reduce` stages for the whole
    /// submission are among them.
    #[serde(default)]
    pub outdated: u64,
    /// Results whose published files another item has overwritten, including those of `reduce` stages.
    #[serde(default)]
    pub replaced: u64,
    /// Whether another version of the same input was submitted later, to a pipeline with `replace: true`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub superseded: bool,
    /// The `fingerprint` with which the item was last submitted.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub fingerprint: String,
    /// Key of the blob with the item's only file, if it has one. A client can store a lost blob again under this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blob: Option<String>,
    /// The stages that have no valid result, including `reduce` stages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stale: Vec<StaleResult>,
    /// The items that have `wrote_nothing`. Those of a `reduce` appear once per response.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_outputs: Vec<ItemId>,
    /// One of the results that count as `replaced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overwrite: Option<Overwrite>,
    /// Warnings about the published results. Only the first item of a response has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Files to process.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Submission {
    /// Name of the submission. If empty, the queue chooses one.
    #[serde(default)]
    pub run: SubmissionName,
    /// Whether more items follow in another request with the same name. `reduce` stages wait for them.
    #[serde(default)]
    pub more: bool,
    /// The items. Each stage without `needs` processes all of them.
    pub items: Vec<Submitted>,
}

/// Which results are made again.
#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Again {
    /// Results that were made before the pipeline was changed, and those that are missing because items
    /// were dead-lettered or cancelled.
    Outdated,
    /// All results.
    All,
}

/// An item to process.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Submitted {
    /// Unique id. An item whose id the queue knows already is not processed again.
    pub id: ItemId,
    /// Input files, usually one.
    pub files: Vec<File>,
    /// Metadata for commands, conditions and keys.
    #[serde(default)]
    pub meta: Meta,
    /// Marks a row of a table, and lists the columns that other rows have, and this one lacks. Commands and conditions
    /// may use those, and get an empty text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absent_columns: Option<Vec<String>>,
    /// Priority from 0 to 9. Each step doubles the share of starts.
    #[serde(default)]
    pub priority: u64,
    /// Milliseconds to wait before the item can start.
    #[serde(default)]
    pub delay_ms: u64,
    /// Milliseconds after which the item is cancelled if it has not started. 0: never.
    #[serde(default)]
    pub ttl_ms: u64,
    /// Whether the queue remembers the id after it has removed the finished item, so that the item is
    /// not processed twice. A remembered id that is submitted without this member is processed, and remembered again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remember: bool,
    /// Which results are made again if the queue knows the item. Without a value, none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again: Option<Again>,
    /// If the queue knows the item, this stage and those that depend on it run again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again_from: Option<StageName>,
    /// Any text by which the client recognizes the content. Unless it is empty, it replaces that of a known item.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub fingerprint: String,
    /// Makes this item the current version of its input. If the queue knows the item, results that
    /// were overwritten or cancelled are computed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Version>,
}

/// How an item relates to the other versions of its input.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Version {
    /// Identifies the file, object or table. An earlier item from the same source never overwrites
    /// an output of this one. Empty if there is no such order.
    pub source: String,
    /// Identifies the input together with its output path. The previous item in the same slot is
    /// cancelled. Empty if nothing is cancelled.
    pub slot: String,
    /// Whether a known item moves to this submission, so that its `reduce` stages cover the item.
    pub joins: bool,
    /// Whether results from before a change of the pipeline are computed again.
    pub renews: bool,
    /// Identifies the submissions that repeat each other, so that the queue can list the files that only an earlier
    /// `reduce` has published.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub series: Series,
    /// With `renews`: whether a `reduce` may keep the result of an earlier submission with the same inputs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inherits: bool,
    /// Items of different variants never make each other's outputs obsolete. The default is a hash of `meta`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variant: Option<Variant>,
    /// Identifies the input in all its versions, for `voids`. If empty, `voids` does not affect the item.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub input: String,
    /// Stages whose programs have changed. Earlier items of this `input` or `series` rerun them if they are submitted again.
    #[serde(rename = "voids", skip_serializing_if = "Vec::is_empty")]
    pub invalidates: Vec<StageName>,
}

/// A file that a worker is about to publish.
#[derive(Clone, Debug, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct PlannedOutput {
    /// Name of the output file.
    pub name: String,
    /// SHA-256 of the content, in hex.
    pub digest: Digest,
    /// Whether the published file has this content already.
    #[serde(default)]
    pub unchanged: bool,
}

/// A worker's request for items.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    /// Unique name of the worker process. A restarted worker needs a new name.
    pub worker: WorkerName,
    /// Stages from which the worker takes items. If empty, all stages.
    #[serde(default)]
    pub stages: Vec<StageName>,
    /// Version of the pipeline that the worker knows. If the queue has another one, the response is the new
    /// pipeline instead of items. If empty, the versions are not compared.
    #[serde(default)]
    pub version: String,
    /// Maximum number of items to return. A paused worker sends 0, to stay in the list of workers.
    pub max: u64,
    /// Free CPU time and memory of the worker's machine.
    #[serde(default)]
    pub free: Resources,
    /// All CPU time and memory of the machine. An item that needs more starts when everything is
    /// free.
    #[serde(default)]
    pub total: Resources,
    /// Milliseconds to wait for an item if none is ready, at most 60000.
    #[serde(default)]
    pub wait_ms: u64,
    /// Host name of the worker. It travels in a header, because queues refuse unknown members.
    #[serde(skip)]
    pub host: Option<String>,
}

/// Heartbeat of a worker for an item. It renews the lease.
#[derive(Clone, Debug, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Beat {
    /// Id of the item.
    pub id: ItemId,
    /// Number of the lease: the `epoch` of the item when the worker got it.
    #[schemars(with = "u64")]
    pub epoch: Epoch,
    /// Progress in the command's own words. `status` shows it.
    #[serde(default)]
    pub progress: String,
    /// The files that the worker will publish if it still has the item.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub publishes: Vec<PlannedOutput>,
    /// For a stage without `replace`: a file that is in the place of an output. The response says whether it is the
    /// unedited output of the same input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<PlannedOutput>,
    /// Before the worker publishes to a directory: whether that directory is deleted with the worker's container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ephemeral: Option<bool>,
    /// Whether the worker has just finished reading published input files. The item fails if another input has
    /// overwritten one of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_read_inputs: bool,
}

/// A worker's report about an item that it had.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// Id of the item.
    pub id: ItemId,
    /// Number of the worker's lease.
    pub epoch: Epoch,
    /// How the attempt has ended.
    pub outcome: Outcome,
    /// Key of the blob with the whole output of the command, if the stage keeps it.
    pub log_key: Option<String>,
    /// CPU time and memory of the attempt.
    pub usage: Option<Usage>,
    /// Why the worker returns the item, if it cannot run any. It travels in a header, because queues refuse
    /// unknown members.
    pub worker_error: Option<String>,
    /// The change time (`ctime`) of each published file, by its name. Only a worker in the queue's process sets it.
    pub change_times: BTreeMap<String, WallMs>,
}

/// How an attempt has ended.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The attempt succeeded, and has made these files.
    Done(Vec<File>),
    /// The attempt failed.
    Failed(Failure),
    /// The worker returns the item without a result, for example because it is being stopped. This does
    /// not count as an attempt.
    Released,
}

/// The error message for a request that names an unknown stage. `stages` are those of the pipeline.
pub(super) fn unknown_stage_message<'a>(
    name: &StageName,
    stages: impl Iterator<Item = &'a str>,
) -> String {
    let stages = stages.collect::<Vec<_>>().join(", ");
    format!("there is no stage {name}; choose from {stages}")
}

// === impl Beat ===

impl Beat {
    /// A heartbeat that only renews this lease.
    #[must_use]
    pub fn new(id: ItemId, epoch: Epoch) -> Self {
        Self {
            id,
            epoch,
            progress: String::new(),
            publishes: Vec::new(),
            found: None,
            ephemeral: None,
            has_read_inputs: false,
        }
    }
}

// === impl Claim ===

impl Claim {
    /// Whether the worker must get this pipeline before it gets items.
    pub(super) fn has_other_version(&self, pipeline: &Pipeline) -> bool {
        !self.version.is_empty() && self.version != pipeline.version
    }
}

// === impl Outcome ===

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

// === impl Report ===

impl Report {
    /// A report from the worker that has the current lease of an item.
    #[must_use]
    pub fn new(item: &Item, outcome: Outcome) -> Self {
        Self::of(item.id.clone(), item.epoch, outcome)
    }

    /// A report about the item with this id, from the worker that got it with this epoch.
    #[must_use]
    pub fn of(id: ItemId, epoch: Epoch, outcome: Outcome) -> Self {
        Self {
            id,
            epoch,
            outcome,
            log_key: None,
            usage: None,
            worker_error: None,
            change_times: BTreeMap::new(),
        }
    }

    /// Whether others can use its files by their names.
    pub(super) fn is_valid(&self) -> bool {
        match &self.outcome {
            Outcome::Done(files) => files.iter().all(|file| is_inside(&file.name)),
            _ => true,
        }
    }
}

//! Records of items, submissions and groups, as they are stored.

mod lifecycle;

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use crate::id::{self, ItemId, Series, StageName, SubmissionName, Variant, WorkerName};
use crate::list::{Element, List};
use crate::name::hash;

/// Metadata of an item or a file: names with any JSON values.
pub type Meta = serde_json::Map<String, serde_json::Value>;

/// An input or output file.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct File {
    /// Relative path of the file. Bytes that are not printable UTF-8, and `%`, are written as `%` and
    /// two hex digits.
    pub name: String,
    /// Size of the file in bytes.
    #[serde(default)]
    pub size: u64,
    /// Where the content is.
    #[serde(flatten)]
    pub content: Content,
    /// Metadata that the producer of the file has added.
    #[serde(default, skip_serializing_if = "Meta::is_empty")]
    pub meta: Meta,
}

impl Element for File {}

/// Where the content of a file is.
#[derive(Clone, Debug, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// The content itself. Small text files are stored like this.
    Text(String),
    /// Key of a blob, which `/v1/blobs/{key}` returns.
    Blob(String),
    /// Path of a file on a disk that the workers share.
    Path(String),
}

/// State of an item.
#[derive(
    Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize,
)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The item waits for another item with the same key.
    #[default]
    Held,
    /// The item waits for its time, such as that of the next attempt.
    Delayed,
    /// The item can start as soon as a worker is free.
    Ready,
    /// A worker has the item and runs its command.
    Leased,
    /// The item succeeded, and its outputs are saved.
    Done,
    /// The item was dead-lettered. `requeue` tries it again.
    Dead,
    /// The item was cancelled, or expired before it started.
    Cancelled,
}

/// One piece of work: the input files of one run of a stage's command.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Item {
    /// Unique id of the item.
    pub id: ItemId,
    /// Name of the stage.
    pub stage: StageName,
    /// Name of the submission to which the item belongs.
    pub run: SubmissionName,
    /// Earlier submissions that named the same input while it was unfinished. They count the item
    /// too, and their `reduce` stages get its results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_with: Vec<SubmissionName>,
    /// Id of the submitted item from which this item came.
    pub root: ItemId,
    /// Default name of the output if the item has several input files.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Input files.
    #[schemars(with = "Vec<File>")]
    pub files: List<File>,
    /// Metadata of the item.
    #[serde(default, skip_serializing_if = "Meta::is_empty")]
    pub meta: Meta,
    /// For a row of a table and what follows from it: the columns that other rows have, and this one lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absent_columns: Option<Vec<String>>,
    /// Value of the stage's `key`. Items with different keys take turns.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// Priority from 0 to 9. Each step doubles the share of starts.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub priority: u64,
    /// Earliest time to start the item, in milliseconds since 1970.
    #[serde(rename = "due_ms", default, skip_serializing_if = "is_default")]
    #[schemars(with = "u64")]
    pub due_at: WallMs,
    /// Time after which the item is cancelled if it has not started, in milliseconds since 1970. 0:
    /// never.
    #[serde(rename = "expires_ms", default, skip_serializing_if = "is_default")]
    #[schemars(with = "u64")]
    pub expires_at: WallMs,

    /// Whether the queue remembers the id after it has removed the item.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remember: bool,
    /// Orders the item among the versions of its input. Only set if it was submitted with a `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// The `fingerprint` with which the item was last submitted.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub fingerprint: String,

    /// Current state.
    pub state: State,
    /// Position among the items in the same state.
    pub order: u64,
    /// Number that counts all items of the queue in the order of their creation.
    pub number: u64,
    /// Position in the fair order in which items of a stage start.
    pub turn: u64,
    /// Number of the current lease. Only the worker with this number can finish the item.
    #[schemars(with = "u64")]
    pub epoch: Epoch,
    /// Whether the item counts towards the stage's `concurrency`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counted: bool,
    /// Position among all items that came from the same submitted item. A `join` or `reduce` gets its
    /// files in this order.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub place: String,
    /// For an item that a `join` or `reduce` has collected: where its input files came from.
    #[serde(default, skip_serializing_if = "List::is_empty")]
    #[schemars(with = "Vec<Part>")]
    pub parts: List<Part>,
    /// Names of `split` stages that had no route for a file of this item, one for each such file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unrouted: Vec<StageName>,
    /// Whether the item is an intermediate step of a `join` or `reduce` with `fan`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Whether a user has cancelled the item, or its time has run out, while it was unfinished. The `join` and
    /// `reduce` stages that lack its results do not run until it is requeued.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub aborted: bool,
    /// Failed attempts.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub failures: u64,
    /// Attempts that ended with a crash of the worker.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub crashes: u64,
    /// The worker that has, or last had, the item.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub worker: WorkerName,
    /// When the item was created, in milliseconds since 1970.
    #[serde(rename = "created_ms")]
    #[schemars(with = "u64")]
    pub created_at: WallMs,
    /// When the state last changed, in milliseconds since 1970.
    #[serde(rename = "changed_ms")]
    #[schemars(with = "u64")]
    pub changed_at: WallMs,
    /// When the last attempt began, in milliseconds since 1970.
    #[serde(rename = "started_ms", default, skip_serializing_if = "is_default")]
    #[schemars(with = "u64")]
    pub started_at: WallMs,
    /// How long the attempt took that succeeded, in milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub took_ms: u64,
    /// CPU time and memory of the attempt that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// Version of the stage that has run the last attempt. It changes when the stage has another command, or
    /// when its outputs go to other stages.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub made_by: String,
    /// The shape of the pipeline when the item was created.
    #[serde(default, skip_serializing_if = "is_default")]
    pub created_in: ShapeId,
    /// The shape of the pipeline when the outputs went to the next stages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub routed_in: ShapeId,
    /// Has that shape if `routed_in` is the highest number, which says that a stage has dropped an output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partly_routed_in: Option<ShapeId>,
    /// Output files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<File>,
    /// Sequence number of the publication of the outputs. Only set for stages with `publish`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub publication: u64,
    /// Names of the published files, if later stages have taken some of them out of `outputs`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub published: Vec<String>,
    /// All published outputs, if a `filter`, `split` or `shard` may have dropped some of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routed: Vec<File>,
    /// Whether the command has succeeded without an output, although its stage publishes or has successors.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wrote_nothing: bool,
    /// Keys of blobs with the whole output of the last attempts. Only stages with `logs: keep` have
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<String>,
    /// The last failed attempts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attempts: Vec<Failure>,
}

impl Item {
    /// The item as it is stored.
    ///
    /// # Errors
    /// The item cannot be written as JSON.
    pub fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        const USUAL_BYTES: usize = 512;
        // The buffer of a large item would be copied several times while it grows.
        let packed_bytes = self.files.packed_bytes() + self.parts.packed_bytes();
        let mut json = Vec::with_capacity(USUAL_BYTES + packed_bytes + packed_bytes / 32);
        serde_json::to_writer(&mut json, self)?;
        Ok(json)
    }

    /// The shape that has routed the outputs. For some items of older binaries, it is [`ShapeId::UNKNOWN`].
    pub(crate) fn routing_shape(&self) -> ShapeId {
        self.partly_routed_in
            .filter(|_| self.routed_in == ShapeId::UNKNOWN)
            .unwrap_or(self.routed_in)
    }

    /// Names of all submissions to which the item belongs, beginning with the earliest.
    pub(crate) fn submissions(&self) -> impl Iterator<Item = &SubmissionName> {
        self.shared_with.iter().chain([&self.run])
    }

    pub(crate) fn belongs_to(&self, run: &SubmissionName) -> bool {
        self.submissions().any(|name| name == run)
    }

    /// Whether no further results can come from the item. A dead-lettered one may be retried.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.state, State::Done | State::Cancelled)
    }

    /// Whether the item is the result of a `reduce`, or follows from one. That stage may have been edited since.
    pub(crate) fn is_of_reduce(&self) -> bool {
        id::is_below(&self.root, &self.run)
    }

    /// Encoded name of the first input file. Empty if the item has no file.
    #[must_use]
    pub fn input_name(&self) -> &str {
        self.files.first().map_or("", |file| &file.name)
    }

    /// Names of the files that the item has published, if its stage has `publish`.
    pub fn published_names(&self) -> impl Iterator<Item = &String> {
        let outputs = self.outputs.iter().filter(|_| self.published.is_empty());
        self.published.iter().chain(outputs.map(|file| &file.name))
    }
}

/// Number of a lease. Each lease of an item has a higher one than the lease before.
#[derive(
    Clone, Copy, Debug, Default, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize,
)]
#[serde(transparent)]
pub struct Epoch(u64);

impl Epoch {
    /// The epoch after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The number, as commands and logs get it.
    #[must_use]
    pub fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Number of a shape of the pipeline, that is, of its stages and their connections. The first shape has 0.
#[derive(
    Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize,
)]
pub struct ShapeId(pub(crate) u32);

impl ShapeId {
    /// Marks an item whose results an edit of the pipeline has cut off. It fits no shape.
    pub(crate) const UNKNOWN: Self = Self(u32::MAX);
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Where an input came from, and when it was last submitted.
#[derive(Clone, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Origin {
    /// Identifies the file, object or table.
    pub source: String,
    /// A later submission has a higher number.
    pub sequence: u64,
    /// The `variant` of the item's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<Variant>,
}

/// Part of a `join` or `reduce`: the files that one item has contributed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Part {
    /// Unique id. It begins with the id of the item that made the files.
    pub id: ItemId,
    /// Id of the submitted item from which the files came.
    pub root: ItemId,
    /// Position among all parts with the same `root`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub place: String,
    /// Number of files. They stand together in the files of the item.
    pub files: usize,
}

impl Element for Part {}

/// A failed attempt.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Failure {
    /// Short reason, such as `exit 1`.
    pub cause: String,
    /// What happens to the item after this failure.
    #[serde(default)]
    pub verdict: Verdict,
    /// End of the command's output.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub log: String,
    /// Duration of the attempt in milliseconds.
    #[serde(default)]
    pub took_ms: u64,
    /// Milliseconds to wait before the next attempt. Without it, the stage's `retry` decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
    /// When the failure was reported, in milliseconds since 1970.
    #[serde(rename = "at_ms", default)]
    #[schemars(with = "u64")]
    pub at: WallMs,
    /// CPU time and memory that the attempt has used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
}

/// CPU time and memory that an attempt has used.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Usage {
    /// CPU time of the command and of all processes that it started, in milliseconds.
    pub cpu_ms: u64,
    /// Largest amount of memory that one of these processes used at any time, in bytes.
    pub memory_bytes: u64,
}

/// What happens to an item after a failed attempt.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The item is retried, up to `retry.max` times.
    #[default]
    Retry,
    /// The item is dead-lettered.
    Dead,
    /// The command or its worker crashed. The item is retried, up to `retry.crashes` times.
    Crash,
    /// The command cannot be started. The whole stage pauses, and the item loses no attempt.
    Misconfigured,
    /// The attempt could not begin. The item is retried and loses no attempt.
    Postponed,
}

/// A submission, with the number of its items in each state.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[schemars(rename = "Run")]
pub struct SubmissionStatus {
    /// Whether more items may still be submitted under this name.
    pub open: bool,
    /// Items that are not finished.
    pub left: u64,
    /// Items that are done.
    pub done: u64,
    /// Items that were dead-lettered.
    pub dead: u64,
    /// Items that were cancelled.
    pub cancelled: u64,
    /// The cancelled items that are `aborted`, and one more if the submission was cancelled while it was open.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub aborted: u64,
    /// When the submission began, in milliseconds since 1970.
    #[serde(rename = "created_ms")]
    #[schemars(with = "u64")]
    pub created_at: WallMs,
    /// When one of its items last ended, in milliseconds since 1970.
    #[serde(rename = "changed_ms")]
    #[schemars(with = "u64")]
    pub changed_at: WallMs,
    /// Number of submitted items, without known ones that stay in another submission. 0 if an
    /// older binary began the submission.
    #[serde(default)]
    pub submitted: u64,
    /// Checksum of the ids of these items, in any order.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub checksum: u64,
    /// Number of files that no route of a `split` stage has taken.
    #[serde(default)]
    pub unrouted: u64,
    /// Whether `notify` was told that the submission has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub notified: bool,
    /// Whether a later submission has taken over or replaced inputs of this one. Its `reduce` stages are cancelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub superseded: bool,
    /// Whether an edit of the pipeline has cancelled a `reduce`, which would have lacked inputs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reduce_cancelled: bool,
    /// Whether another submission has named inputs of this one since, in any version. The `reduce`
    /// stages still run, but do not overwrite the outputs of a later submission.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overtaken: bool,
    /// Orders the submissions whose items have a `version`. A later or repeated one has a higher number.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub sequence: u64,
    /// The `series` of its items' versions.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub series: Series,
}

/// State of a `join` or `reduce` that collects the parts of a submitted item or of a submission.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Group {
    /// Number of items from which more parts may come.
    pub pending: u64,
    /// Number of parts that wait for the others.
    pub parts: u64,
    /// Number of intermediate steps so far, if the stage has a `fan`.
    pub rounds: u64,
    /// Number of items that were dead-lettered, and for which the group does not wait.
    pub dead: u64,
    /// Number of aborted items. The group is not passed on without their parts.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub aborted: u64,
    /// Whether all parts were passed on.
    pub fired: bool,
    /// Parts that were passed on without a command. Otherwise the item of the command has them.
    #[serde(default, skip_serializing_if = "List::is_empty")]
    pub passed: List<Part>,
    /// Files of the parts in `passed`.
    #[serde(default, skip_serializing_if = "List::is_empty")]
    pub passed_files: List<File>,
}

// === impl Origin ===

impl Origin {
    /// Only the rows of a table have a variant, because their metadata has their columns too.
    pub(crate) fn is_of_row(&self) -> bool {
        self.variant.is_some()
    }
}

// === impl Failure ===

impl Failure {
    /// Older binaries refuse new members and verdicts, also in stored items. So the cause carries this mark.
    const FULL_DISK: &str = ", and the worker's disk was full";

    /// Notes that the worker's disk was full when the command failed.
    pub fn mark_full_disk(&mut self) {
        self.cause.push_str(Self::FULL_DISK);
    }

    /// Whether the worker's disk was full when the command failed.
    #[must_use]
    pub fn had_full_disk(&self) -> bool {
        self.cause.ends_with(Self::FULL_DISK)
    }
}

// === impl State ===

impl State {
    /// All states. The position of a state is its number in stored queues, so new states come last.
    pub const ALL: [Self; 7] = [
        Self::Held,
        Self::Delayed,
        Self::Ready,
        Self::Leased,
        Self::Done,
        Self::Dead,
        Self::Cancelled,
    ];

    /// The states in which an item can be cancelled.
    pub const CANCELLABLE: [Self; 5] = [
        Self::Held,
        Self::Delayed,
        Self::Ready,
        Self::Leased,
        Self::Dead,
    ];

    /// Name of the state in the API and in messages.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Delayed => "delayed",
            Self::Ready => "ready",
            Self::Leased => "leased",
            Self::Done => "done",
            Self::Dead => "dead",
            Self::Cancelled => "cancelled",
        }
    }

    /// Whether nothing more happens to an item by itself.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::Dead | Self::Cancelled)
    }
}

// === impl Content ===

impl Default for Content {
    fn default() -> Self {
        Self::Text(String::new())
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

// === impl SubmissionStatus ===

impl SubmissionStatus {
    /// Counts a submitted item.
    pub(crate) fn add_input(&mut self, id: &ItemId) {
        self.submitted += 1;
        // The plain sums of these hashes are often equal for similar ids.
        let mixed = hash(&format!("{:016x}", hash(id)));
        self.checksum = self.checksum.wrapping_add(mixed);
    }

    /// Stops counting an item that is removed or restarted.
    pub(crate) fn subtract(&mut self, item: &Item) {
        *self.count(item.state) -= 1;
        self.aborted = self.aborted.saturating_sub(u64::from(item.aborted));
        self.unrouted = self.unrouted.saturating_sub(item.unrouted.len() as u64);
    }

    /// Number of the submission's items that are counted together with those in this state.
    pub(crate) fn count(&mut self, state: State) -> &mut u64 {
        match state {
            State::Done => &mut self.done,
            State::Dead => &mut self.dead,
            State::Cancelled => &mut self.cancelled,
            _ => &mut self.left,
        }
    }
}

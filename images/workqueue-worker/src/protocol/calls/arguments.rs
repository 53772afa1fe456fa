//! Bodies and queries that exist only in HTTP. All others are types of the queue.

use std::num::NonZeroU64;

use queue::{Epoch, File, ItemId, Outcome, StageName, Usage};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Result of an item that a worker had.
#[derive(Deserialize, JsonSchema, Serialize)]
pub(super) struct Ended<T> {
    /// Id of the item.
    pub(super) id: ItemId,
    /// Number of the lease: the `epoch` of the item when the worker got it.
    #[schemars(with = "u64")]
    pub(super) epoch: Epoch,
    /// Key of a blob with the whole output of the command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) log_key: Option<String>,
    /// CPU time and memory that the attempt has used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) usage: Option<Usage>,
    #[serde(flatten)]
    pub(super) how: T,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Outputs {
    /// Output files.
    #[serde(default)]
    pub(super) outputs: Vec<File>,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

/// Pauses stages.
#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Paused {
    /// Name of the stage. Without it, all stages.
    #[serde(default)]
    pub(super) stage: Option<StageName>,
    /// Why the stage is paused. `status` shows it.
    pub(super) reason: String,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Named {
    /// Name of the stage. Without it, all stages.
    #[serde(default)]
    pub(super) stage: Option<StageName>,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Ids {
    /// Ids of submitted items, at most 1000.
    pub(super) ids: Vec<ItemId>,
}

/// Query of `/scale` and `/scale/{stage}`.
#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Workers {
    /// How many items each worker processes at the same time, as `--jobs` says.
    #[serde(default = "one")]
    pub(super) slots: NonZeroU64,
}

const fn one() -> NonZeroU64 {
    NonZeroU64::MIN
}

impl From<Outputs> for Outcome {
    fn from(Outputs { outputs }: Outputs) -> Self {
        Self::Done(outputs)
    }
}

impl From<Nothing> for Outcome {
    fn from(_: Nothing) -> Self {
        Self::Released
    }
}

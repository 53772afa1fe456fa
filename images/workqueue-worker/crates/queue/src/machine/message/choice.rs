//! The filter with which requests select items.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{ItemId, StageName, SubmissionName};
use crate::item::State;

/// Chooses items. An item must fulfil all given conditions.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Choice {
    /// Ids of items.
    pub ids: Vec<ItemId>,
    /// Name of a stage.
    pub stage: Option<StageName>,
    /// Name of a submission.
    pub run: Option<SubmissionName>,
    /// State of the items.
    pub state: Option<State>,
    /// Text that the reason or the output of the last failed attempt contains.
    pub error: Option<String>,
    /// Cause of dead-lettered items, as `/v1/causes` lists it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Text that the id or the name of a file contains. Upper and lower case are the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Maximum number of items to list or to change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// Whether to leave out the output of commands and the content of files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub brief: Option<bool>,
    /// Value of `next` in the previous response, to continue a list.
    pub after: Option<String>,
}

impl Choice {
    /// Whether all items are chosen.
    pub fn is_all(&self) -> bool {
        let all = Self {
            limit: self.limit,
            brief: self.brief,
            after: self.after.clone(),
            ..Self::default()
        };
        *self == all
    }
}

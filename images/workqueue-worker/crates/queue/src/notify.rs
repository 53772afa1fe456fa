//! Events that users are notified of, and their receivers.
//!
//! The queue stores an event together with the change that causes it. The caller delivers the events.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The receivers of notifications: the section `notify` of the configuration file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Notify {
    /// All items of a submission have ended.
    pub submission: Option<Target>,
    /// An item was dead-lettered.
    pub dead: Option<Target>,
}

/// Receiver of notifications.
#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    /// Program and arguments. Environment variables describe the event.
    Command(Vec<String>),
    /// URL that gets a `POST` with the event as JSON.
    Webhook(String),
}

/// Identifies an event that waits for its delivery. A later event has a higher number.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct EventNumber(pub(crate) u64);

/// Something that users want to know.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Event {
    /// Kind of the event.
    pub event: EventKind,
    /// Name of the submission.
    pub run: String,
    /// A sentence for people. Chats show the field with this name.
    pub text: String,
    /// Items of the submission that are done.
    pub done: u64,
    /// Items of the submission that were dead-lettered.
    pub dead: u64,
    /// Items of the submission that were cancelled.
    pub cancelled: u64,
    /// Id of the item that was dead-lettered.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub item: String,
    /// Stage of this item.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// Name of its first input file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Why its last attempt failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cause: String,
}

/// Kind of an event.
#[derive(
    Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize,
)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// All items of a submission have ended.
    #[default]
    Submission,
    /// An item was dead-lettered.
    Dead,
}

// === impl Event ===

impl Event {
    /// The event for a submission whose items have ended.
    #[must_use]
    pub fn of_submission(run: &str, done: u64, dead: u64, cancelled: u64) -> Self {
        let mut text =
            format!("submission {run} has ended: {done} items done, {dead} dead-lettered");
        if cancelled > 0 {
            text.push_str(&format!(", {cancelled} cancelled"));
        }
        Self {
            event: EventKind::Submission,
            run: run.to_owned(),
            text,
            done,
            dead,
            cancelled,
            ..Self::default()
        }
    }
}

// === impl Notify ===

impl Notify {
    /// The receiver of an event, if there is one.
    #[must_use]
    pub fn target(&self, kind: EventKind) -> Option<&Target> {
        match kind {
            EventKind::Submission => self.submission.as_ref(),
            EventKind::Dead => self.dead.as_ref(),
        }
    }
}

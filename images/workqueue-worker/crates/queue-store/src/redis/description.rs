//! Reads the hash that describes a queue on Redis: its owner, its history and its settings.
//!
//! Older binaries know only some of the fields, and leave the others alone when they take over.
//! So the field `described_by` names the last owner that has kept all of them up to date.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use redis::Script;
use serde::de::DeserializeOwned;
use timestamps::WallMs;

use super::history::{History, Position};
use super::settings::Settings;
use super::{LEASE, RedisRecords, keys};

/// Version of the keys and values, which changes when older binaries could not read them.
pub(super) const FORMAT: &str = "1";
/// The format while the queue has records in pieces. Versions that only know [`FORMAT`] refuse such a queue.
pub(super) const FORMAT_WITH_PIECES: &str = "2";
/// Time limit for each call of an attempt to take over. No request is served meanwhile, and the next attempt
/// follows soon.
pub(super) const ATTEMPT_WITHIN: Duration = Duration::from_millis(300);
/// The fields from which a [`Description`] is made. The field `pipeline` can be long, and is read only when needed.
const FIELDS: [&str; 13] = [
    "format",
    "process",
    "owner",
    "url",
    "until_ms",
    "version",
    "described_by",
    "restored_by",
    "read_by",
    "records",
    "history",
    "latest",
    "settings",
];

static DESCRIBE: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("describe.lua")));

/// Names and new values of fields of the description. An empty value stands for a missing one.
pub(super) type Fields = Vec<(&'static str, String)>;

/// The queue that a server has. Without a queue, all texts are empty.
#[derive(Debug, Default)]
pub(crate) struct Description {
    /// Time of the server, in milliseconds since 1970.
    pub(super) now: WallMs,
    /// Whether the server may have records in pieces.
    pub(super) has_pieces: bool,
    /// Name of the process that has taken over last.
    pub(super) process: String,
    /// Name under which this process writes.
    pub(super) owner: String,
    /// URL of its API.
    pub(super) url: String,
    /// End of its lease, by the clock of the server.
    pub(super) until: WallMs,
    /// Number of transactions.
    pub(super) version: u64,
    /// Whether the owner is still writing its copy to the server.
    pub(super) is_being_restored: bool,
    /// Whether the owner is still making its copy.
    pub(super) is_being_read: bool,
    /// Number of records that the server must have. `None` if its owner does not count them.
    pub(super) records: Option<u64>,
    pub(super) history: History,
    /// The settings with which the queue was last served. `None` if its owner does not store them.
    pub(super) settings: Option<Settings>,
}

/// The fields that the server has returned.
struct Values(BTreeMap<&'static str, String>);

impl History {
    /// The fields that store this history in the description. Later transactions only write `latest`.
    pub(super) fn fields(&self) -> Result<Fields> {
        Ok(vec![
            ("history", serde_json::to_string(self)?),
            ("latest", String::new()),
        ])
    }
}

// === impl RedisRecords ===

impl RedisRecords {
    /// Reads the description of the queue.
    ///
    /// # Errors
    /// The server cannot be used, or a later version has written the queue.
    pub(crate) fn describe(&mut self) -> Result<Description> {
        let key = keys::description(&self.config.prefix);
        let mut script = DESCRIBE.prepare_invoke();
        script.key(&key).arg(LEASE.as_millis() as u64).arg(&FIELDS);
        let (now, values): (u64, Vec<Option<String>>) = self
            .server
            .call(ATTEMPT_WITHIN, |connection| script.invoke(connection))?;
        let values = values.into_iter().map(Option::unwrap_or_default);
        let values = Values(FIELDS.into_iter().zip(values).collect());

        let format = values.text("format");
        ensure!(
            ["", FORMAT, FORMAT_WITH_PIECES].contains(&format),
            "the queue on {} has format {format}, and this version can only read formats {FORMAT} and \
             {FORMAT_WITH_PIECES}; use the version that wrote it",
            self.config.url
        );
        let url = &self.config.url;
        Description::new(WallMs::new(now), &values)
            .with_context(|| format!("the queue's Redis key {key} on {url} is damaged"))
    }
}

// === impl Description ===

impl Description {
    fn new(now: WallMs, values: &Values) -> Result<Self> {
        let owner = values.text("owner").to_owned();
        let version = values.json("version")?.unwrap_or(0);
        let mut history: History = values.json("history")?.unwrap_or_default();
        if let Some(latest) = values.json("latest")? {
            history.advance(latest);
        }
        let mut settings = values.json("settings")?;
        let mut records = values.json("records")?;
        if values.text("described_by") != owner {
            settings = None;
            records = None;
            if version > 0 {
                history.advance(Position::new(&owner, version));
            }
        }

        Ok(Self {
            now,
            has_pieces: values.text("format") == FORMAT_WITH_PIECES,
            process: values.text("process").to_owned(),
            url: values.text("url").to_owned(),
            until: values.json("until_ms")?.unwrap_or_default(),
            version,
            is_being_restored: !owner.is_empty() && values.text("restored_by") == owner,
            is_being_read: !owner.is_empty() && values.text("read_by") == owner,
            owner,
            records,
            history,
            settings,
        })
    }
}

// === impl Values ===

impl Values {
    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let text = self.text(name);
        if text.is_empty() {
            return Ok(None);
        }
        serde_json::from_str(text).with_context(|| {
            format!("the field {name} of the queue's description on Redis is not valid JSON")
        })
    }
}

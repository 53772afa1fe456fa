//! A pipeline: its stages, and which stage gets the files of another.
//!
//! Stages are in the order in which files flow: a stage comes after all stages whose files it needs. The
//! configuration guarantees this, and checks everything else.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

pub use self::meta_keys::split_at_meta_key;
pub use self::position::StagePosition;
use crate::id::StageName;
use crate::item::{Item, Meta};
use crate::name::hash;
use crate::notify::Notify;

mod meta_keys;
mod position;
pub(crate) mod shape;
mod version;

#[cfg(test)]
mod tests;

/// A pipeline: the stages through which submitted files flow.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Pipeline {
    /// Name of the pipeline.
    pub name: String,
    /// Hash of all stages. It changes when the pipeline changes.
    pub version: String,
    /// All stages. Each stands after the stages whose files it needs.
    pub stages: Vec<Stage>,
    /// Identifies the root file system of the process that has sent this reply, as the end of a worker's name does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_system: Option<String>,
    /// Whom the queue notifies. Webhooks are secrets, so clients do not get them.
    #[serde(skip)]
    pub notify: Notify,
    /// Whether the queue cancels the unfinished items of removed and rewired stages. Otherwise it refuses a pipeline
    /// that lacks their stage.
    #[serde(skip)]
    pub discards_unfinished: bool,
    /// How long the queue remembers an input that no client has asked for. `None` means [`INPUT_RETENTION`].
    #[serde(skip)]
    pub input_retention: Option<Duration>,
}

/// The default of `retention.inputs`.
pub const INPUT_RETENTION: Duration = Duration::from_hours(90 * 24);

/// A step of a pipeline.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Stage {
    /// Name of the stage: letters, digits, `-` and `_`.
    pub name: StageName,
    /// Stages whose files this stage gets. If empty, it gets submitted files.
    pub needs: Vec<Need>,
    /// What the stage does with the files that it gets.
    pub kind: Kind,
    /// The command that runs for each item. Stages that only pass files on have none.
    pub run: Option<Run>,
    /// Retry policy for failed attempts.
    pub retry: Retry,
    /// Milliseconds after which an item is given to another worker if its worker sends no heartbeat.
    pub lease_ms: u64,
    /// Property by which items are grouped. Groups take turns, so that a large one does not delay the
    /// others.
    pub key: Option<Property>,
    /// How many items with the same key may run at the same time. With 1 they run in their order.
    pub concurrency: Option<u64>,
    /// How many items may start per second.
    pub rate: Option<f64>,
    /// CPU time and memory that an item needs.
    pub needs_of_machine: Resources,
    /// The order in which a `join` or `reduce` gets its files.
    // The default is left out, so that a pipeline without this key has the same version in all releases.
    #[serde(default, skip_serializing_if = "Order::is_natural")]
    pub order: Order,
    /// Values for the keys of the metadata that an item may lack.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub defaults: BTreeMap<String, String>,
}

/// How the names of collected files are sorted.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Numbers in names count by their value: `page2` comes before `page10`.
    #[default]
    Natural,
    /// Names are compared byte by byte: `at-0.25` comes before `at-0.5`.
    Bytes,
}

/// A stage from which another stage gets files.
#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Need {
    /// Name of the stage that produces the files.
    pub stage: StageName,
    /// Only files of this port. Without a port: all files that belong to no port.
    pub port: Option<String>,
}

/// What a stage does with the files that it gets.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Runs its command for each item.
    #[default]
    Run,
    /// Passes on the items that fulfil this condition, and drops the others.
    Filter(Condition),
    /// Gives each item to the first port whose condition it fulfils.
    Split(Vec<(String, Condition)>),
    /// Distributes items over numbered ports by a hash.
    Shard {
        /// Property that is hashed. Items with the same value go to the same port.
        by: Property,
        /// Number of ports. Their names are `0`, `1` and so on.
        ports: u64,
    },
    /// Collects items until no more can come, and then handles all of them as one item.
    Gather {
        /// Which items are collected together.
        per: Scope,
        /// What happens when an item that should be collected is dead-lettered.
        on_dead: OnDead,
        /// If set, the command runs as soon as this many items are there, and its results are collected
        /// again.
        fan: Option<u64>,
    },
}

/// Which items are collected together.
#[derive(
    Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// All items that came from the same submitted item.
    #[default]
    Root,
    /// All items of the same submission.
    Run,
}

/// What happens to collected items when another one is dead-lettered.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OnDead {
    /// They wait until the dead item is requeued or cancelled.
    #[default]
    Wait,
    /// They are passed on without the dead item.
    Skip,
    /// The collected items are dead-lettered too.
    Fail,
}

/// Reads the codes as texts. Within an untagged enum, such as a reply of the queue, serde cannot read numbers as keys.
fn read_exit_codes<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<u8, ExitMeaning>, D::Error> {
    let mut meanings = BTreeMap::new();
    for (code, meaning) in BTreeMap::<String, ExitMeaning>::deserialize(deserializer)? {
        meanings.insert(code.parse().map_err(serde::de::Error::custom)?, meaning);
    }
    Ok(meanings)
}

/// A command, and how it is run.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema, PartialEq, Serialize)]
pub struct Run {
    /// Program and arguments. Names in braces, such as `{in}`, are replaced for each item.
    pub command: Vec<String>,
    /// How the program gets its items.
    pub mode: Mode,
    /// Milliseconds after which a running command is stopped.
    pub timeout_ms: Option<u64>,
    /// Milliseconds from `SIGTERM` to `SIGKILL` when a command is stopped.
    pub grace_ms: u64,
    /// Whether the command reads the input file from its standard input.
    pub stdin: bool,
    /// Whether the standard output of the command is the output file.
    pub stdout: bool,
    /// Meanings of exit codes that differ from the defaults.
    #[serde(deserialize_with = "read_exit_codes")]
    pub exit_codes: BTreeMap<u8, ExitMeaning>,
    /// Additional environment variables for the command.
    pub env: BTreeMap<String, String>,
    /// Directory for the outputs. Without it, the queue stores them.
    pub publish: Option<String>,
    /// Whether outputs may replace existing files in the directory `publish`.
    pub replace: bool,
    /// Whether all output that the command prints is stored. Otherwise only its end is.
    pub keep_log: bool,
    /// Directory with the input files, if commands read them in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<String>,
    /// Bucket for the outputs. `publish` then names a directory that cannot exist, so that a worker that does not know
    /// this member fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<Bucket>,
    /// Further files on which the results depend.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deps: Vec<Dep>,
    /// Whether collected files keep their relative names. Otherwise they are numbered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_names: bool,
    /// Whether the configuration file has `replace: false`: the stage neither overwrites nor restores any output.
    /// Without that key, it may overwrite its own output of the same input.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub write_once: bool,
    /// Limits `replace` where only `make` has set it. The worker of `make` is in the same process.
    #[serde(skip)]
    pub spares_inputs: bool,
}

/// A file, a directory or a glob on which the results of a stage depend.
#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Dep {
    /// Encoded path of the directory at which the pattern starts.
    pub base: String,
    /// Encoded path or glob.
    pub pattern: String,
}

/// A hash of the names and the content of the files in a stage's `deps`.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
#[serde(transparent)]
pub struct DepDigest(pub u64);

/// The digest of each stage with `deps`.
pub type DepDigests = BTreeMap<StageName, DepDigest>;

/// A place in an object store to which a stage publishes its outputs.
#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Bucket {
    /// URL such as `s3://BUCKET/PREFIX`. The server and the credentials come from the environment of the worker.
    pub url: String,
    /// Whether the queue stores the outputs too, because other stages need them.
    pub is_passed_on: bool,
}

/// How the program of a stage gets its items.
#[derive(Clone, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// The program is started for each item.
    #[default]
    Exec,
    /// The program is started once, and reads a line of JSON for each item.
    Persistent,
    /// The program is a server at this URL, and gets an HTTP request for each item.
    Http(String),
}

/// What an exit code means for an item.
#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ExitMeaning {
    /// The item is done.
    Ok,
    /// The attempt failed, and the item is retried.
    Retry,
    /// The item is dead-lettered at once.
    Dead,
}

/// Retry policy for failed attempts.
#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Retry {
    /// Failed attempts after which an item is dead-lettered.
    pub max: u64,
    /// Attempts that ended with a crash of the worker, after which an item is dead-lettered.
    pub crashes: u64,
    /// Milliseconds to wait after the first failure. The time doubles with each further failure.
    pub base_ms: u64,
    /// Longest time to wait between two attempts, in milliseconds.
    pub cap_ms: u64,
}

/// CPU time and memory.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Resources {
    /// CPUs, in thousandths: 1000 is one CPU.
    pub cpu: u64,
    /// Memory in bytes.
    pub memory: u64,
}

/// A property of an item.
#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Property {
    /// Name of the first input file.
    Name,
    /// Id of the submitted item from which the item came.
    Root,
    /// Name of the submission.
    Run,
    /// A value of the item's metadata.
    Meta(String),
}

/// A condition: a property matches one of several patterns, in which `*` stands for any text.
#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
pub struct Condition {
    /// The property.
    pub of: Property,
    /// Whether the condition is reversed: no pattern may match.
    pub not: bool,
    /// The patterns. Each must match the whole value.
    pub patterns: Vec<String>,
}

// === impl Pipeline ===

impl Pipeline {
    /// Creates a pipeline of stages that are in their order.
    #[must_use]
    pub fn new(name: &str, stages: Vec<Stage>) -> Self {
        // Stages consist of texts, numbers and lists, which always have a JSON form.
        let text = serde_json::to_string(&stages).unwrap_or_default();
        Self {
            name: name.to_owned(),
            version: format!("{:016x}", hash(&text)),
            stages,
            file_system: None,
            notify: Notify::default(),
            discards_unfinished: false,
            input_retention: None,
        }
    }

    pub(crate) fn input_retention(&self) -> Duration {
        self.input_retention.unwrap_or(INPUT_RETENTION)
    }

    /// The stages that get the files of a stage, or of one of its ports.
    pub fn successors<'a>(
        &'a self,
        stage: StagePosition,
        port: Option<&'a str>,
    ) -> impl Iterator<Item = StagePosition> + 'a {
        let name = self.get(stage).map(|stage| &stage.name);
        let takes = move |need: &Need| Some(&need.stage) == name && need.port.as_deref() == port;
        self.positions()
            .filter(move |&at| self[at].needs.iter().any(takes))
    }

    /// Whether the outputs of a stage are published, or go to another stage.
    #[must_use]
    pub fn uses_outputs_of(&self, stage: &Stage) -> bool {
        stage.run.as_ref().is_some_and(|run| run.publish.is_some())
            || self.stages.iter().any(|it| it.follows(stage))
    }

    /// Whether any stage has `deps`.
    #[must_use]
    pub fn has_deps(&self) -> bool {
        self.stages
            .iter()
            .flat_map(|stage| &stage.run)
            .any(|run| !run.deps.is_empty())
    }

    /// The stages that get submitted files.
    pub fn entries(&self) -> impl Iterator<Item = StagePosition> + '_ {
        self.positions().filter(|&at| self[at].needs.is_empty())
    }

    /// For each stage: the `join` and `reduce` stages after it, in their order.
    #[must_use]
    pub fn gathers_after(&self) -> Vec<Vec<StagePosition>> {
        let mut after = vec![BTreeSet::new(); self.stages.len()];
        // The last stages come first, so that the set of each later stage is complete.
        for (from, stage) in self.iter().rev() {
            for (to, later) in self.after(from) {
                if later.needs.iter().any(|need| need.stage == stage.name) {
                    let mut gathers = after[to.index()].clone();
                    if let Kind::Gather { .. } = later.kind {
                        gathers.insert(to);
                    }
                    after[from.index()].extend(gathers);
                }
            }
        }

        after.into_iter().map(Vec::from_iter).collect()
    }

    /// Whether this stage, or one of the stages `gathers` after it, collects files in the order of bytes.
    #[must_use]
    pub fn needs_byte_order(&self, stage: StagePosition, gathers: &[StagePosition]) -> bool {
        gathers
            .iter()
            .chain([&stage])
            .any(|&at| self[at].order == Order::Bytes)
    }
}

// === impl Stage ===

impl Stage {
    /// How long a lease lasts without a renewal.
    #[must_use]
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// Whether the stage publishes files, and may overwrite earlier ones.
    #[must_use]
    pub fn replaces(&self) -> bool {
        (self.run.as_ref()).is_some_and(|run| run.replace && run.publish.is_some())
    }

    /// Whether the stage publishes files, and writes them again if they are outdated or deleted.
    #[must_use]
    pub fn restores(&self) -> bool {
        (self.run.as_ref()).is_some_and(|run| !run.write_once && run.publish.is_some())
    }

    /// Whether the stage publishes files with `replace: false`.
    pub(crate) fn is_write_once(&self) -> bool {
        (self.run.as_ref()).is_some_and(|run| run.write_once && run.publish.is_some())
    }

    /// The directory or bucket to which the stage publishes, as the records of publications name it.
    pub(crate) fn destination(&self) -> Option<&str> {
        let run = self.run.as_ref()?;
        match (&run.inputs, &run.bucket) {
            // The queue of `run --each` moves together with its outputs.
            (Some(_), _) => Some(""),
            (None, Some(bucket)) => Some(&bucket.url),
            (None, None) => run.publish.as_deref(),
        }
    }

    /// Whether the queue stores every file that the stage gets. Other stages only route files, and may drop them.
    pub(crate) fn stores_inputs(&self) -> bool {
        matches!(self.kind, Kind::Run | Kind::Gather { .. })
    }

    /// Whether the stage is a `reduce`, which collects the files of a whole submission.
    #[must_use]
    pub fn is_reduce(&self) -> bool {
        matches!(self.kind, Kind::Gather { per, .. } if per == Scope::Run)
    }
}

// === impl Order ===

impl Order {
    fn is_natural(&self) -> bool {
        *self == Self::Natural
    }
}

// === impl Retry ===

impl Default for Retry {
    fn default() -> Self {
        Self {
            max: 5,
            crashes: 3,
            base_ms: 1000,
            cap_ms: 300_000,
        }
    }
}

// === impl Property ===

impl Property {
    /// The value of the property for an item. Without a value, the text is empty.
    #[must_use]
    pub fn of(&self, item: &Item) -> String {
        match self {
            Self::Name => item.input_name().to_owned(),
            Self::Root => item.root.to_string(),
            Self::Run => item.run.to_string(),
            Self::Meta(name) => text(&item.meta, name),
        }
    }
}

/// A value of an item's metadata as text. Without such a value, the text is empty.
#[must_use]
pub fn text(meta: &Meta, name: &str) -> String {
    match meta.get(name) {
        None => String::new(),
        Some(serde_json::Value::String(text)) => text.clone(),
        Some(other) => {
            crate::exact::spelling(meta, name).map_or_else(|| other.to_string(), str::to_owned)
        }
    }
}

// === impl Condition ===

impl Condition {
    /// Whether an item fulfils this condition of a stage.
    pub(crate) fn holds(&self, stage: &Stage, item: &Item) -> bool {
        let value = stage.value_of(&self.of, item);
        self.not != self.patterns.iter().any(|pattern| matches(pattern, &value))
    }
}

/// Whether a text matches a pattern in which `*` stands for anything.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let Some(mut text) = text.strip_prefix(first) else {
        return false;
    };
    let Some((middle, last)) = rest.rsplit_once('*') else {
        return text.ends_with(rest);
    };
    for part in middle.split('*') {
        let Some(at) = text.find(part) else {
            return false;
        };
        text = &text[at + part.len()..];
    }
    text.ends_with(last)
}

//! The keys of a stage, with their defaults and their help.
//!
//! Every stage has [`StageKeys`]. Its `kind` and its `mode` decide which of the other structs are read from the same
//! mapping.

use std::collections::BTreeMap;
use std::time::Duration;

use management::settings::schema;
use management::settings::values::{
    Bytes, Deferred, Entries, FilePath, Number, Texts, Time, Union,
};
use queue::pipeline::{ExitMeaning, OnDead, Order, Retry, Scope};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::values::{
    CommandValue, ConditionValue, Cpus, KeepLog, PropertyValue, Rate, Stdin, Stdout, TimeLimit, Url,
};

#[derive(Deserialize, JsonSchema)]
pub(crate) struct StageKeys {
    /// Kind of the stage: `run`, `filter`, `split`, `shard`, `join` or `reduce`.
    #[serde(default)]
    pub(super) kind: KindName,
    /// Source stages, each as `STAGE` or `STAGE.PORT`. Without it, the stage gets the submitted files.
    #[serde(default)]
    pub(super) needs: Texts,
    /// `exec` starts the command for each item. `persistent` and `http` are for
    /// [long-running programs](#persistent-and-http-modes).
    #[serde(default)]
    pub(super) mode: ModeName,
    /// Visibility timeout: how long after a worker's last heartbeat its item is redelivered. At least `1s`.
    #[serde(default = "Time::seconds::<30>")]
    pub(super) lease: Time,
    /// Retry policy for failed attempts.
    #[serde(default)]
    pub(super) retry: RetryKeys,
    /// Property that groups items for fair scheduling: `name`, `root`, `run` or `meta.X`.
    pub(super) key: Option<PropertyValue>,
    /// Values for the keys `meta.X` that an item may lack, such as `{lang: eng}`. Without one, such an item
    /// [fails](directory.md#csv-and-json-lines).
    #[serde(default)]
    pub(super) defaults: BTreeMap<String, String>,
    /// Maximum number of running items per key. With 1, they run in order (FIFO).
    pub(super) concurrency: Option<Number<1, 1_000_000>>,
    /// Rate limit for starting items, per second (`0.5`) or per unit (`30/m`, `1000/h`).
    pub(super) rate: Option<Rate>,
    /// CPU request per item, such as `0.5` or `500m`. A worker starts only as many items as fit its machine or
    /// container.
    pub(super) cpu: Option<Cpus>,
    /// Memory request per item, such as `2GiB`. It limits concurrency as `cpu` does, to prevent
    /// OOM kills.
    pub(super) memory: Option<Bytes<0, { 1 << 50 }>>,
}

#[derive(Clone, Copy, Default, Deserialize, JsonSchema, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum KindName {
    #[default]
    Run,
    Filter,
    Split,
    Shard,
    Join,
    Reduce,
}

#[derive(Clone, Copy, Default, Deserialize, JsonSchema, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ModeName {
    #[default]
    Exec,
    Persistent,
    Http,
}

#[derive(Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct RetryKeys {
    /// Failed attempts after which an item is dead-lettered.
    pub(super) max: Number<1, 1_000_000>,
    /// Worker crashes and OOM kills after which an item is dead-lettered.
    pub(super) crashes: Number<1, 1_000_000>,
    /// Backoff after the first failure; doubles with each further one.
    pub(super) base: Time,
    /// Maximum backoff.
    pub(super) cap: Time,
}

/// For the modes `exec` and `persistent`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct CommandKeys {
    /// Program and arguments, as a list.
    #[schemars(with = "Option<Vec<String>>", length(min = 1))]
    pub(super) run: Option<CommandValue>,
}

/// For the mode `http`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct ServerKeys {
    /// Only with `mode: http`: URL of the server that gets the items.
    pub(super) url: Url,
}

/// For a stage with a command or a server.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct RunKeys {
    /// With `stdin: in`, the command reads the file from standard input.
    pub(super) stdin: Option<Stdin>,
    /// With `stdout: out`, the command writes the result to standard output.
    pub(super) stdout: Option<Stdout>,
    /// Directory or [bucket](several-hosts.md#results-in-a-bucket) for the results. `~/` is the home directory; other relative
    /// paths start at the configuration file's directory. Without `publish`, the queue
    /// [stores them](#results-and-blobs).
    pub(super) publish: Option<Deferred<FilePath>>,
    /// With `true`, results overwrite any file in `publish`. With `false`, they neither overwrite nor restore one.
    /// Without this key, a stage [overwrites only its own output](limits.md#your-files) of the same input.
    pub(super) replace: Option<bool>,
    /// List of [further files](pipelines.md#depend-on-scripts-and-reference-files), directories or globs. The stage
    /// reruns when their content changes. Relative paths start at the configuration file's directory.
    pub(super) deps: Option<Deferred<Vec<FilePath>>>,
    /// Time limit for a command. `0s` means no limit.
    #[schemars(extend("default" = "none"))]
    pub(super) timeout: Option<TimeLimit>,
    /// Time from `SIGTERM` to `SIGKILL` when a command is stopped.
    #[serde(default = "Time::seconds::<10>")]
    pub(super) grace: Time,
    /// `keep` stores the whole output of the command, for `logs ITEM`. `end` stores only its end.
    #[serde(default)]
    pub(super) logs: KeepLog,
    /// Additional environment variables.
    #[serde(default)]
    pub(super) env: BTreeMap<String, String>,
    /// Overrides for [exit codes](#exit-codes-and-retries), such as `{3: ok, 10-19: dead}`.
    #[serde(default)]
    pub(super) exit_codes: Entries<ExitMeaning>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct FilterKeys {
    /// Condition for the files that are passed on, such as `name=*.png|*.jpg`.
    pub(super) when: ConditionValue,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct SplitKeys {
    /// A condition for each port, such as `images: "name=*.png"`.
    pub(super) route: Entries<ConditionValue>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct ShardKeys {
    /// Number of ports.
    pub(super) n: Number<1, 1000>,
    /// Property that decides the port of a file: `name`, `root`, `run` or `meta.NAME`.
    #[schemars(extend("default" = "root"))]
    pub(super) by: Option<PropertyValue>,
}

/// For the kinds `join` and `reduce`.
#[derive(Deserialize, JsonSchema)]
pub(super) struct GatherKeys {
    /// Which files are collected together. The default is `root` for `join`, and `run` for `reduce`.
    pub(super) by: Option<Scope>,
    /// What the stage does when one of its parts is dead-lettered.
    #[serde(default)]
    pub(super) on_dead: OnDead,
    /// The command gets this many files at a time, and then its own results.
    pub(super) fan: Option<Number<2, 10_000>>,
    /// How the names of the collected files are sorted.
    #[serde(default)]
    pub(super) order: Order,
    /// Whether the command gets the collected files under their relative names, instead of numbered.
    #[serde(default)]
    pub(super) keep_names: bool,
}

impl Default for RetryKeys {
    fn default() -> Self {
        let default = Retry::default();
        Self {
            max: Number(default.max as usize),
            crashes: Number(default.crashes as usize),
            base: Time(Duration::from_millis(default.base_ms)),
            cap: Time(Duration::from_millis(default.cap_ms)),
        }
    }
}

/// Stands for a stage of any kind in the schema.
pub(crate) enum AnyStage {}

schema!(AnyStage, any_stage);

fn any_stage(generator: &mut SchemaGenerator) -> Schema {
    fn stage(generator: &mut SchemaGenerator) -> Union<'_> {
        Union::of::<StageKeys>(generator)
    }
    fn with_command(generator: &mut SchemaGenerator) -> Union<'_> {
        let stage = stage(generator).maybe::<CommandKeys>();
        stage.maybe::<ServerKeys>().and::<RunKeys>()
    }

    let kinds = [
        with_command(generator).when("kind", &["run"]).schema(),
        stage(generator)
            .and::<FilterKeys>()
            .when("kind", &["filter"])
            .schema(),
        stage(generator)
            .and::<SplitKeys>()
            .when("kind", &["split"])
            .schema(),
        stage(generator)
            .and::<ShardKeys>()
            .when("kind", &["shard"])
            .schema(),
        with_command(generator)
            .and::<GatherKeys>()
            .when("kind", &["join", "reduce"])
            .schema(),
    ];
    json_schema!({ "anyOf": kinds })
}

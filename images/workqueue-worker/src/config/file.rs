//! The configuration file: a pipeline in the order in which files flow.

use std::path::Path;
use std::time::Duration;

use management::settings::values::{Deferred, Entries, Time};
use management::settings::yaml::{Node, read_file};
use management::settings::{
    Field, FileSettings, ProcessEnvironment, key_names, scalar, yaml_settings_beside,
};
use management::{ConfigError, Location};
use object_storage::{StoreConfig, StoreKeys};
use queue::StageName;
use queue::pipeline::{INPUT_RETENTION, Kind, Pipeline, Stage};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::notify::NotifyKeys;
use super::stage;
use super::stage::keys::AnyStage;
use crate::inputs::deps;

const STAGES_MAX: usize = 1000;

/// The configuration file of workqueue-worker.
#[derive(Deserialize, JsonSchema)]
pub(super) struct FileKeys {
    /// Name of the pipeline.
    #[serde(default)]
    pipeline: PipelineName,
    /// The stages, by name.
    #[schemars(extend("minProperties" = 1, "maxProperties" = STAGES_MAX))]
    stages: Deferred<Entries<AnyStage>>,
    /// How long the queue keeps items.
    #[serde(default)]
    retention: RetentionKeys,
    /// Object store for files that are too large to store inline. The default is the state directory.
    blobs: Option<Deferred<StoreKeys>>,
    /// Commands or webhooks to notify of events.
    notify: Option<Deferred<NotifyKeys>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "ItemRetentionKeys")]
struct RetentionKeys {
    /// Finished items are removed after this time.
    done: Time,
    /// `submit` skips a finished file, object or row for this time after it has last seen it.
    inputs: Time,
}

scalar!(
    #[derive(Serialize)]
    PipelineName(String),
    stage::NAME,
    stage::name
);

impl Default for PipelineName {
    fn default() -> Self {
        Self("main".to_owned())
    }
}

impl Default for RetentionKeys {
    fn default() -> Self {
        Self {
            done: Time::seconds::<{ 24 * 3600 }>(),
            inputs: Time::seconds::<{ INPUT_RETENTION.as_secs() }>(),
        }
    }
}

/// The content of the configuration file.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    /// The stages.
    pub(crate) pipeline: Pipeline,
    /// Retention of finished items, in milliseconds.
    pub(crate) retention: Duration,
    /// Store for files that are too large to be inline. `None` means the state directory.
    pub(crate) blobs: Option<StoreConfig>,
}

/// The flags of a file, for `management`.
pub(crate) fn read_settings(path: &Path) -> Result<FileSettings, ConfigError> {
    yaml_settings_beside(path, key_names::<FileKeys>())
}

impl Config {
    /// Reads the file that `--config` names.
    pub(crate) fn load(path: Option<&Path>) -> Result<Self, ConfigError> {
        let Some(path) = path else {
            let message = "no pipeline given; use `--config FILE`, or `run --each IN OUT -- \
                           COMMAND` for the files of one directory. In a container, mount the file at \
                           /etc/workqueue-worker/pipeline.yml";
            return Err(ConfigError::message(Location::Start, message));
        };
        let root = Node::parse(path, &read_file(path)?)?;
        Self::read(&Field::top(path, &root))
    }

    /// Does the same as [`Config::load`], and checks that the files of `deps` exist.
    pub(crate) fn load_with_deps(path: Option<&Path>) -> Result<Self, ConfigError> {
        let config = Self::load(path)?;
        deps::ensure_exist(&config.pipeline).map_err(|error| {
            let file = path.unwrap_or(Path::new("")).display();
            ConfigError::message(Location::Start, format!("{file}: {error}"))
        })?;
        Ok(config)
    }

    fn read(top: &Field<'_>) -> Result<Self, ConfigError> {
        top.require(
            "stages",
            "the stages of the pipeline, such as `copy: {run: [cp, \"{in}\", \"{out}\"]}`",
        )?;
        let keys: FileKeys = top.deserialize()?;
        let fields = keys.stages.field(top).entries()?;
        if fields.is_empty() || fields.len() > STAGES_MAX {
            let found = format!("{} stages", fields.len());
            return Err(top.unexpected(found, format!("from 1 to {STAGES_MAX} stages")));
        }
        let mut stages = Vec::new();
        for (key, field) in &fields {
            let name =
                stage::name(&key.text).ok_or_else(|| field.unexpected(&key.text, stage::NAME))?;
            stages.push((stage::read(name, field)?, field));
        }
        let mut stages = sorted(stages)?;
        mark_passed_on(&mut stages);
        let mut pipeline = Pipeline::new(&keys.pipeline.0, stages);
        pipeline.input_retention = Some(Duration::from_millis(keys.retention.inputs.millis()));
        if let Some(notify) = keys.notify {
            pipeline.notify = super::notify::read(&notify.field(top))?;
        }
        if let Some(retention) = top.get("retention") {
            retention.finish()?;
        }

        let store = |blobs: Deferred<_>| StoreConfig::read(&blobs.field(top), &ProcessEnvironment);
        Ok(Self {
            pipeline,
            retention: Duration::from_millis(keys.retention.done.millis()),
            blobs: keys.blobs.map(store).transpose()?,
        })
    }
}

/// Lets the queue store the results that go to a bucket and to other stages, whose workers may not reach the bucket.
fn mark_passed_on(stages: &mut [Stage]) {
    let needed: Vec<StageName> = stages
        .iter()
        .flat_map(|stage| &stage.needs)
        .map(|need| need.stage.clone())
        .collect();
    for stage in stages {
        if let Some(bucket) = stage.run.as_mut().and_then(|run| run.bucket.as_mut()) {
            bucket.is_passed_on = needed.contains(&stage.name);
        }
    }
}

/// Validates the `needs` of all stages, and sorts the stages topologically.
fn sorted(mut left: Vec<(Stage, &Field<'_>)>) -> Result<Vec<Stage>, ConfigError> {
    let names: Vec<StageName> = left.iter().map(|(stage, _)| stage.name.clone()).collect();
    for (stage, field) in &left {
        for need in &stage.needs {
            let needs = field.at("needs");
            let of = left.iter().find(|(it, _)| it.name == need.stage);
            let Some((of, _)) = of else {
                let expected = format!("one of the stages {}", names.join(", "));
                return Err(needs.unexpected(need.stage.as_str(), expected));
            };
            let Some(port) = &need.port else { continue };
            let ports: Vec<String> = match &of.kind {
                Kind::Run => continue,
                Kind::Split(ports) => ports.iter().map(|(port, _)| port.clone()).collect(),
                Kind::Shard { ports, .. } => (0..*ports).map(|port| port.to_string()).collect(),
                Kind::Filter(_) | Kind::Gather { .. } => Vec::new(),
            };
            if !ports.contains(port) {
                let expected = match ports.len() {
                    0 => format!(
                        "`{}` without a port, because that stage has no ports",
                        need.stage
                    ),
                    _ => format!("one of its ports {}", ports.join(", ")),
                };
                return Err(needs.unexpected(format!("{}.{port}", need.stage), expected));
            }
        }
    }
    let mut stages: Vec<Stage> = Vec::new();
    while !left.is_empty() {
        let known = |name: &StageName| stages.iter().any(|stage| stage.name == *name);
        let next = left
            .iter()
            .position(|(it, _)| it.needs.iter().all(|need| known(&need.stage)));
        let Some(next) = next else {
            let names: Vec<&str> = left.iter().map(|(stage, _)| stage.name.as_str()).collect();
            let field = left[0].1;
            let message = format!("these stages form a dependency cycle: {}", names.join(", "));
            return Err(field.at("needs").error(message));
        };
        stages.push(left.remove(next).0);
    }
    Ok(stages)
}

#[cfg(test)]
mod tests;

//! Keeps the processes of a queue on the same settings: the owner stores its own, and the others compare theirs.
//!
//! During a rolling change, processes have different versions of the pipeline. The version that was loaded last stays
//! in use, so a process with an earlier one serves the queue with the pipeline that it finds on the server.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use queue::pipeline::Pipeline;
use redis::cmd;
use timestamps::WallMs;
use tracing::{error, warn};

use super::description::{Description, Fields};
use super::settings::{BlobLocation, Differences, LoadedPipeline, Settings};
use super::{READ_WITHIN, RedisRecords, Transaction, keys, store_flag_error};

const LOG_TARGET: &str = "workqueue_worker::store::redis::membership";

/// A process that serves the queue, or is ready to. `export` and `import` have no settings.
pub(super) struct Member {
    settings: Settings,
    /// The pipeline in the file of this process.
    pipeline: Pipeline,
    /// The settings with which the queue is served, as far as they are known.
    queue_settings: Option<Settings>,
    /// The pipeline with which this process serves the queue, as JSON. Empty while another process does.
    served_pipeline: String,
}

impl RedisRecords {
    /// Sets the settings of this process.
    ///
    /// # Errors
    /// The server cannot be used, or the settings do not fit the queue ([`settings::ConfigError`]).
    pub(crate) fn join(
        &mut self,
        pipeline: &Pipeline,
        blobs: BlobLocation,
        retention: Duration,
    ) -> Result<()> {
        let stored = self.describe()?;
        let loaded = loaded_now(pipeline, &stored);
        let settings = Settings::new(loaded, blobs, retention, self.config.durability);

        let mut objection = self.objection_to_name(&settings.pipeline, &stored);
        if objection.is_none() && self.has_other_owner(&stored) {
            let owner_settings = stored.settings.as_ref();
            objection = owner_settings.and_then(|owner| settings.objection_to_joining(owner));
        }
        if let Some(objection) = objection {
            return Err(store_flag_error(objection).into());
        }

        self.member = Some(Member {
            settings,
            pipeline: pipeline.clone(),
            queue_settings: None,
            served_pipeline: String::new(),
        });
        Ok(())
    }

    /// Replaces the pipeline of this process.
    ///
    /// # Errors
    /// The server cannot be used, or the pipeline belongs to another queue.
    pub(crate) fn reload(&mut self, pipeline: &Pipeline) -> Result<()> {
        let stored = self.describe()?;
        let loaded = loaded_now(pipeline, &stored);
        if let Some(objection) = self.objection_to_name(&loaded, &stored) {
            bail!(objection);
        }
        if let Some(member) = &mut self.member {
            member.settings.pipeline = loaded;
            member.pipeline = pipeline.clone();
        }
        Ok(())
    }

    /// Notes the settings of the queue on the server.
    ///
    /// # Errors
    /// The queue has another pipeline, so this process must neither use it nor take it over.
    pub(crate) fn compare_settings(&mut self, stored: &Description) -> Result<()> {
        let own_pipeline = self.member.as_ref().map(|member| &member.settings.pipeline);
        if let Some(objection) = own_pipeline.and_then(|own| self.objection_to_name(own, stored)) {
            bail!(objection);
        }
        if let Some(member) = &mut self.member {
            member.queue_settings.clone_from(&stored.settings);
            member.served_pipeline.clear();
        }
        Ok(())
    }

    /// Only the last owner, or its successor in the same state directory, may give the pipeline another name.
    fn objection_to_name(&self, own: &LoadedPipeline, stored: &Description) -> Option<String> {
        if self.was_owned_from_here(stored) {
            return None;
        }
        own.objection(&stored.settings.as_ref()?.pipeline)
    }

    /// How the settings of this process differ from those of the queue. `None` if the owner does not store them.
    pub(crate) fn differences(&self) -> Option<Differences> {
        let member = self.member.as_ref()?;
        Some(member.settings.differences(member.queue_settings.as_ref()?))
    }

    /// The pipeline with which this process must serve the queue after it has taken over.
    ///
    /// # Errors
    /// The server cannot be used, or its pipeline cannot be read.
    pub(crate) fn pipeline_to_serve(&mut self) -> Result<Option<Pipeline>> {
        let Some(member) = &self.member else {
            return Ok(None);
        };
        let own = &member.settings.pipeline;
        let queue_settings = member.queue_settings.as_ref();
        if !queue_settings.is_some_and(|queue| own.is_replaced_by(&queue.pipeline)) {
            return Ok(Some(member.pipeline.clone()));
        }

        let key = keys::description(&self.config.prefix);
        let text: Option<String> = self.server.call(READ_WITHIN, |connection| {
            cmd("HGET").arg(&key).arg("pipeline").query(connection)
        })?;
        let Some(text) = text.filter(|text| !text.is_empty()) else {
            // The server has lost its keys since the settings were read.
            return Ok(Some(member.pipeline.clone()));
        };
        let mut pipeline: Pipeline = serde_json::from_str(&text).context(
            "this process cannot read the pipeline that another one has stored on Redis; upgrade this \
             program, and give it the same pipeline file",
        )?;
        // Webhooks are secrets, which the server does not get.
        pipeline.notify = member.pipeline.notify.clone();
        Ok(Some(pipeline))
    }

    /// Stores the settings of this process, which serves the queue with this pipeline.
    ///
    /// # Errors
    /// The server cannot be used, or another process has taken over.
    pub(crate) fn publish(&mut self, pipeline: &Pipeline) -> Result<()> {
        let Some(member) = &mut self.member else {
            return Ok(());
        };
        let mut settings = member.settings.clone();
        if let Some(previous) = &member.queue_settings {
            if previous.pipeline.version == pipeline.version {
                settings.pipeline = LoadedPipeline::new(pipeline, previous.pipeline.loaded_at);
            }
            log_changes(previous, &settings);
        }
        member.queue_settings = Some(settings);
        member.served_pipeline = serde_json::to_string(pipeline)?;

        let transaction = Transaction {
            fields: self.settings_fields()?,
            ..Transaction::default()
        };
        self.commit_opening(transaction)
    }

    /// The fields of the description with the settings under which this process has served the queue, if it has.
    pub(super) fn settings_fields(&self) -> Result<Fields> {
        let member = self.member.as_ref();
        let Some(member) = member.filter(|member| !member.served_pipeline.is_empty()) else {
            return Ok(Fields::new());
        };
        Ok(vec![
            ("settings", serde_json::to_string(&member.queue_settings)?),
            ("pipeline", member.served_pipeline.clone()),
        ])
    }
}

/// Marks a pipeline as later than that of the queue, even if the clock of the server was set back.
fn loaded_now(pipeline: &Pipeline, stored: &Description) -> LoadedPipeline {
    let queue_loaded_at = stored
        .settings
        .as_ref()
        .map_or(WallMs::ZERO, |queue| queue.pipeline.loaded_at);
    LoadedPipeline::new(
        pipeline,
        stored.now.max(queue_loaded_at + Duration::from_millis(1)),
    )
}

fn log_changes(previous: &Settings, settings: &Settings) {
    if previous.pipeline.version != settings.pipeline.version {
        warn!(
            target: LOG_TARGET,
            previous = previous.pipeline.version,
            version = settings.pipeline.version,
            "switching the queue to the pipeline version that this process has loaded"
        );
    }
    if settings.blobs.difference(&previous.blobs).is_some() {
        error!(
            target: LOG_TARGET,
            previous = previous.blobs.url,
            store = settings.blobs.url,
            "this process has another store for files above 32 KiB (blobs) than the last one; copy the blobs to it, \
             because items whose blobs are missing are dead-lettered"
        );
    }
}

//! Compares the settings of a process with those of the process that has served the queue last.

use std::time::Duration;

use queue::StageName;
use queue::pipeline::Pipeline;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::Durability;

/// Name of a pipeline whose file has no key `pipeline`.
const DEFAULT_NAME: &str = "main";

/// The settings that all processes of a queue must share. The owner stores them beside its lease.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct Settings {
    pub(super) pipeline: LoadedPipeline,
    pub(super) blobs: BlobLocation,
    keep_ms: u64,
    durability: String,
}

/// Identifies a pipeline.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(super) struct LoadedPipeline {
    name: String,
    pub(super) version: String,
    stages: Vec<StageName>,
    /// When a process has read the pipeline from its file, by the clock of the Redis server.
    #[serde(rename = "loaded_ms")]
    pub(super) loaded_at: WallMs,
}

/// Where a process stores blobs.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct BlobLocation {
    /// URL of the bucket or directory, without secrets.
    pub url: String,
    /// Random name that is stored in a directory. Two machines may have different directories at one path, or one
    /// directory at different paths.
    #[serde(rename = "folder_id")]
    pub dir_id: Option<String>,
    /// Whether the file of the pipeline has the key `blobs`.
    pub is_configured: bool,
}

/// How the settings of this process differ from those with which the queue is served.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Differences {
    /// Set if the pipeline of this process is not the one in use. Like the other fields, it holds the explanation.
    pub pipeline: Option<String>,
    /// Set if the owner could not read the blobs that this process would store.
    pub blobs: Option<String>,
    /// Settings that would change if this process took over.
    pub others: Vec<String>,
}

// === impl Settings ===

impl Settings {
    pub(super) fn new(
        pipeline: LoadedPipeline,
        blobs: BlobLocation,
        retention: Duration,
        durability: Durability,
    ) -> Self {
        Self {
            pipeline,
            blobs,
            keep_ms: u64::try_from(retention.as_millis()).unwrap_or(u64::MAX),
            durability: durability.to_string(),
        }
    }

    /// Why a process with these settings must not start beside the running `owner`.
    pub(super) fn objection_to_joining(&self, owner: &Self) -> Option<String> {
        let own_stages = &self.pipeline.stages;
        let owner_stages = &owner.pipeline.stages;
        let has_common_stage = own_stages.iter().any(|stage| owner_stages.contains(stage));
        if self.pipeline.name == DEFAULT_NAME && !has_common_stage {
            return Some(format!(
                "another process serves a pipeline with the stages {}, and this process has none of them; \
                 give each queue its own --redis-prefix. To replace all stages of a queue, reload its \
                 processes, or stop them first",
                owner_stages.join(", ")
            ));
        }

        // Two processes without `blobs` can still share a queue of small files.
        if self.blobs.is_configured || owner.blobs.is_configured {
            return self.blobs.difference(&owner.blobs);
        }
        None
    }

    pub(super) fn differences(&self, queue: &Self) -> Differences {
        let mut others = Vec::new();
        if self.keep_ms != queue.keep_ms {
            others.push(format!(
                "`retention.done` is {} seconds for this process, and {} seconds for the one that serves the queue",
                self.keep_ms / 1000,
                queue.keep_ms / 1000
            ));
        }
        if self.durability != queue.durability {
            others.push(format!(
                "--redis-durability is {} for this process, and {} for the one that serves the queue",
                self.durability, queue.durability
            ));
        }
        Differences {
            pipeline: self.pipeline.difference(&queue.pipeline),
            blobs: self.blobs.difference(&queue.blobs),
            others,
        }
    }
}

// === impl LoadedPipeline ===

impl LoadedPipeline {
    pub(super) fn new(pipeline: &Pipeline, loaded_at: WallMs) -> Self {
        let stages = pipeline.stages.iter().map(|stage| stage.name.clone());
        Self {
            name: pipeline.name.clone(),
            version: pipeline.version.clone(),
            stages: stages.collect(),
            loaded_at,
        }
    }

    /// Why this pipeline belongs to another queue.
    pub(super) fn objection(&self, queue: &Self) -> Option<String> {
        (self.name != queue.name).then(|| other_pipeline(&self.name, &queue.name))
    }

    /// Whether the queue has got another version since this one was loaded.
    pub(super) fn is_replaced_by(&self, queue: &Self) -> bool {
        self.version != queue.version && self.loaded_at < queue.loaded_at
    }

    fn difference(&self, queue: &Self) -> Option<String> {
        if self.version == queue.version {
            return None;
        }
        let consequence = if self.is_replaced_by(queue) {
            "which was loaded later and stays in use; update the file of this process and reload it"
        } else {
            "until this process takes over or the one that serves the queue is reloaded"
        };
        Some(format!(
            "this process has version {} of the pipeline, but the queue runs version {}, {consequence}",
            self.version, queue.version
        ))
    }
}

/// Why a process with the pipeline `own_name` must not use a queue.
pub fn other_pipeline(own_name: &str, queue_name: &str) -> String {
    format!(
        "the queue on Redis belongs to the pipeline `{queue_name}`, and this process has the pipeline `{own_name}`; \
         give each queue its own --redis-prefix. To rename a pipeline, reload the process that serves it first"
    )
}

// === impl BlobLocation ===

impl BlobLocation {
    pub(super) fn difference(&self, queue: &Self) -> Option<String> {
        let is_same = match (&self.dir_id, &queue.dir_id) {
            (Some(own_id), Some(queue_id)) => own_id == queue_id,
            _ => self.url == queue.url,
        };
        if is_same {
            return None;
        }
        let own_location = if self.url == queue.url {
            "another directory with the same path"
        } else {
            &self.url
        };
        Some(format!(
            "the queue stores files above 32 KiB (blobs) in {}, but this process has {own_location}; set `blobs` to the \
             same store for all processes, and stop all of them to change it",
            queue.url
        ))
    }
}

// === impl Differences ===

impl Differences {
    /// All differences as sentences.
    pub fn all(&self) -> impl Iterator<Item = &str> {
        let all = self.pipeline.iter().chain(&self.blobs).chain(&self.others);
        all.map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(name: &str, stages: &[&str]) -> Settings {
        let pipeline = LoadedPipeline {
            name: name.to_owned(),
            version: stages.concat(),
            stages: stages.iter().copied().map(StageName::from).collect(),
            loaded_at: WallMs::ZERO,
        };
        let blobs = place("file:///blobs", Some("id"));
        Settings::new(
            pipeline,
            blobs,
            Duration::from_millis(1000),
            Durability::Async,
        )
    }

    fn place(url: &str, dir_id: Option<&str>) -> BlobLocation {
        BlobLocation {
            url: url.to_owned(),
            dir_id: dir_id.map(str::to_owned),
            is_configured: true,
        }
    }

    #[test]
    fn pipelines_without_a_name_need_a_common_stage() {
        let may_join = |name, stages| {
            let owner = settings(name, &["resize", "pack"]);
            let objection = settings(name, stages).objection_to_joining(&owner);
            objection.is_none()
        };
        assert!(may_join("main", &["resize", "zip"]));
        assert!(!may_join("main", &["invoices"]));
        assert!(may_join("photos", &["renamed"]));
    }

    #[test]
    fn directories_are_compared_by_their_ids_and_buckets_by_their_urls() {
        let dir = place("file:///blobs", Some("id"));
        let bucket = place("s3://bucket/a", None);
        for (own, queue, is_same) in [
            (place("file:///mounted", Some("id")), &dir, true),
            (place("file:///blobs", Some("other")), &dir, false),
            (place("s3://bucket/a", None), &dir, false),
            (place("s3://bucket/a", None), &bucket, true),
            (place("s3://bucket/b", None), &bucket, false),
        ] {
            assert_eq!(own.difference(queue).is_none(), is_same, "{own:?}");
        }
    }

    #[test]
    fn each_setting_that_differs_is_named() {
        let queue = settings("photos", &["resize"]);
        assert_eq!(queue.differences(&queue), Differences::default());

        let pipeline = settings("photos", &["resize", "pack"]).pipeline;
        let blobs = place("s3://bucket", None);
        let own = Settings::new(
            pipeline,
            blobs,
            Duration::from_millis(2000),
            Durability::Replicas(1),
        );
        let differences = own.differences(&queue);
        let sentences: Vec<&str> = differences.all().collect();
        let expected = ["version resizepack", "s3://bucket", "retention", "wait:1"];
        assert_eq!(sentences.len(), expected.len());
        for (sentence, word) in sentences.iter().zip(expected) {
            assert!(sentence.contains(word), "{sentence}");
        }
    }
}

//! Uploads the outputs of a command to the bucket `publish`, without replacing objects that must stay.
//!
//! The metadata of each object says which item has made it. After a crash, the next attempt of this item replaces
//! the object, so each result is there once. The other rules are those for directories, in [`super::publish`].

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Error, Result, bail, ensure};
use aws_lc_rs::digest;
use futures_util::TryStreamExt;
use object_storage::{Problem, ProblemKind};
use object_store::path::Path as Key;
use object_store::{Attribute, Attributes, GetResult, ObjectStoreExt, PutMode, PutOptions};
use parking_lot::Mutex;
use queue::Digest;
use queue::name::{encoded, hash};
use tokio::fs::File;
use tokio::io::AsyncReadExt;

use super::Attempt;
use super::publish::{Conflict, is_own_output, submitted_name};
use crate::storage::blobs::{StoreKind, chunks, upload};
use crate::storage::bucket::{Bucket, ITEM, StoreError, with_retries};
use crate::transfer_pool::Sender;

/// Names of the metadata with checksums of the submission and of the name of the submitted file.
const RUN: &str = "wqrun";
const INPUT: &str = "wqinput";
/// Name of the metadata with the name of the submitted file, for messages. Hex digits are valid in every store.
const INPUT_NAME: &str = "wqname";
const INPUT_NAME_BYTES_MAX: usize = 255;

/// The buckets of all stages, by their URLs. They keep connections and credentials between items.
static BUCKETS: Mutex<BTreeMap<String, Arc<Bucket>>> = Mutex::new(BTreeMap::new());

/// Publishes the outputs of one attempt.
pub(super) struct BucketTarget<'a> {
    attempt: &'a Attempt<'a>,
    bucket: Arc<Bucket>,
    /// The metadata of new objects.
    origin: Attributes,
}

/// An output that the bucket lacks.
pub(super) struct Upload<'a> {
    from: &'a Path,
    key: Key,
    mode: PutMode,
}

/// The object in the place of an output.
enum Existing {
    Nothing,
    SameContent,
    Replaceable,
    /// Other content, and the stage lacks `replace: true`.
    Protected,
}

/// A failure of the bucket that may pass. The item returns to the queue without the loss of an attempt.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct StoreOutage(String);

// === impl BucketTarget ===

impl<'a> BucketTarget<'a> {
    pub(super) fn open(attempt: &'a Attempt<'a>, url: &str) -> Result<Self> {
        let _entered = attempt.executors.runtime.enter();
        let mut buckets = BUCKETS.lock();
        if !buckets.contains_key(url) {
            buckets.insert(url.to_owned(), Arc::new(Bucket::open(url)?));
        }

        let item = attempt.item;
        let identity = format!("{} {}", item.id, item.created_at.ticks());
        let origin = [
            (ITEM, identity.as_str()),
            (RUN, &item.run),
            (INPUT, submitted_name(item)),
        ];
        let origin = origin.map(|(name, text)| {
            let checksum = format!("{:016x}", hash(text));
            (Attribute::Metadata(name.into()), checksum)
        });
        let name: Vec<u8> = submitted_name(item)
            .bytes()
            .take(INPUT_NAME_BYTES_MAX)
            .collect();
        let name = (Attribute::Metadata(INPUT_NAME.into()), hex::encode(name));
        Ok(Self {
            attempt,
            bucket: Arc::clone(&buckets[url]),
            origin: origin.into_iter().chain([name]).collect(),
        })
    }

    /// Decides how each output, given by its path and its name, is uploaded. Fails if an object must stay.
    pub(super) fn check<'p>(&self, outputs: &[(&'p Path, &Path)]) -> Result<Vec<Upload<'p>>> {
        let mut uploads = Vec::with_capacity(outputs.len());
        for (from, name) in outputs {
            let key = self.key(name)?;
            let mode = self
                .mode(from, name, &key)
                .map_err(|error| self.explained(error, &key))?;
            uploads.extend(mode.map(|mode| Upload { from, key, mode }));
        }
        Ok(uploads)
    }

    pub(super) fn publish(&self, uploads: Vec<Upload<'_>>) -> Result<()> {
        let runtime = &self.attempt.executors.runtime;
        for Upload { from, key, mode } in uploads {
            let uploaded = runtime.block_on(with_retries(async || {
                self.upload(from, &key, mode.clone()).await
            }));
            uploaded.map_err(|error| self.explained(error, &key))?;
        }
        Ok(())
    }

    /// The encoded URL of an output.
    pub(super) fn url(&self, name: &Path) -> Result<String> {
        Ok(encoded(self.bucket.url_of(&self.key(name)?).as_bytes()))
    }

    fn key(&self, name: &Path) -> Result<Key> {
        name.to_str().and_then(|name| self.bucket.key(name)).with_context(|| {
            format!(
                "invalid name {name:?} of an output: buckets need UTF-8 without control characters"
            )
        })
    }

    /// How an output may be uploaded. Returns `None` if the bucket has it already.
    fn mode(&self, from: &Path, name: &Path, key: &Key) -> Result<Option<PutMode>> {
        let runtime = &self.attempt.executors.runtime;
        match runtime.block_on(with_retries(async || self.existing(from, key).await))? {
            Existing::Nothing => Ok(Some(PutMode::Create)),
            Existing::SameContent => Ok(None),
            Existing::Replaceable => Ok(Some(PutMode::Overwrite)),
            Existing::Protected => {
                let digest = runtime.block_on(with_retries(async || self.sha256(key).await))?;
                ensure!(is_own_output(self.attempt, name, digest), protected());
                Ok(Some(PutMode::Overwrite))
            }
        }
    }

    async fn sha256(&self, key: &Key) -> Result<Digest> {
        let mut content = self.bucket.store.get(key).await?.into_stream();
        let mut hasher = digest::Context::new(&digest::SHA256);
        while let Some(chunk) = content.try_next().await? {
            hasher.update(&chunk);
        }
        Ok(hex::encode(hasher.finish()).into())
    }

    async fn existing(&self, from: &Path, key: &Key) -> Result<Existing> {
        let existing = match self.bucket.store.get(key).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(Existing::Nothing),
            existing => existing?,
        };
        let [is_same_item, is_same_submission, is_same_input] = [ITEM, RUN, INPUT].map(|name| {
            let name = Attribute::Metadata(name.into());
            existing.attributes.get(&name) == self.origin.get(&name)
        });
        let owner = existing
            .attributes
            .get(&Attribute::Metadata(INPUT_NAME.into()));
        let owner = owner.and_then(|name| hex::decode(name.as_bytes()).ok());
        if has_content(existing, from).await? {
            return Ok(Existing::SameContent);
        }
        if is_same_submission && !is_same_input {
            let owner =
                owner.map_or_default(|name| format!(", {}", String::from_utf8_lossy(&name)));
            bail!(Conflict(format!(
                "the object is the result of another file of the same submission{owner}; give each file a result of its own, \
     for example by {{out}}.jpg instead of {{out.}}.jpg"
            )));
        }
        let run = self.attempt.run;
        Ok(match is_same_item || (run.replace && !run.write_once) {
            true => Existing::Replaceable,
            false => Existing::Protected,
        })
    }

    async fn upload(&self, from: &Path, key: &Key, mode: PutMode) -> Result<()> {
        let Err(error) = self.put(from, key, mode).await else {
            return Ok(());
        };
        match error.downcast_ref().map(|error| Problem::new(error).kind) {
            // Another worker may have been quicker, or the store cannot create objects on a condition.
            Some(ProblemKind::Exists | ProblemKind::NotSupported) => {
                match self.existing(from, key).await? {
                    Existing::Nothing | Existing::Replaceable => {
                        self.put(from, key, PutMode::Overwrite).await
                    }
                    Existing::SameContent => Ok(()),
                    Existing::Protected => Err(protected().into()),
                }
            }
            _ => Err(error),
        }
    }

    async fn put(&self, from: &Path, key: &Key, mode: PutMode) -> Result<()> {
        let file = File::open(from).await?;
        let length = file.metadata().await?.len();
        let mut attributes = self.origin.clone();
        let content_type = mime_guess::from_path(from)
            .first_raw()
            .unwrap_or("application/octet-stream");
        attributes.insert(Attribute::ContentType, content_type.into());
        let options = PutOptions {
            mode,
            attributes,
            ..PutOptions::default()
        };
        upload(
            &self.bucket.store,
            StoreKind::Bucket,
            Sender::Local,
            key,
            options,
            Some(length),
            chunks(file),
        )
        .await
    }

    fn explained(&self, error: Error, key: &Key) -> Error {
        let failed = format!("publishing {} failed", self.bucket.url_of(key));
        let may_pass = |error: &StoreError| {
            error.is_transient() || error.is_unauthenticated && self.attempt.executors.is_service
        };
        if error.downcast_ref().is_some_and(may_pass) {
            return StoreOutage(format!("{failed}: {error}")).into();
        }
        error.context(failed)
    }
}

fn protected() -> Conflict {
    let reason = "the object already exists with different content; add `replace: true` to the stage to replace such objects";
    Conflict(reason.to_owned())
}

/// Whether an object has the same bytes as a file.
async fn has_content(object: GetResult, path: &Path) -> Result<bool> {
    let mut file = File::open(path).await?;
    if file.metadata().await?.len() != object.meta.size {
        return Ok(false);
    }
    let mut content = object.into_stream();
    let mut expected = Vec::new();
    while let Some(chunk) = content.try_next().await? {
        expected.resize(chunk.len(), 0);
        file.read_exact(&mut expected).await?;
        if chunk != expected {
            return Ok(false);
        }
    }
    Ok(true)
}

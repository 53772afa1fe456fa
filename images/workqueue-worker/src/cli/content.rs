//! Brings the content of inputs to the queue: small texts in the request, others as blobs.

use anyhow::{Context, Result};
use futures_util::{StreamExt, TryStreamExt, stream};
use queue::call::Payload;
use queue::name::hash;
use queue::{Content, ItemId};
use reqwest::Body;
use tokio::time::sleep;

use super::Submitter;
use super::inputs::{Input, Origin};
use crate::protocol::blobs::{BLOB_AGE, KEEP_MARKER, allow_existing};
use crate::protocol::calls::SUBMITTED;
use crate::worker::attempt::{INLINE_BYTES_MAX, inline};

/// How many files are downloaded or uploaded at the same time.
const TRANSFERS_MAX: usize = 8;
/// A longer name is left out of a key. With three characters for each byte, it might not fit into a file name.
const NAME_BYTES_MAX: usize = 75;

/// An input, and the key of its blob.
pub(super) type StoredInput<'a> = (&'a Input, &'a str);

/// Error: the content of one input did not reach the queue.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct UploadFailed {
    pub(super) input: ItemId,
    message: String,
}

impl Submitter {
    /// The contents of inputs as the queue gets them. `unique_name` is a name that no other call has.
    pub(super) async fn contents(
        &self,
        inputs: &[&Input],
        unique_name: &str,
        payload: Payload,
    ) -> Result<Vec<Content>> {
        if self.queue.policy.shares_files_with_worker() {
            return Ok(inputs
                .iter()
                .map(|it| Content::Blob(it.key_in_place()))
                .collect());
        }
        if payload == Payload::Known {
            return Ok(vec![Content::default(); inputs.len()]);
        }

        let dir = format!("{SUBMITTED}{unique_name}");
        tokio::select! {
            contents = self.store_all(inputs, &dir) => contents,
            never = self.keep_blobs(&dir) => never,
        }
    }

    /// Keeps garbage collection from removing the blobs in a directory, although no item names them yet.
    async fn keep_blobs(&self, dir: &str) -> ! {
        let interval = management::for_tests::fixed_time("KEEP_BLOBS_EVERY", BLOB_AGE / 6);
        loop {
            sleep(interval).await;
            let key = format!("{dir}/{KEEP_MARKER}{}", crate::clock::now().ticks());
            // Several markers in a row may fail without harm.
            let _ = self.upload_bytes(&[], &key).await;
        }
    }

    async fn store_all(&self, inputs: &[&Input], dir: &str) -> Result<Vec<Content>> {
        let contents = stream::iter(inputs).map(|input| self.store(input, dir));
        let contents: Vec<Content> = contents.buffered(TRANSFERS_MAX).try_collect().await?;

        // A suspended process writes no markers. The blobs of the first transfers are the first to be removed then.
        let mut stored = Vec::new();
        for (input, content) in inputs.iter().zip(&contents) {
            if let Content::Blob(key) = content {
                stored.push((*input, key.as_str()));
            }
        }
        let (first, later) = stored.split_at(stored.len().min(TRANSFERS_MAX));
        if !self.restore_missing(first).await?.is_empty() {
            self.restore_missing(later).await?;
        }
        Ok(contents)
    }

    /// Uploads the inputs whose blobs are missing in the store, and returns them.
    pub(super) async fn restore_missing<'a>(
        &self,
        stored: &[StoredInput<'a>],
    ) -> Result<Vec<&'a Input>> {
        let keys: Vec<&str> = stored.iter().map(|(_, key)| *key).collect();
        let missing = self.queue.client.remote()?.missing_blobs(&keys).await;
        let lost = stored.iter().filter(|(_, key)| missing.contains(*key));
        let uploads = stream::iter(lost)
            .map(async |&(input, key)| self.upload(input, key).await.map(|()| input));
        uploads.buffered(TRANSFERS_MAX).try_collect().await
    }

    async fn store(&self, input: &Input, dir: &str) -> Result<Content> {
        // Two directories of one call may have files with the same name. A directory for each blob would double the
        // number of syncs.
        let name = input.name.rsplit('/').next();
        let name = name.filter(|name| name.len() <= NAME_BYTES_MAX);
        let name = name.unwrap_or("file");
        let key = format!("{dir}/{:016x}-{name}", hash(&input.id));

        let text = match &input.origin {
            Origin::File(path, _) => inline(path, input.size),
            Origin::Row(row) => {
                (row.text.len() as u64 <= INLINE_BYTES_MAX).then(|| row.text.clone())
            }
            Origin::Object(bucket, object) if object.size <= INLINE_BYTES_MAX => {
                let copy = async { self.text_or_blob(bucket.read(object).await?, key).await };
                return copy.await.with_context(|| describe_failure(input));
            }
            Origin::Object(..) => None,
        };
        match text {
            Some(text) => Ok(Content::Text(text)),
            None => self.upload(input, &key).await.map(|()| Content::Blob(key)),
        }
    }

    async fn text_or_blob(&self, bytes: Vec<u8>, key: String) -> Result<Content> {
        if let Ok(text) = str::from_utf8(&bytes) {
            return Ok(Content::Text(text.to_owned()));
        }
        self.upload_bytes(&bytes, &key).await?;
        Ok(Content::Blob(key))
    }

    async fn upload(&self, input: &Input, key: &str) -> Result<()> {
        let client = self.queue.client.remote()?;
        let result = match &input.origin {
            Origin::File(path, _) => client.upload(path, key).await,
            Origin::Object(bucket, object) => {
                let open = async || {
                    let content = bucket.get(object).await?.into_stream();
                    Ok((object.size, Body::wrap_stream(content)))
                };
                client.upload_from(open, key).await
            }
            Origin::Row(row) => self.upload_bytes(row.text.as_bytes(), key).await,
        };
        allow_existing(result).with_context(|| describe_failure(input))
    }

    async fn upload_bytes(&self, bytes: &[u8], key: &str) -> Result<()> {
        let open = async || Ok((bytes.len() as u64, Body::from(bytes.to_vec())));
        allow_existing(self.queue.client.remote()?.upload_from(open, key).await)
    }
}

fn describe_failure(input: &Input) -> UploadFailed {
    let message = match &input.origin {
        Origin::File(path, _) => format!("uploading {} to the queue failed", path.display()),
        Origin::Object(bucket, object) => {
            let url = bucket.url_of(&object.location);
            format!("reading the bucket object {url} or storing it in the queue failed")
        }
        Origin::Row(_) => format!("uploading the row {} to the queue failed", input.name),
    };
    UploadFailed {
        input: input.id.clone(),
        message,
    }
}

//! Brings the content of an input to the queue: small texts in the request, others as blobs.

use anyhow::{Context, Result};
use object_store::ObjectMeta;
use queue::Content;
use queue::name::hash;
use reqwest::Body;

use super::Submitter;
use super::inputs::{Input, Origin};
use crate::protocol::calls::SUBMITTED;
use crate::storage::bucket::Bucket;
use crate::worker::attempt::{INLINE_BYTES_MAX, inline};

impl Submitter {
    /// The content of an input as the queue gets it. `unique_name` is a name that no other call has.
    pub(super) async fn content(
        &self,
        input: &Input,
        unique_name: &str,
        is_known: bool,
    ) -> Result<Content> {
        if self.queue.policy.shares_files_with_worker() {
            return Ok(Content::Blob(input.key_in_place()));
        }
        if is_known {
            // The queue has the content already.
            return Ok(Content::default());
        }
        // Two directories of one call may have files with the same name.
        let key = format!(
            "{SUBMITTED}{unique_name}/{:016x}/{}",
            hash(&input.id),
            input.name
        );
        match &input.origin {
            Origin::File(path, _) => {
                if let Some(text) = inline(path, input.size) {
                    return Ok(Content::Text(text));
                }
                self.queue
                    .client
                    .remote()?
                    .upload(path, &key)
                    .await
                    .with_context(|| format!("uploading {} to the queue failed", path.display()))?;
                Ok(Content::Blob(key))
            }
            Origin::Object(bucket, object) => {
                let content = self.copy_object(bucket, object, key).await;
                let url = bucket.url_of(&object.location);
                content.with_context(|| {
                    format!("reading the bucket object {url} or storing it in the queue failed")
                })
            }
            Origin::Row(row) => self.text_or_blob(row.text.clone().into_bytes(), key).await,
        }
    }

    async fn copy_object(
        &self,
        bucket: &Bucket,
        object: &ObjectMeta,
        key: String,
    ) -> Result<Content> {
        if object.size <= INLINE_BYTES_MAX {
            return self.text_or_blob(bucket.read(object).await?, key).await;
        }
        let open = async || {
            let content = bucket.get(object).await?.into_stream();
            Ok((object.size, Body::wrap_stream(content)))
        };
        self.queue.client.remote()?.upload_from(open, &key).await?;
        Ok(Content::Blob(key))
    }

    async fn text_or_blob(&self, bytes: Vec<u8>, key: String) -> Result<Content> {
        let length = bytes.len() as u64;
        if length <= INLINE_BYTES_MAX
            && let Ok(text) = str::from_utf8(&bytes)
        {
            return Ok(Content::Text(text.to_owned()));
        }
        let open = async || Ok((length, Body::from(bytes.clone())));
        self.queue.client.remote()?.upload_from(open, &key).await?;
        Ok(Content::Blob(key))
    }
}

//! Uploads a large object in parts.
//!
//! Among thousands of requests, some usually fail because the store is busy. So a failed part is retried, which is
//! safe: the store keeps the last part with each number.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    HeaderMap, HeaderValue, MultipartId, MultipartUpload, ObjectStoreExt, PutMultipartOptions,
    PutPayload, PutResult, Result, UploadPart,
};
use parking_lot::Mutex;
use retry_policy::RetryPolicy;

use crate::client::Client;
use crate::problem::{Problem, ProblemKind};

/// Maximum number of attempts for each request of an upload.
const TRIES_MAX: u32 = 6;
/// Pauses between the attempts. The maximum also caps the store's `Retry-After`.
const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(250),
    pause_max: Duration::from_secs(20),
};

/// In the `extensions` of [`PutMultipartOptions`], this makes the completion of the upload fail with
/// [`ProblemKind::Exists`] if the object exists by then. Only S3 gets this condition, and not for directory buckets.
#[derive(Clone, Copy, Debug)]
pub struct CreateOnly;

/// An upload in several parts.
pub(crate) struct Parts {
    client: Client,
    path: Path,
    id: MultipartId,
    /// The store's response to each part.
    done: Arc<Mutex<Vec<Option<PartId>>>>,
    bytes: u64,
    is_create_only: bool,
}

// === impl Parts ===

impl Parts {
    /// Begins an upload. `headers` are those that S3 needs for a new object.
    pub(crate) async fn begin(
        client: Client,
        path: &Path,
        options: PutMultipartOptions,
        headers: HeaderMap,
    ) -> Result<Box<dyn MultipartUpload>> {
        let is_create_only = options.extensions.get::<CreateOnly>().is_some();
        let id = match &client.s3 {
            Some(s3) => {
                let client = s3.client(headers)?;
                client.create_multipart_opts(path, options).await?
            }
            None => match client
                .parts
                .create_multipart_opts(path, options.clone())
                .await
            {
                // Azure takes tags and metadata only from the library's own uploads, which send each part once.
                Err(object_store::Error::NotSupported { .. }) => {
                    return client.store.put_multipart_opts(path, options).await;
                }
                id => id?,
            },
        };
        Ok(Box::new(Self {
            client,
            path: path.clone(),
            id,
            done: Arc::default(),
            bytes: 0,
            is_create_only,
        }))
    }

    /// The store for a request without a payload. Only S3 gets the headers.
    fn store(&self, headers: HeaderMap) -> Result<Arc<dyn MultipartStore>> {
        match &self.client.s3 {
            Some(s3) => Ok(Arc::new(s3.client(headers)?)),
            None => Ok(Arc::clone(&self.client.parts)),
        }
    }
}

impl std::fmt::Debug for Parts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "upload of {}", self.path)
    }
}

#[async_trait]
impl MultipartUpload for Parts {
    fn put_part(&mut self, payload: PutPayload) -> UploadPart {
        self.bytes += payload.content_length() as u64;
        let mut done = self.done.lock();
        let number = done.len();
        done.push(None);
        drop(done);

        let client = self.client.clone();
        let path = self.path.clone();
        let id = self.id.clone();
        let done = Arc::clone(&self.done);
        Box::pin(async move {
            let store: Arc<dyn MultipartStore> = match &client.s3 {
                Some(s3) => Arc::new(s3.client_for(&payload, HeaderMap::new())?),
                None => client.parts,
            };
            let mut retries = Retries::default();
            let part = loop {
                match store.put_part(&path, &id, number, payload.clone()).await {
                    Err(error) => retries.wait_after(error).await?,
                    Ok(part) => break part,
                }
            };
            done.lock()[number] = Some(part);
            Ok(())
        })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let parts: Option<Vec<PartId>> = self.done.lock().iter().cloned().collect();
        let parts = parts.ok_or_else(|| object_store::Error::Generic {
            store: "upload",
            source: "a part of the upload is missing".into(),
        })?;

        let mut conditions = HeaderMap::new();
        if self.is_create_only {
            conditions.insert(http::header::IF_NONE_MATCH, HeaderValue::from_static("*"));
        }
        let store = self.store(conditions)?;
        let mut retries = Retries::default();
        loop {
            let completed = store.complete_multipart(&self.path, &self.id, parts.clone());
            match completed.await {
                // An earlier request may have completed the upload, and only its response was lost.
                Err(object_store::Error::NotFound { path, source }) if retries.count > 0 => {
                    let found = self.client.store.head(&self.path).await;
                    return match found {
                        Ok(found) if found.size == self.bytes => Ok(PutResult {
                            e_tag: found.e_tag,
                            version: found.version,
                            extensions: http::Extensions::new(),
                        }),
                        _ => Err(object_store::Error::NotFound { path, source }),
                    };
                }
                Err(error) => retries.wait_after(error).await?,
                Ok(result) => return Ok(result),
            }
        }
    }

    async fn abort(&mut self) -> Result<()> {
        let store = self.store(HeaderMap::new())?;
        let mut retries = Retries::default();
        loop {
            match store.abort_multipart(&self.path, &self.id).await {
                // An earlier request was successful.
                Err(object_store::Error::NotFound { .. }) => return Ok(()),
                Err(error) => retries.wait_after(error).await?,
                Ok(()) => return Ok(()),
            }
        }
    }
}

/// Decides whether a request is retried, and when.
#[derive(Default)]
struct Retries {
    count: u32,
    was_silent: bool,
}

// === impl Retries ===

impl Retries {
    /// Waits until the request can be retried.
    ///
    /// # Errors
    /// The same error, if another request would not help.
    async fn wait_after(&mut self, error: object_store::Error) -> Result<()> {
        let problem = Problem::new(&error);
        let may_help = match problem.kind {
            ProblemKind::Unavailable => true,
            // A timeout takes long, so it is retried only once. After a second one, the store is probably down.
            ProblemKind::Silent => !std::mem::replace(&mut self.was_silent, true),
            _ => false,
        };
        self.count += 1;
        if !may_help || self.count >= TRIES_MAX {
            return Err(error);
        }

        tracing::debug!(reason = problem.reason, "retrying a part of an upload");
        let pause = problem.retry_after.unwrap_or(RETRY.pause(self.count - 1));
        tokio::time::sleep(pause.min(RETRY.pause_max)).await;
        Ok(())
    }
}

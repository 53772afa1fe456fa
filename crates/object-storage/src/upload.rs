//! Uploads objects with their checksum, and with the configured settings of new objects.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant, SystemTime};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, HeaderMap, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;

use crate::client::Client;
use crate::objects::ObjectSettings;
use crate::parts::Parts;
use crate::problem::Problem;

/// Shortest time between two requests for new credentials.
const RENEW_EVERY: Duration = Duration::from_secs(1);

/// A store that adds checksums and settings to uploads. All other requests go to the store as they are.
pub(crate) struct Uploader {
    settings: ObjectSettings,
    client: Mutex<Client>,
    /// Creates a client, which fetches new credentials from the cloud.
    connect: Box<dyn Fn() -> anyhow::Result<Client> + Send + Sync>,
    /// When the client was made.
    connected_at: Mutex<Instant>,
}

// === impl Uploader ===

impl Uploader {
    pub(crate) fn new(
        settings: ObjectSettings,
        connect: impl Fn() -> anyhow::Result<Client> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            settings,
            client: Mutex::new(connect()?),
            connect: Box::new(connect),
            connected_at: Mutex::new(Instant::now()),
        })
    }

    fn client(&self) -> Client {
        self.client.lock().clone()
    }

    /// Renews the credentials if the store has refused the old ones.
    fn renew_after<T>(&self, result: Result<T>) -> Result<T> {
        if !result.as_ref().is_err_and(Problem::is_about_credentials) {
            return result;
        }
        let mut connected_at = self.connected_at.lock();
        if connected_at.elapsed() >= RENEW_EVERY
            && let Ok(client) = (self.connect)()
        {
            *connected_at = Instant::now();
            *self.client.lock() = client;
        }
        result
    }

    /// Headers that protect a new object from being deleted.
    fn retention(&self) -> HeaderMap {
        let retention = self.settings.retention;
        retention.map_or_else(HeaderMap::new, |it| it.headers(SystemTime::now()))
    }
}

impl fmt::Display for Uploader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client().store.fmt(f)
    }
}

impl fmt::Debug for Uploader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client().store.fmt(f)
    }
}

#[async_trait]
impl ObjectStore for Uploader {
    async fn put_opts(
        &self,
        path: &Path,
        payload: PutPayload,
        mut options: PutOptions,
    ) -> Result<PutResult> {
        self.settings.add_attributes(&mut options.attributes);
        self.settings.add_tags(&mut options.tags);
        let client = self.client();
        let result = match &client.s3 {
            Some(s3) => {
                let client = s3.client_for(&payload, self.retention())?;
                client.put_opts(path, payload, options).await
            }
            None => client.store.put_opts(path, payload, options).await,
        };
        self.renew_after(result)
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        mut options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.settings.add_attributes(&mut options.attributes);
        self.settings.add_tags(&mut options.tags);
        let client = self.client();
        let upload = Parts::begin(client, path, options, self.retention()).await;
        self.renew_after(upload)
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let result = self.client().store.get_opts(path, options).await;
        self.renew_after(result)
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.client().store.get_ranges(path, ranges).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let client = self.client();
        let is_bulk = paths.size_hint().0 > 1;
        match client
            .s3
            .filter(|_| is_bulk)
            .map(|s3| s3.client_for_bulk_deletion())
        {
            Some(Ok(bulk)) => bulk.delete_stream(paths),
            _ => client.store.delete_stream(paths),
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.client().store.list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.client().store.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.client().store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.client().store.copy_opts(from, to, options).await
    }
}

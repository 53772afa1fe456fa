//! Accesses object stores and store directories through the crate `object-storage`.
//!
//! Objects are created with a single request. Only the code that saves logs knows what a lost response means,
//! so that code retries these requests itself. Requests that read or delete are retried here.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_storage::{Counters, Problem, ProblemKind, StoreConfig};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload};
use parking_lot::Mutex;
use tailing::archive::REQUESTS;
use tailing::object::{LABEL_BYTES_MAX, Label};
use tailing::store::pause::Pause;
use tailing::store::{Failure, Fencing, Listed, Reader, Store, Stored};
use timestamps::WallMs;
use tokio::runtime::Handle;
use tracing::info;

use super::hedging::Hedging;

/// Delays before each retry of a request. Google Cloud Storage accepts one write per second to the same object.
const PAUSES_MS: [u64; 4] = [200, 400, 800, 1600];
/// Longest delay before a retry, even if a busy store requests a longer one.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Objects are sent in pieces of this size, so that a slow upload can be distinguished from an unresponsive store.
const PIECE_BYTES: usize = 64 * 1024;

/// Each listing has a page of keys in memory.
const LISTINGS_AT_ONCE: usize = 8;

/// A store as configured.
pub(crate) struct Remote {
    inner: Arc<dyn ObjectStore>,
    /// Runs the requests.
    runtime: Handle,
    /// Whether the store prevents two processes from creating the same object. `None` until it was tested.
    fencing: Mutex<Option<Fencing>>,
    /// Lets concurrent uploads share one test of the store.
    test_lock: tokio::sync::Mutex<()>,
    /// Prefix in the store that has the objects of all writers.
    root: String,
    counters: Arc<Counters>,
    /// The local directory, if the store is a `file` store.
    dir: Option<StoreDir>,
    permissions: Permissions,
    hedging: Hedging,
    /// Whether the credentials allow nothing but creating objects.
    is_write_only: bool,
}

/// A directory that serves as store.
struct StoreDir {
    path: PathBuf,
    /// Device and inode of the directory, which distinguish it from a later directory with the same path.
    identity: Option<FileId>,
}

/// Device and inode of a file.
type FileId = (u64, u64);

/// The permissions that each kind of request needs, named as the cloud provider names them.
struct Permissions {
    list: &'static str,
    read: &'static str,
    write: String,
    delete: &'static str,
}

// === impl Remote ===

impl Remote {
    /// Opens a store. No request is sent yet.
    ///
    /// # Errors
    /// An option of the store is missing or wrong.
    pub(crate) fn new(config: &StoreConfig, runtime: Handle) -> Result<Self> {
        let (inner, counters) = object_storage::connect(config)?;
        let dir = (config.scheme == "file").then(|| {
            let path = PathBuf::from(&config.place);
            let identity = identity(&path);
            StoreDir { path, identity }
        });
        Ok(Self {
            inner,
            runtime,
            fencing: Mutex::default(),
            test_lock: tokio::sync::Mutex::default(),
            root: config.root().to_owned(),
            hedging: Hedging::new(Arc::clone(&counters)),
            counters,
            dir,
            permissions: Permissions::new(config),
            is_write_only: false,
        })
    }

    /// Sets whether uploads must do without reading the store.
    pub(crate) fn with_write_only(self, is_write_only: bool) -> Self {
        Self {
            is_write_only,
            ..self
        }
    }

    /// Prefix in the store that has the objects of all writers.
    pub(super) fn root(&self) -> &str {
        &self.root
    }

    /// The directory of a `file` store, unless it was removed or replaced.
    pub(super) fn local_dir(&self) -> Option<&std::path::Path> {
        let dir = self.dir.as_ref().filter(|dir| !dir.was_replaced())?;
        Some(&dir.path)
    }

    /// Sets the result of an earlier test of this store, so that the test is not repeated.
    pub(crate) fn set_fencing(&self, fencing: Fencing) {
        *self.fencing.lock() = Some(fencing);
    }

    /// The result of the store's test, if the store was tested.
    #[must_use]
    pub(crate) fn tested_fencing(&self) -> Option<Fencing> {
        *self.fencing.lock()
    }

    /// Sets whether a drain is in progress. During a drain, retry delays are short and stalled requests are sent again.
    pub(crate) fn set_draining(&self, is_draining: bool) {
        self.hedging.set_draining(is_draining);
    }

    /// Whether the store prevents two processes from creating the same object. Tests the store, unless the result is
    /// known.
    ///
    /// # Errors
    /// The store does not respond, or refuses objects.
    pub(crate) async fn fencing(&self) -> Result<Fencing, Failure> {
        let _only_test = self.test_lock.lock().await;
        if let Some(fencing) = self.tested_fencing() {
            return Ok(fencing);
        }
        let fencing = self.probe_briefly().await?;
        info!(fencing = fencing.as_str(), "tested the store");
        self.set_fencing(fencing);
        Ok(fencing)
    }

    /// Counters of the requests to the store and of their bytes.
    #[must_use]
    pub(crate) fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// Blocks until a future completes. The calling thread must not belong to an async runtime.
    pub(crate) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// Writes an object with a single request. `mode` determines whether the object may replace another one.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    pub(crate) async fn put(
        &self,
        key: &str,
        object: &Bytes,
        mode: PutMode,
    ) -> Result<(), Failure> {
        // While a file system is not mounted, its directory is empty and would be filled with new objects.
        if self.dir.as_ref().is_some_and(StoreDir::was_replaced) {
            return Err(Failure::unavailable(
                "the store's directory was removed or replaced; restart log-sidecar if that was intended",
            ));
        }

        let pieces = (0..object.len()).step_by(PIECE_BYTES).map(|start| {
            let end = object.len().min(start + PIECE_BYTES);
            object.slice(start..end)
        });
        let payload = PutPayload::from_iter(pieces);
        let options = PutOptions::from(mode);
        let put = async { self.inner.put_opts(&path(key)?, payload, options).await };
        let result = put.await.map(drop);
        if let Some(dir) = &self.dir {
            dir.remove_leftovers(key);
        }
        match result {
            Err(error) if Problem::is_refused_overwrite(&error) => Err(Failure::Exists),
            result => result.map_err(|error| failure(&error, &self.permissions.write)),
        }
    }

    /// Deletes an object. A missing object is not an error.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    pub(crate) async fn delete(&self, key: &str) -> Result<(), Failure> {
        let delete = async || self.inner.delete(&path(key)?).await;
        let request = async || found(key, delete().await, self.permissions.delete);
        self.with_retries(request).await.map(drop)
    }

    /// Deletes objects in any order, with few requests if the store allows that.
    ///
    /// # Errors
    /// The store does not respond, or refuses to delete one of them.
    pub(crate) async fn delete_all(&self, keys: &[&str]) -> Result<(), Failure> {
        let paths: Vec<_> = keys.iter().map(|key| path(key)).collect();
        let in_bulk = self.inner.delete_stream(stream::iter(paths).boxed());
        if in_bulk.try_for_each(async |_| Ok(())).await.is_ok() {
            return Ok(());
        }
        // Single requests work with every store, are retried, and show which object is refused.
        let deletions = stream::iter(keys).map(|key| self.delete(key));
        deletions.buffer_unordered(REQUESTS).try_collect().await
    }

    /// Returns the length of an object, or `None` if the key does not exist.
    async fn length(&self, key: &str) -> Result<Option<u64>, Failure> {
        let head = async || self.inner.head(&path(key)?).await;
        let meta = found(key, self.hedging.send(&head).await, self.permissions.read)?;
        Ok(meta.map(|meta| meta.size))
    }

    /// Lists the wanted objects below a prefix, and stops after `count` of them.
    async fn list_up_to(
        &self,
        prefix: &str,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
        count: usize,
    ) -> Result<Vec<Listed>, Failure> {
        let prefix =
            Path::parse(prefix).map_err(|error| Failure::unavailable(error.to_string()))?;
        let list = async || {
            let objects = self.inner.list(Some(&prefix)).map_ok(|meta| listed(&meta));
            let objects = objects.try_filter(|object| std::future::ready(is_wanted(&object.key)));
            objects
                .take(count)
                .try_collect::<Vec<_>>()
                .await
                .map_err(|error| failure(&error, self.permissions.list))
        };
        let mut objects = self.with_retries(list).await?;
        objects.sort();
        Ok(objects)
    }

    /// Adds each object below these directories to `empty`, in any order, and keeps only a few pages in memory.
    pub(crate) async fn fold<T: Clone>(
        &self,
        dirs: &[String],
        empty: &T,
        add: impl Fn(&mut T, Listed),
    ) -> Result<T, Failure> {
        let list = async || {
            let dirs: Vec<Path> = dirs.iter().map(|dir| path(dir)).collect::<Result<_, _>>()?;
            let mut objects = stream::iter(dirs)
                .flat_map_unordered(LISTINGS_AT_ONCE, |dir| self.inner.list(Some(&dir)));
            let mut result = empty.clone();
            while let Some(meta) = objects.try_next().await? {
                add(&mut result, listed(&meta));
            }
            Ok(result)
        };
        self.with_retries(async || {
            list()
                .await
                .map_err(|error| failure(&error, self.permissions.list))
        })
        .await
    }

    /// Retries a request a few times while the store is busy or unreachable.
    pub(super) async fn with_retries<T>(
        &self,
        request: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        for pause in PAUSES_MS {
            match self.hedging.send(&request).await {
                Err(Failure::Unavailable { after, .. }) => {
                    let pause = after.unwrap_or(Duration::from_millis(pause));
                    let longest = management::for_tests::fixed_time("STORE_PAUSE_MAX", PAUSE_MAX);
                    self.hedging.pause(Pause::new(pause.min(longest))).await;
                }
                // A refusal would be repeated, and a request that timed out has waited long enough.
                result => return result,
            }
        }
        self.hedging.send(&request).await
    }
}

impl Reader for Remote {
    async fn list_some(
        &self,
        prefix: &str,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Vec<Listed>, Failure> {
        self.list_up_to(prefix, is_wanted, usize::MAX).await
    }

    async fn list_first(&self, dir: &str, count: usize) -> Result<Vec<Listed>, Failure> {
        self.list_up_to(dir, &|_| true, count).await
    }

    async fn list_dirs(&self, dir: &str) -> Result<Vec<String>, Failure> {
        let list = async || self.inner.list_with_delimiter(Some(&path(dir)?)).await;
        let request = async || {
            list()
                .await
                .map_err(|error| failure(&error, self.permissions.list))
        };
        let dirs = self.with_retries(request).await?.common_prefixes;
        let mut names: Vec<String> = dirs
            .iter()
            .filter_map(Path::filename)
            .map(str::to_owned)
            .collect();
        names.sort();
        Ok(names)
    }

    async fn read(&self, key: &str) -> Result<Option<Bytes>, Failure> {
        let read = async || self.inner.get(&path(key)?).await?.bytes().await;
        let request = async || found(key, read().await, self.permissions.read);
        self.with_retries(request).await
    }

    async fn label(&self, key: &str, bytes: u64) -> Result<Option<Label>, Failure> {
        // Stores refuse to read a part of an empty object.
        if bytes == 0 {
            return Ok(None);
        }
        let range = bytes.saturating_sub(LABEL_BYTES_MAX)..bytes;
        let read = async || self.inner.get_range(&path(key)?, range.clone()).await;
        let request = async || found(key, read().await, self.permissions.read);
        let end = self.with_retries(request).await?;
        Ok(end.and_then(|end| Label::parse(&end)))
    }
}

impl Store for Remote {
    fn create(&self, key: &str, object: &Bytes) -> Result<(), Failure> {
        self.wait(async {
            let fencing = self.fencing().await;
            // The credentials may not allow test objects, and still allow this one.
            let is_untested = matches!(fencing, Err(Failure::Refused { .. }));
            if fencing == Ok(Fencing::Atomic) || is_untested && self.is_write_only {
                let create = async || self.put(key, object, PutMode::Create).await;
                return self.hedging.send(&create).await;
            }
            if !is_untested {
                fencing?;
            }
            if self.is_write_only {
                return Err(lacks_conditional_writes());
            }

            if self.length(key).await?.is_some() {
                return Err(Failure::Exists);
            }
            let overwrite = async || self.put(key, object, PutMode::Overwrite).await;
            self.hedging.send(&overwrite).await?;
            if is_untested {
                self.set_fencing(Fencing::None);
            }
            Ok(())
        })
    }

    fn keys(&self, dir: &str) -> Result<Option<Vec<String>>, Failure> {
        if self.is_write_only {
            return Ok(None);
        }
        match self.wait(self.list(dir)) {
            Ok(objects) => Ok(Some(objects.into_iter().map(|it| it.key).collect())),
            Err(Failure::Refused { .. } | Failure::NotSupported { .. }) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    fn is_write_only(&self) -> bool {
        self.is_write_only
    }

    fn find(&self, key: &str) -> Result<Option<Stored>, Failure> {
        self.wait(async {
            let Some(bytes) = self.length(key).await? else {
                return Ok(None);
            };
            let label = self.label(key, bytes).await?;
            Ok(Some(Stored { label, bytes }))
        })
    }
}

fn listed(meta: &ObjectMeta) -> Listed {
    Listed {
        key: meta.location.to_string(),
        bytes: meta.size,
        stored_at: u64::try_from(meta.last_modified.timestamp_millis())
            .map_or(WallMs::ZERO, WallMs::new),
    }
}

pub(super) fn lacks_conditional_writes() -> Failure {
    let reason = "the store lacks conditional writes, so an upload could replace saved lines; remove \
                  `write-only`, and allow reading the store";
    Failure::Refused {
        reason: reason.to_owned(),
    }
}

fn path(key: &str) -> object_store::Result<Path> {
    Ok(Path::parse(key)?)
}

/// Converts the response of a store: "not found" becomes `None`, and other errors become a [`Failure`].
fn found<T>(
    key: &str,
    response: object_store::Result<T>,
    permission: &str,
) -> Result<Option<T>, Failure> {
    match response {
        Err(object_store::Error::NotFound { .. }) => Ok(None),
        Err(error) if Problem::is_unreadable_object(&error) => Err(Failure::Unreadable {
            reason: format!("{key}: {}", Problem::new(&error).reason),
        }),
        Err(error) => Err(failure(&error, permission)),
        Ok(found) => Ok(Some(found)),
    }
}

/// Converts an error to a [`Failure`]. If access was denied, the message names the `permission` that the
/// request needs. The response to a HEAD request has no body, so it looks the same for a wrong key.
fn failure(error: &object_store::Error, permission: &str) -> Failure {
    let Problem {
        kind,
        reason,
        retry_after: after,
    } = Problem::new(error);
    match kind {
        ProblemKind::Exists => Failure::Exists,
        ProblemKind::Forbidden => Failure::Refused {
            reason: format!("{reason}; the credentials must be valid, and have {permission}"),
        },
        ProblemKind::Refused => Failure::Refused { reason },
        ProblemKind::NotSupported => Failure::NotSupported { reason },
        ProblemKind::Silent => Failure::Timeout { reason },
        ProblemKind::NotFound | ProblemKind::Unavailable => Failure::Unavailable { reason, after },
    }
}

// === impl StoreDir ===

impl StoreDir {
    /// Whether another directory has this path since the store was opened.
    fn was_replaced(&self) -> bool {
        self.identity.is_some() && identity(&self.path) != self.identity
    }

    /// Removes the temporary files `KEY#1`, `KEY#2` and so on, which uploads leave behind if the process is killed.
    /// A program that reads the whole directory would count their lines twice.
    fn remove_leftovers(&self, key: &str) {
        for number in 1.. {
            if std::fs::remove_file(self.path.join(format!("{key}#{number}"))).is_err() {
                break;
            }
        }
    }
}

fn identity(path: &std::path::Path) -> Option<FileId> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.dev(), metadata.ino()))
}

// === impl Permissions ===

impl Permissions {
    fn new(config: &StoreConfig) -> Self {
        match config.scheme.as_str() {
            "gs" => Self {
                list: "the permission storage.objects.list",
                read: "the permission storage.objects.get",
                write: "the permission storage.objects.create".to_owned(),
                delete: "the permission storage.objects.delete",
            },
            "az" => Self {
                list: "the role Storage Blob Data Reader",
                read: "the role Storage Blob Data Reader",
                write: "the role Storage Blob Data Contributor".to_owned(),
                delete: "the role Storage Blob Data Contributor",
            },
            _ => {
                let mut write = "the permission s3:PutObject".to_owned();
                if !config.objects.tags.is_empty() {
                    write.push_str(", and s3:PutObjectTagging for `tags`");
                }
                if config.objects.retention.is_some() {
                    write.push_str(", and s3:PutObjectRetention for `retention`");
                }
                Self {
                    list: "the permission s3:ListBucket",
                    // S3 responds with 403 for a missing object if the bucket may not be listed.
                    read: "the permissions s3:GetObject and s3:ListBucket",
                    write,
                    delete: "the permission s3:DeleteObject",
                }
            }
        }
    }
}

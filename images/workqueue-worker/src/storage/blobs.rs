//! Stores blobs in an object store or a directory. Blobs are files that are too large for the record of an item.
//!
//! Other programs may use the same bucket or directory. So each queue has a directory of its own below the configured
//! URL, `workqueue-blobs/ID`, and removes nothing elsewhere. An imported queue also reads the directories of its
//! originals; [`inheritance`] says when it may remove blobs there.

mod failure;
mod inheritance;
mod location;
mod namespace;
mod sweep;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Write};
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use axum::body::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use management::outcomes::Outcomes;
use object_storage::{StoreConfig, object_below};
use object_store::path::Path as Key;
use object_store::{
    GetResult, GetResultPayload, ObjectMeta, ObjectStore, ObjectStoreExt, PutOptions,
};
use parking_lot::Mutex;
use queue::records::Records;
use tokio::io::AsyncRead;
use tokio::runtime::Handle;
use tokio_util::io::ReaderStream;

use self::failure::{explained, was_silent};
pub(crate) use self::inheritance::OriginalInUse;
pub(crate) use self::location::location;
use self::namespace::{Namespace, is_named_by_queue};
pub(crate) use self::sweep::{Inherited, Needed};
pub(crate) use self::upload::{StoreKind, longest_upload_wait, upload};
use super::unless_missing;
use crate::own_files::QUEUES_DIR;
use crate::protocol::blobs::{MissingBlob, call_of};
use crate::protocol::calls::SUBMITTED;
use crate::protocol::reply::Unavailable;
use crate::transfer_pool::Sender;
use queue_store::QueueStore;
use queue_store::redis::Differences;

const LOG_TARGET: &str = "workqueue_worker::blobs";
/// Files are read in pieces of this size.
const CHUNK_BYTES: usize = 64 * 1024;
/// How often a request is sent to a store that is not available.
pub(crate) const TRIES: u32 = 6;
/// Pause after the first failed request. Each further pause is longer by the same time.
pub(crate) const RETRY: Duration = Duration::from_millis(200);

/// How many requests for single objects are sent at the same time.
const LOOKUPS_MAX: usize = 16;

/// The blobs of one queue.
#[derive(Clone)]
pub(crate) struct Blobs {
    store: Arc<dyn ObjectStore>,
    kind: StoreKind,
    /// The directory of the configured URL. Other programs may have objects there as well.
    shared: Key,
    /// Whether the blobs are in the state directory, which no other queue uses.
    is_private: bool,
    /// The directory for blobs in the state directory.
    dir: PathBuf,
    /// Changes if the whole queue on Redis is replaced by another one.
    queue_dir: Arc<Mutex<QueueDir>>,
    /// Shows whether the process that serves the queue has another store.
    differences: Arc<Mutex<Differences>>,
    pub(crate) outcomes: Arc<Outcomes>,
    runtime: Handle,
}

/// Where in the store the blobs of a queue are.
#[derive(Default)]
struct QueueDir {
    /// The directory below [`Blobs::shared`] in which only this queue writes.
    own: Key,
    /// The directories of the queues from which this one was imported, the latest first.
    inherited: Vec<Key>,
    imported_at: Option<SystemTime>,
    /// Whether the queue was created before queues had directories, and may have blobs directly below the URL.
    has_blobs_below_url: bool,
}

// === impl Blobs ===

impl Blobs {
    /// Whether a submitted file of this size would take the room that the queue needs for its records.
    pub(crate) fn lacks_room(&self, bytes: u64) -> bool {
        const KEPT_FREE_BYTES: u64 = 16 * 1024 * 1024;
        self.is_private && crate::disk::lacks_room(&self.dir, bytes.saturating_add(KEPT_FREE_BYTES))
    }

    /// Opens the blobs of the queue with these records. Without a `store`, the blobs are in `directory`.
    pub(crate) fn open(
        store: Option<&StoreConfig>,
        dir: &Path,
        records: &mut QueueStore,
        runtime: &Handle,
    ) -> Result<Self> {
        let is_private = store.is_none();
        let default_config = StoreConfig::dir(dir);
        let config = store.unwrap_or(&default_config);
        let (store, _) = object_storage::connect(config)?;

        let shared = below(&Key::default(), &config.prefix);

        let queue_dir: Arc<Mutex<QueueDir>> = Arc::default();
        let followed_dir = Arc::clone(&queue_dir);
        let followed_config = config.clone();
        let follow = move |record: &[u8]| {
            *followed_dir.lock() = QueueDir::new(Namespace::parse(record)?, &followed_config);
            Ok(())
        };
        let find = |records: &mut dyn Records| Namespace::find(records, &config.id());
        let home = records.constant(namespace::KEY, find, follow)?;
        *queue_dir.lock() = QueueDir::new(home, config);

        Ok(Self {
            store,
            kind: match config.scheme.as_str() {
                "file" => StoreKind::Directory,
                _ => StoreKind::Bucket,
            },
            shared,
            is_private,
            dir: dir.to_owned(),
            queue_dir,
            differences: records.differences(),
            outcomes: Arc::default(),
            runtime: runtime.clone(),
        })
    }

    fn own(&self) -> Key {
        self.queue_dir.lock().own.clone()
    }

    /// The queue's own directory, and then the inherited ones.
    fn dirs(&self) -> Vec<Key> {
        let queue_dir = self.queue_dir.lock();
        let mut dirs = vec![queue_dir.own.clone()];
        dirs.extend_from_slice(&queue_dir.inherited);
        dirs
    }

    /// Fails if the process that serves the queue has another store. Another process may be able to respond.
    fn ensure_same_store(&self) -> Result<()> {
        match self.differences.lock().blobs.clone() {
            Some(difference) => Err(Unavailable::new(difference).into()),
            None => Ok(()),
        }
    }

    /// Returns the length of a blob and its content, or `None` if there is no such blob.
    ///
    /// # Errors
    /// The error has [`Unavailable`] in it if the store may respond later.
    pub(crate) async fn read(
        &self,
        key: &str,
    ) -> Result<Option<(u64, impl Stream<Item = io::Result<Bytes>> + use<>)>> {
        Ok(self.get(key).await?.map(|found| {
            let content = match found.payload {
                // The library would read a file in pieces of 8 KiB.
                GetResultPayload::File(file, _) => chunks(tokio::fs::File::from(file)).boxed(),
                GetResultPayload::Stream(stream) => stream.map_err(io::Error::other).boxed(),
            };
            (found.meta.size, content)
        }))
    }

    async fn get(&self, key: &str) -> Result<Option<GetResult>> {
        let found = self
            .find(key)
            .await
            .map_err(explained)
            .inspect_err(|error| failure::count(&self.outcomes, error))?;
        if found.is_none() {
            self.ensure_same_store()?;
        }
        Ok(found)
    }

    async fn find(&self, key: &str) -> Result<Option<GetResult>> {
        for object in self.possible_objects(key) {
            if let Some(found) = unless_missing(self.store.get(&object).await)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn possible_objects(&self, key: &str) -> Vec<Key> {
        let mut objects = self.objects_in_dirs(key);
        if self.may_be_shared(key) {
            objects.push(below(&self.shared, key));
        }
        objects
    }

    /// The objects that a blob may have in the queue's directories. Long names are shortened, but older binaries
    /// have not done that.
    fn objects_in_dirs(&self, key: &str) -> Vec<Key> {
        let mut objects = Vec::new();
        for dir in self.dirs() {
            objects.push(object_below(&dir, key));
            objects.push(below(&dir, key));
        }
        objects.dedup();
        objects
    }

    /// Fetches the size and age of single objects, several at the same time. Returns `None` for each object that
    /// does not exist.
    async fn heads(&self, objects: Vec<Key>) -> object_store::Result<Vec<Option<ObjectMeta>>> {
        let head = |object: Key| async move { unless_missing(self.store.head(&object).await) };
        let requests = stream::iter(objects).map(head);
        requests.buffered(LOOKUPS_MAX).try_collect().await
    }

    /// Whether a blob may be directly below the configured URL. Older binaries have stored blobs there, and so do
    /// programs that submit an object by its key.
    fn may_be_shared(&self, key: &str) -> bool {
        let is_of_queue = key.trim_start_matches('/').starts_with(QUEUES_DIR);
        !is_of_queue && (self.queue_dir.lock().has_blobs_below_url || !is_named_by_queue(key))
    }

    /// Stores a blob. A client whose response was lost may store the same blob again.
    ///
    /// `length` is the number of its bytes. Without it, S3 takes at most 78 GiB.
    ///
    /// # Errors
    /// The error has [`Unavailable`] in it if the store may respond later.
    pub(crate) async fn write(
        &self,
        sender: Sender,
        key: &str,
        length: Option<u64>,
        content: impl Stream<Item = Result<Bytes, impl Into<anyhow::Error>>> + Unpin,
    ) -> Result<()> {
        self.ensure_same_store()?;
        let object = object_below(&self.own(), key);
        let uploaded = upload(
            &self.store,
            self.kind,
            sender,
            &object,
            PutOptions::default(),
            length,
            content,
        )
        .await;
        match &uploaded {
            Ok(()) => self.outcomes.succeed(),
            Err(error) => failure::count(&self.outcomes, error),
        }
        uploaded.map_err(explained)
    }

    /// Writes a blob to a file, in a thread that may block.
    pub(crate) fn fetch_file(&self, key: &str, to: &Path) -> Result<()> {
        self.runtime.block_on(with_retries(async || {
            let blob = self.get(key).await?;
            let blob = blob.ok_or_else(|| MissingBlob(key.to_owned()))?;

            let mut file = File::create(to)?;
            match blob.payload {
                GetResultPayload::File(mut stored, _) => drop(io::copy(&mut stored, &mut file)?),
                GetResultPayload::Stream(mut content) => {
                    while let Some(chunk) = content.next().await {
                        file.write_all(&chunk.map_err(|error| explained(error.into()))?)?;
                    }
                }
            }
            Ok(())
        }))
    }

    /// Stores a file as a blob, in a thread that may block.
    pub(crate) fn store_file(&self, from: &Path, key: &str) -> Result<()> {
        self.runtime.block_on(with_retries(async || {
            let file = File::open(from)?;
            let length = file.metadata()?.len();
            let content = stream::iter(chunks_blocking(file));
            self.write(Sender::Local, key, Some(length), content).await
        }))
    }

    /// Does the same as [`Blobs::missing`] without listing all blobs of the queue.
    pub(crate) async fn missing_inputs(&self, keys: BTreeSet<String>) -> Result<BTreeSet<String>> {
        self.ensure_same_store()?;
        let own = self.own();
        let mut counts = BTreeMap::<Key, usize>::new();
        for call in keys.iter().filter_map(|key| call_of(key)) {
            *counts
                .entry(below(&own, &format!("{SUBMITTED}{call}")))
                .or_default() += 1;
        }

        // For many files of one call, a listing is quicker than a request for each.
        counts.retain(|_, count| *count > LOOKUPS_MAX);
        let mut unlisted: BTreeMap<Key, String> = keys
            .into_iter()
            .map(|key| (object_below(&own, &key), key))
            .collect();
        for dir in counts.keys() {
            let mut objects = self.store.list(Some(dir));
            while let Some(object) = objects.try_next().await? {
                unlisted.remove(&object.location);
            }
        }

        let look_up = |key: String| async move {
            let found = self.heads(self.possible_objects(&key)).await?;
            anyhow::Ok(found.iter().all(Option::is_none).then_some(key))
        };
        let lookups = stream::iter(unlisted.into_values()).map(look_up);
        let missing: Vec<Option<String>> =
            lookups.buffer_unordered(LOOKUPS_MAX).try_collect().await?;
        Ok(missing.into_iter().flatten().collect())
    }

    /// Returns the keys that have no blob.
    pub(crate) async fn missing(&self, keys: BTreeSet<String>) -> Result<Vec<String>> {
        if !keys.is_empty() {
            self.ensure_same_store()?;
        }
        let mut keys_of_objects: BTreeMap<Key, &String> = BTreeMap::new();
        for key in &keys {
            for object in self.objects_in_dirs(key) {
                keys_of_objects.insert(object, key);
            }
        }
        let mut found_keys = BTreeSet::new();
        for dir in self.dirs() {
            let mut objects = self.store.list(Some(&dir));
            while let Some(found) = objects.try_next().await? {
                found_keys.extend(keys_of_objects.get(&found.location).copied());
            }
        }

        let (shared_keys, mut missing): (Vec<_>, Vec<_>) = keys
            .iter()
            .filter(|key| !found_keys.contains(key))
            .cloned()
            .partition(|key| self.may_be_shared(key));

        let shared_objects = shared_keys.iter().map(|key| below(&self.shared, key));
        let found = self.heads(shared_objects.collect()).await?;
        for (key, found) in shared_keys.into_iter().zip(found) {
            if found.is_none() {
                missing.push(key);
            }
        }
        Ok(missing)
    }
}

// === impl QueueDir ===

impl QueueDir {
    fn new(home: Namespace, config: &StoreConfig) -> Self {
        let shared = below(&Key::default(), &config.prefix);
        let in_store = |name: String| shared.clone().join(QUEUES_DIR).join(name);
        let own = in_store(home.dir);
        tracing::info!(
            target: LOG_TARGET,
            store = config.url(),
            folder = %own,
            "the queue stores large files, called blobs, in this directory"
        );
        Self {
            own,
            inherited: home.inherited.into_iter().map(in_store).collect(),
            imported_at: home
                .imported_at_ms
                .map(|ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms)),
            has_blobs_below_url: home.earlier.is_some(),
        }
    }
}

/// The object with this name below a directory. Characters that stores do not accept are escaped, but a long name is
/// not shortened.
fn below(dir: &Key, key: &str) -> Key {
    key.split('/')
        .filter(|part| !part.is_empty())
        .fold(dir.clone(), |path, part| path.join(part))
}

/// Reads a file in chunks.
pub(crate) fn chunks(
    file: impl AsyncRead + Unpin + Send + 'static,
) -> impl Stream<Item = io::Result<Bytes>> + Unpin + Send {
    ReaderStream::with_capacity(file, CHUNK_BYTES)
}

/// Does the same as [`chunks`] without changing threads.
fn chunks_blocking(file: File) -> impl Iterator<Item = io::Result<Bytes>> {
    iter::from_fn(move || {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let read = (&file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk);
        read.map(|length| (length > 0).then(|| chunk.into()))
            .transpose()
    })
}

/// Repeats a request while the store is not available. Otherwise a short failure of the store would repeat the
/// whole command. After a timeout the request is not repeated, because it has taken long enough.
pub(crate) async fn with_retries(request: impl AsyncFn() -> Result<()>) -> Result<()> {
    for attempt in 1..TRIES {
        match request().await {
            Err(error) if error.is::<Unavailable>() && !was_silent(&error) => {
                tokio::time::sleep(RETRY * attempt).await;
            }
            result => return result,
        }
    }
    request().await
}

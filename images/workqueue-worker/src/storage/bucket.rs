//! Reads and writes the files of users in an object store: inputs of `submit`, and results of `publish`.
//!
//! Unlike blobs, these objects keep their names, and the queue never removes them.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Error, Result, bail};
use clap::builder::{PathBufValueParser, TypedValueParser, ValueParser};
use futures_util::TryStreamExt;
use management::secret::redact_one;
use management::settings::ProcessEnvironment;
use object_storage::{Counters, Problem, ProblemKind, StoreConfig};
use object_store::path::Path as Key;
use object_store::{Attribute, GetOptions, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt};

use super::unless_missing;

/// The accepted forms of the URL of a bucket.
pub(crate) const URLS: &str = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX";

/// Name of the metadata that marks an object as an output. Its value is a checksum of the item.
pub(crate) const ITEM: &str = "wqitem";

/// A bucket, and a prefix in it.
pub(crate) struct Bucket {
    pub(crate) store: Arc<dyn ObjectStore>,
    counters: Arc<Counters>,
    prefix: Key,
    /// The URL without the prefix.
    root: String,
}

/// Whether a text is meant as the URL of a bucket, and not as a path.
pub(crate) fn is_url(text: &str) -> bool {
    let scheme = text.split_once("://").map(|(scheme, _)| scheme);
    scheme.is_some_and(|scheme| {
        !scheme.is_empty() && scheme.chars().all(|c| c.is_ascii_alphanumeric())
    })
}

/// Refuses a URL where only a local path works.
pub(crate) fn local_path() -> ValueParser {
    ValueParser::new(PathBufValueParser::new().try_map(refuse_url))
}

fn refuse_url(path: PathBuf) -> Result<PathBuf> {
    if path.to_str().is_some_and(is_url) {
        bail!(
            "expected a local path, not a URL; for buckets, use `submit s3://…` and a stage with `publish: s3://…`"
        );
    }
    Ok(path)
}

/// Reads the URL of a bucket. Server and credentials come from the environment.
pub(crate) fn parse(url: &str) -> Option<(StoreConfig, Key)> {
    let config = StoreConfig::bucket(url, &ProcessEnvironment)?;
    let prefix = Key::parse(&config.prefix).ok()?;
    Some((config, prefix))
}

// === impl Bucket ===

impl Bucket {
    /// Prepares requests. No request is sent yet.
    pub(crate) fn open(url: &str) -> Result<Self> {
        let (config, prefix) = parse(url)
            .with_context(|| format!("invalid URL {}: expected {URLS}", redact_one(url)))?;
        let (store, counters) = object_storage::connect(&config)?;
        let root = format!("{}://{}", config.scheme, config.place);
        Ok(Self {
            store,
            counters,
            prefix,
            root,
        })
    }

    pub(crate) fn url_of(&self, key: &Key) -> String {
        format!("{}/{key}", self.root)
    }

    /// The object with this name below the prefix. Unlike [`Key::join`], this escapes no characters.
    pub(crate) fn key(&self, name: &str) -> Option<Key> {
        Key::parse(format!("{}/{name}", self.prefix)).ok()
    }

    /// The object that the URL names, or else all objects below it. Each comes with its name below the prefix.
    pub(crate) async fn files(&self) -> Result<Vec<(String, ObjectMeta)>> {
        let list = async || Ok(self.store.list(Some(&self.prefix)).try_collect().await?);
        let mut objects: Vec<ObjectMeta> = match with_retries(list).await {
            Ok(objects) => objects,
            Err(error) if error.downcast_ref().is_some_and(StoreError::is_transient) => {
                return Err(error);
            }
            // To read one object needs no permission to list the bucket.
            Err(error) => return Ok(vec![self.named_object().await.ok().flatten().ok_or(error)?]),
        };
        objects.retain(|object| object.location != self.prefix);
        objects.sort_by(|a, b| a.location.cmp(&b.location));
        if objects.is_empty() {
            return Ok(Vec::from_iter(self.named_object().await?));
        }

        let mut files = Vec::with_capacity(objects.len());
        for object in &objects {
            if object.size == 0 && self.is_dir(&object.location, &objects).await? {
                continue;
            }
            let name = object
                .location
                .as_ref()
                .strip_prefix(self.prefix.as_ref())
                .unwrap_or_default()
                .trim_start_matches('/');
            files.push((name.to_owned(), object.clone()));
        }
        Ok(files)
    }

    async fn named_object(&self) -> Result<Option<(String, ObjectMeta)>> {
        let Some(name) = self.prefix.filename() else {
            return Ok(None);
        };
        let object = self.head(&self.prefix).await?;
        Ok(object.map(|object| (name.to_owned(), object)))
    }

    /// The objects that [`Bucket::files`] has left out because of their keys, each as its name and its URL.
    pub(crate) fn unusable_files(&self) -> Vec<(String, String)> {
        let describe = |key: String| {
            let name = key.trim_prefix(self.prefix.as_ref());
            let url = format!("{}/{}", self.root, key.escape_debug());
            (name.trim_start_matches('/').to_owned(), url)
        };
        self.counters
            .take_unusable_keys()
            .into_iter()
            .map(describe)
            .collect()
    }

    /// Web consoles create a directory as an empty object whose name ends with `/`. Lists have the name without it.
    async fn is_dir(&self, key: &Key, sorted: &[ObjectMeta]) -> Result<bool> {
        let dir = format!("{key}/");
        let next = sorted.partition_point(|object| object.location.as_ref() < dir.as_str());
        let has_files = sorted
            .get(next)
            .is_some_and(|object| object.location.as_ref().starts_with(&dir));
        Ok(has_files || self.head(key).await?.is_none())
    }

    async fn head(&self, key: &Key) -> Result<Option<ObjectMeta>> {
        with_retries(async || Ok(unless_missing(self.store.head(key).await)?)).await
    }

    /// The prefix of another URL, if it is a subdirectory of this one.
    pub(crate) fn subdirectory(&self, url: &str) -> Option<Key> {
        let (config, prefix) = parse(url)?;
        let is_same_bucket = format!("{}://{}", config.scheme, config.place) == self.root;
        (is_same_bucket && prefix != self.prefix && prefix.prefix_matches(&self.prefix))
            .then_some(prefix)
    }

    /// Whether a worker has published an object. This record is in the object's metadata, so it never expires.
    pub(crate) async fn is_output(&self, key: &Key) -> Result<bool> {
        let options = GetOptions {
            head: true,
            ..GetOptions::default()
        };
        let head = async || Ok(self.store.get_opts(key, options.clone()).await?);
        Ok(with_retries(head)
            .await?
            .attributes
            .get(&Attribute::Metadata(ITEM.into()))
            .is_some())
    }

    /// Begins to download an object. Fails if it has changed since it was listed.
    pub(crate) async fn get(&self, object: &ObjectMeta) -> Result<GetResult> {
        let get = async || Ok(self.store.get(&object.location).await?);
        let found = with_retries(get).await?;
        anyhow::ensure!(
            version(&found.meta) == version(object),
            "an object in the bucket has changed between listing and download; repeat the command"
        );
        Ok(found)
    }

    /// Downloads an object into memory.
    pub(crate) async fn read(&self, object: &ObjectMeta) -> Result<Vec<u8>> {
        with_retries(async || Ok(self.get(object).await?.bytes().await?.into())).await
    }
}

/// A text that changes with the content of an object.
pub(crate) fn version(object: &ObjectMeta) -> String {
    match &object.e_tag {
        // Some stores have the quotation marks only in headers, and not in lists.
        Some(tag) => format!("{} {}", object.size, tag.trim_matches('"')),
        None => format!("{} {}", object.size, object.last_modified.timestamp()),
    }
}

/// Error: a request to an object store has failed.
#[derive(Debug, thiserror::Error)]
#[error("{}", .problem.reason)]
pub(crate) struct StoreError {
    problem: Problem,
    pub(crate) is_unauthenticated: bool,
}

impl StoreError {
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self.problem.kind,
            ProblemKind::Silent | ProblemKind::Unavailable
        )
    }
}

/// Repeats a request while the store is busy or its connection fails. Errors of the store become a [`StoreError`].
pub(crate) async fn with_retries<T>(request: impl AsyncFn() -> Result<T>) -> Result<T> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        let error: Error = match request().await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let Some(cause) = error.chain().find_map(|cause| cause.downcast_ref()) else {
            return Err(error);
        };
        let problem = Problem::new(cause);
        if problem.kind != ProblemKind::Unavailable || attempt == crate::storage::blobs::TRIES {
            bail!(StoreError {
                problem,
                is_unauthenticated: Problem::is_unauthenticated(cause)
            });
        }
        tokio::time::sleep(crate::storage::blobs::RETRY * attempt).await;
    }
}

#[cfg(test)]
mod tests {
    use super::Bucket;

    #[test]
    fn the_error_for_an_invalid_url_hides_its_password() {
        let error = Bucket::open("ftp://user:hunter2@host/files").err().unwrap();
        let text = format!("{error:#}");
        assert!(text.contains("@host/files"), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
    }
}

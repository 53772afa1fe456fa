//! Uploads a blob: in one request, or in parts if it is large. All uploads of a process share one memory limit.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anyhow::Result;
use axum::body::Bytes;
use futures_util::{Stream, StreamExt};
use object_storage::CreateOnly;
use object_store::path::Path as Key;
use object_store::{
    MultipartUpload, ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload,
};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::memory_pool::Pool;
use crate::protocol::reply::Unavailable;

const LOG_TARGET: &str = "workqueue_worker::blobs::upload";
/// Larger blobs are sent in parts of this size, or of more if there would be too many parts.
const PART_BYTES: u64 = 8 << 20;
/// A directory takes parts of any size. Small ones let more clients upload at the same time.
const DIR_PART_BYTES: u64 = 512 << 10;
/// S3 takes no more parts for one object.
const PARTS_MAX: u64 = 10_000;
/// How many parts of an upload are in memory, to be read or sent.
const PARTS_AT_A_TIME: usize = 2;
/// The memory limit that is assumed if the container has none.
const DEFAULT_MEMORY_BYTES: u64 = 128 << 20;
/// An upload whose sender is silent for this long loses its share of the memory.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The memory for the parts of all uploads.
static BUFFERS: LazyLock<Pool> = LazyLock::new(|| {
    if management::for_tests::is_set("ONE_UPLOAD_AT_A_TIME") {
        return Pool::new(1024);
    }
    let limit =
        Some(management::memory_bytes()).filter(|it| *it < management::machine_memory_bytes());
    Pool::new(limit.unwrap_or(DEFAULT_MEMORY_BYTES) / 8 * 3)
});

/// The kind of a store, which decides the size of parts.
#[derive(Clone, Copy)]
pub(crate) enum StoreKind {
    Bucket,
    Directory,
}

/// Cuts a stream into parts of the same size, which some stores require.
struct Parts<S> {
    content: S,
    part_bytes: u64,
    /// Bytes of the last chunk that belong to the next part.
    rest: Bytes,
}

/// An upload in parts, which the store removes if it is not completed. Until then, its owner pays for them.
struct Upload {
    /// `None` when the upload has ended.
    parts: Option<Box<dyn MultipartUpload>>,
    object: Key,
    runtime: Handle,
}

/// Stores what `content` has. `length` is its number of bytes, if that is known before. For content
/// in parts, only S3 obeys the mode [`PutMode::Create`].
pub(crate) async fn upload(
    store: &Arc<dyn ObjectStore>,
    kind: StoreKind,
    object: &Key,
    options: PutOptions,
    length: Option<u64>,
    content: impl Stream<Item = Result<Bytes, impl Into<anyhow::Error>>> + Unpin,
) -> Result<()> {
    let part_bytes = match kind {
        StoreKind::Bucket => part_bytes(length),
        StoreKind::Directory => DIR_PART_BYTES,
    };
    // Uploads that reserved their parts one by one could all wait for each other.
    let share_bytes = length
        .unwrap_or(u64::MAX)
        .min(part_bytes * PARTS_AT_A_TIME as u64);
    let _share = BUFFERS.take(share_bytes).await;

    let mut parts = Parts {
        content,
        part_bytes,
        rest: Bytes::new(),
    };
    let first = parts.next().await?;
    let second = parts.next().await?;
    if second.content_length() == 0 {
        store.put_opts(object, first, options).await?;
        return Ok(());
    }

    let mut multipart_options = PutMultipartOptions::from(options.attributes);
    if options.mode == PutMode::Create {
        multipart_options.extensions.insert(CreateOnly);
    }
    let mut upload = Upload {
        parts: Some(store.put_multipart_opts(object, multipart_options).await?),
        object: object.clone(),
        runtime: Handle::current(),
    };
    let sent = upload.send(first, second, parts).await;
    // The parts are still there if the upload has failed.
    if let Some(parts) = upload.parts.take() {
        abort(parts, object.clone()).await;
    }
    sent
}

/// The size of each part of a blob.
fn part_bytes(length: Option<u64>) -> u64 {
    let least = length.unwrap_or(0).div_ceil(PARTS_MAX);
    least.next_multiple_of(1 << 20).max(PART_BYTES)
}

// === impl Parts ===

impl<S: Stream<Item = Result<Bytes, E>> + Unpin, E: Into<anyhow::Error>> Parts<S> {
    /// The next part. Only the last one is shorter than the others, and it is empty after the end.
    async fn next(&mut self) -> Result<PutPayload> {
        let mut chunks = Vec::new();
        let mut missing = self.part_bytes;
        let silence_max = management::for_tests::fixed_time("UPLOAD_SILENCE_MAX", SILENCE_MAX);
        while missing > 0 {
            let mut chunk = std::mem::take(&mut self.rest);
            if chunk.is_empty() {
                let next = timeout(silence_max, self.content.next())
                    .await
                    .map_err(|_| {
                        Unavailable("the file has stopped arriving; repeat the upload".to_owned())
                    })?;
                let Some(next) = next else {
                    break;
                };
                chunk = next.map_err(E::into)?;
            }
            if chunk.len() as u64 > missing {
                self.rest = chunk.split_off(missing as usize);
            }
            missing -= chunk.len() as u64;
            chunks.push(chunk);
        }
        Ok(PutPayload::from_iter(chunks))
    }
}

// === impl Upload ===

impl Upload {
    async fn send(
        &mut self,
        first: PutPayload,
        second: PutPayload,
        mut others: Parts<impl Stream<Item = Result<Bytes, impl Into<anyhow::Error>>> + Unpin>,
    ) -> Result<()> {
        let Some(upload) = &mut self.parts else {
            return Ok(());
        };
        // Parts that are on their way end with this set, so nothing arrives after the upload was aborted.
        let mut sending = JoinSet::new();
        sending.spawn(upload.put_part(first));
        let mut next = second;
        while next.content_length() > 0 {
            sending.spawn(upload.put_part(next));
            if sending.len() == PARTS_AT_A_TIME
                && let Some(sent) = sending.join_next().await
            {
                sent??;
            }
            next = others.next().await?;
        }
        while let Some(sent) = sending.join_next().await {
            sent??;
        }

        upload.complete().await?;
        self.parts = None;
        Ok(())
    }
}

impl Drop for Upload {
    /// A client may close its connection in the middle of an upload, which drops everything at once.
    fn drop(&mut self) {
        if let Some(parts) = self.parts.take() {
            self.runtime.spawn(abort(parts, self.object.clone()));
        }
    }
}

async fn abort(mut parts: Box<dyn MultipartUpload>, object: Key) {
    if let Err(error) = parts.abort().await {
        tracing::warn!(
            target: LOG_TARGET,
            %object,
            %error,
            "the parts of an unfinished upload could not be removed; a lifecycle rule of the bucket can do that"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;

    use super::*;

    #[test]
    fn the_largest_objects_have_few_enough_parts_of_whole_mebibytes() {
        assert_eq!(part_bytes(None), PART_BYTES);
        assert_eq!(part_bytes(Some(1)), PART_BYTES);
        for gibibytes in [78, 79, 500, 5 * 1024, 50 * 1024] {
            let length = (gibibytes << 30) + 1;
            let part = part_bytes(Some(length));
            assert!(length.div_ceil(part) <= PARTS_MAX, "{gibibytes}");
            assert!(part.is_multiple_of(1 << 20), "{gibibytes}");
        }
    }

    #[tokio::test]
    async fn all_parts_but_the_last_have_the_same_size() {
        for chunk in [1, 7, 10, 64] {
            let text: Vec<u8> = (0..95).collect();
            let chunks: Vec<_> = text.chunks(chunk).map(Bytes::copy_from_slice).collect();
            let mut parts = Parts {
                content: stream::iter(chunks.into_iter().map(Ok::<_, Infallible>)),
                part_bytes: 10,
                rest: Bytes::new(),
            };
            let mut lengths = Vec::new();
            let mut all = Vec::new();
            loop {
                let part = parts.next().await.unwrap();
                if part.content_length() == 0 {
                    break;
                }
                lengths.push(part.content_length());
                part.iter().for_each(|chunk| all.extend_from_slice(chunk));
            }
            assert_eq!(lengths, [vec![10; 9], vec![5]].concat(), "{chunk}");
            assert_eq!(all, text, "{chunk}");
        }
    }
}

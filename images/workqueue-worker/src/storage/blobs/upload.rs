//! Uploads a blob: in one request, or in parts if it is large. All uploads of a process share one memory limit.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anyhow::Result;
use axum::body::Bytes;
use futures_util::{FutureExt, Stream, StreamExt};
use object_storage::CreateOnly;
use object_store::path::Path as Key;
use object_store::{
    MultipartUpload, ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload,
};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::protocol::reply::Unavailable;
use crate::transfer_pool::{Sender, Share, TransferPool};

const LOG_TARGET: &str = "workqueue_worker::blobs::upload";
/// Larger blobs are sent in parts of this size, or of more if there would be too many parts.
const PART_BYTES: u64 = 8 << 20;
/// A directory takes parts of any size. Small ones let more clients upload at the same time.
const DIR_PART_BYTES: u64 = 512 << 10;
/// S3 takes no more parts for one object.
const PARTS_MAX: u64 = 10_000;
/// The memory limit that is assumed if the container has none.
const DEFAULT_MEMORY_BYTES: u64 = 128 << 20;
/// An upload whose sender is silent for this long loses its share of the memory, if another upload waits for it.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How often such an upload checks whether another one waits.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The memory for the parts of all uploads.
static BUFFERS: LazyLock<TransferPool> = LazyLock::new(|| {
    if management::for_tests::is_set("ONE_UPLOAD_AT_A_TIME") {
        return TransferPool::new(1024);
    }
    let limit =
        Some(management::memory_bytes()).filter(|it| *it < management::machine_memory_bytes());
    TransferPool::new(limit.unwrap_or(DEFAULT_MEMORY_BYTES) / 8 * 3)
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
    /// The memory for the part that is being read. It is kept to the end, so that no upload waits halfway.
    share: Share<'static>,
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
    sender: Sender,
    object: &Key,
    options: PutOptions,
    length: Option<u64>,
    content: impl Stream<Item = Result<Bytes, impl Into<anyhow::Error>>> + Unpin,
) -> Result<()> {
    let part_bytes = match kind {
        StoreKind::Bucket => part_bytes(length),
        StoreKind::Directory => DIR_PART_BYTES,
    };
    let share_bytes = length.unwrap_or(u64::MAX).min(part_bytes);
    let mut parts = Parts {
        content: content.fuse(),
        part_bytes,
        rest: Bytes::new(),
        share: BUFFERS.take(sender, share_bytes).await,
    };
    let first = parts.next().await?;
    if !parts.has_more().await? {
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
    let sent = upload.send(first, parts).await;
    // The parts are still there if the upload has failed.
    if let Some(parts) = upload.parts.take() {
        abort(parts, object.clone()).await;
    }
    sent
}

/// For how long the oldest upload that waits for memory has waited.
pub(crate) fn longest_upload_wait() -> Option<Duration> {
    BUFFERS.longest_wait()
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
        while missing > 0 && self.has_more().await? {
            let length = self.rest.len().min(missing as usize);
            chunks.push(self.rest.split_to(length));
            missing -= length as u64;
        }
        Ok(PutPayload::from_iter(chunks))
    }

    /// Waits for further bytes, or for the end of the content.
    async fn has_more(&mut self) -> Result<bool> {
        while self.rest.is_empty() {
            match self.next_chunk().await? {
                Some(chunk) => self.rest = chunk.map_err(E::into)?,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    async fn next_chunk(&mut self) -> Result<Option<S::Item>, Unavailable> {
        let silence_max = management::for_tests::fixed_time("UPLOAD_SILENCE_MAX", SILENCE_MAX);
        if let Ok(chunk) = timeout(silence_max, self.content.next()).await {
            return Ok(chunk);
        }
        while !self.share.pause() {
            if let Ok(chunk) = timeout(PAUSE_CHECK_INTERVAL, self.content.next()).await {
                self.share.resume();
                return Ok(chunk);
            }
        }
        let reason = "the file has stopped arriving; repeat the upload";
        Err(Unavailable::new(reason.to_owned()))
    }
}

// === impl Upload ===

impl Upload {
    async fn send(
        &mut self,
        first: PutPayload,
        mut others: Parts<impl Stream<Item = Result<Bytes, impl Into<anyhow::Error>>> + Unpin>,
    ) -> Result<()> {
        let Some(upload) = &mut self.parts else {
            return Ok(());
        };
        // Parts that are on their way end with this set, so nothing arrives after the upload was aborted.
        let mut sending = JoinSet::new();
        let mut part = first;
        while part.content_length() > 0 {
            while let Some(sent) = sending.try_join_next() {
                sent??;
            }
            // With spare memory, one part is sent while the next one is read.
            let mut spare = None;
            if sending.is_empty() {
                spare = BUFFERS.take_spare(others.part_bytes);
            }
            let sent = upload.put_part(part);
            match spare {
                Some(spare) => drop(sending.spawn(sent.inspect(|_| drop(spare)))),
                None => sent.await?,
            }
            part = others.next().await?;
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
                content: stream::iter(chunks.into_iter().map(Ok::<_, !>)),
                part_bytes: 10,
                rest: Bytes::new(),
                share: BUFFERS.take(Sender::Local, 10).await,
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

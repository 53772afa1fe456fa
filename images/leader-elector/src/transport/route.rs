//! Queues the frames for one member. The thread that creates a frame also encodes it, and all
//! queued frames are written together.

use parking_lot::Mutex;
use raft_leases::bootstrap::{GroupId, Hello};
use raft_leases::codec::Writer;
use raft_leases::wire::{self, FRAME_BYTES_MAX, Frame};
use tokio::sync::Notify;

use super::packet::{BUFFER_BYTES_KEPT, Key, Kind};
use super::{QUEUE_BYTES_MAX, QUEUE_FRAMES_MAX};

/// The queue of a connection to a member.
pub(super) struct Route {
    key: Key,
    queue: Mutex<Queue>,
    /// Notifies that the queue is not empty.
    pub(super) filled: Notify,
}

struct Queue {
    packets: Writer,
    frames: usize,
    /// Sequence of the next packet.
    sequence: u64,
    /// Group of the receiver.
    group: GroupId,
}

// === impl Route ===

impl Route {
    /// Creates the queue of a connection on which the hello was already sent.
    pub(super) fn new(key: Key, group: GroupId) -> Self {
        let queue = Queue {
            packets: Writer::default(),
            frames: 0,
            sequence: 1,
            group,
        };
        Self {
            key,
            queue: Mutex::new(queue),
            filled: Notify::new(),
        }
    }

    /// The version of the peer protocol on which both sides have agreed.
    #[cfg(test)]
    pub(super) fn version(&self) -> u16 {
        self.key.version()
    }

    /// Stores the group of the receiver, which may have joined one since the handshake.
    pub(super) fn set_group(&self, group: GroupId) {
        self.queue.lock().group = group;
    }

    /// Queues a frame. Returns false if the receiver belongs to another group or the queue is full.
    pub(super) fn send(&self, group: GroupId, frame: &Frame) -> bool {
        let mut queue = self.queue.lock();
        let length_before = queue.packets.bytes.len();
        let is_full = queue.frames >= QUEUE_FRAMES_MAX || length_before >= QUEUE_BYTES_MAX;
        if is_full || group == GroupId::NONE || queue.group != group {
            return false;
        }
        queue.append(&self.key, Kind::Frame, group, |bytes| {
            let mut writer = Writer {
                bytes: std::mem::take(bytes),
            };
            wire::encode(frame, &mut writer);
            *bytes = writer.bytes;
        });
        if queue.packets.bytes.len() - length_before > FRAME_BYTES_MAX {
            let bytes = queue.packets.bytes.len() - length_before;
            queue.packets.bytes.truncate(length_before);
            queue.sequence -= 1;
            drop(queue);
            tracing::error!(
                target: "transport",
                bytes,
                "dropped a message to another member that was longer than 16 MiB"
            );
            return false;
        }
        queue.frames += 1;
        drop(queue);
        self.filled.notify_one();
        true
    }

    /// Queues a hello, which is never dropped.
    pub(super) fn greet(&self, own: &Hello) {
        let hello = own.to_bytes();
        let append = |bytes: &mut Vec<u8>| bytes.extend(hello);
        self.queue
            .lock()
            .append(&self.key, Kind::Hello, own.group_id(), append);
        self.filled.notify_one();
    }

    /// Signs all queued packets and moves them to `buffer`. The queue continues with the memory that `buffer`
    /// had before.
    pub(super) fn take(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
        buffer.shrink_to(BUFFER_BYTES_KEPT);
        {
            let mut queue = self.queue.lock();
            std::mem::swap(&mut queue.packets.bytes, buffer);
            queue.frames = 0;
        }
        self.key.seal(buffer);
    }
}

// === impl Queue ===

impl Queue {
    fn append(
        &mut self,
        key: &Key,
        kind: Kind,
        group: GroupId,
        payload: impl FnOnce(&mut Vec<u8>),
    ) {
        key.append(&mut self.packets.bytes, kind, group, self.sequence, payload);
        self.sequence += 1;
    }
}

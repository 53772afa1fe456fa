//! Remembers which requests of a memcached client get a miss instead of an error if they fail.

use std::borrow::Cow;
use std::collections::VecDeque;

/// The reply that replaces the error of a read.
#[derive(Debug)]
pub(crate) struct Miss {
    pub(crate) reply: Cow<'static, [u8]>,
    /// Whether a large reply is stored until it is complete, so that the miss can still replace it.
    pub(crate) prevents_streaming: bool,
}

/// The misses for the requests in flight.
#[derive(Debug, Default)]
pub(super) struct Misses {
    /// Each miss with the number of its request, in ascending order.
    queue: VecDeque<(u64, Miss)>,
    bytes: usize,
}

impl Misses {
    #[inline]
    pub(super) fn push(&mut self, seq: u64, miss: Miss) {
        self.bytes += size_of::<(u64, Miss)>() + miss.reply.len();
        self.queue.push_back((seq, miss));
    }

    pub(super) fn get(&self, seq: u64) -> Option<&Miss> {
        let index = self
            .queue
            .binary_search_by_key(&seq, |entry| entry.0)
            .ok()?;
        Some(&self.queue[index].1)
    }

    pub(super) fn prevents_streaming(&self, seq: u64) -> bool {
        self.get(seq).is_some_and(|miss| miss.prevents_streaming)
    }

    /// Forgets the requests before `seq`, which have their replies.
    #[inline]
    pub(super) fn forget_before(&mut self, seq: u64) {
        while let Some((_, miss)) = self.queue.pop_front_if(|entry| entry.0 < seq) {
            self.bytes -= size_of::<(u64, Miss)>() + miss.reply.len();
        }
    }

    /// The memory in use.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

//! Sends the replies to a client in the order of its requests, and ends the connection after the last one.

use std::collections::VecDeque;

use super::misses::{Miss, Misses};
use crate::config::Compat;
use crate::memory::buffer::Buffer;
use crate::state::fragments::{Merge, MergedReply};
use crate::state::request::{ExpectedReply, WHOLE};

/// Capacity that an empty `ReplyQueue::small_replies` may keep, in bytes.
const SMALL_REPLIES_KEEP_BYTES: usize = 16 * 1024;
/// Capacity that an empty `ReplyQueue::slots` may keep, in slots.
const SLOTS_KEEP: usize = 64;

/// The reply to one request, which is sent when all earlier replies were sent.
#[derive(Debug)]
enum Slot {
    /// No part of the reply has arrived.
    Pending,
    /// A complete reply that waits for earlier ones. The range of its bytes in
    /// `ReplyQueue::small_replies`.
    Small { start: usize, end: usize },
    /// A merged reply, or a large one of which the last pieces may be missing, that waits for
    /// earlier ones.
    Large { bytes: Vec<u8>, is_complete: bool },
    /// The first reply in the order. Each piece is sent to the client when it arrives.
    Streaming,
    /// The replies of several servers, which will be merged into one.
    Merged(Box<MergedReply>),
}

/// Whether and when the proxy closes the connection of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CloseState {
    /// The connection stays open.
    #[default]
    Open,
    /// The connection is closed when all replies have been sent. New requests are ignored.
    AfterReplies,
    /// The connection is closed at once, and replies that wait are discarded.
    Now,
}

/// The replies that a client is owed.
#[derive(Debug, Default)]
pub(crate) struct ReplyQueue {
    /// Bytes to send to the client.
    out: Buffer,
    ending: CloseState,
    /// Whether a request was left without a reply. The client would take any later reply for the missing one.
    has_gap: bool,
    /// Number of the last request after whose failure the connection is closed.
    closes_on_failure: Option<u64>,
    /// Number of the request that `slots` begins with.
    first_seq: u64,
    /// The replies that were not sent completely, in the order of the requests.
    slots: VecDeque<Slot>,
    /// The bytes of all replies in a [`Slot::Small`]. One buffer for all of them saves allocations.
    small_replies: Vec<u8>,
    /// Number of replies in `small_replies` that were not sent.
    small_reply_count: u32,
    /// Bytes of replies in a [`Slot::Large`] or a [`Slot::Merged`].
    slot_bytes: usize,
    misses: Misses,
}

impl ReplyQueue {
    /// The bytes that can be written to the client.
    #[inline]
    pub(crate) fn output(&self) -> &Buffer {
        &self.out
    }

    /// Removes the first `bytes` bytes of the output, which were written.
    #[inline]
    pub(crate) fn consume(&mut self, bytes: usize) {
        self.out.consume(bytes);
    }

    /// Sends bytes that have no place in the order of the replies, such as a published message.
    #[inline]
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.out.extend(bytes);
    }

    #[inline]
    pub(crate) fn ending(&self) -> CloseState {
        self.ending
    }

    /// Whether every reply was written to the client.
    #[inline]
    pub(crate) fn is_drained(&self) -> bool {
        self.slots.is_empty() && self.out.is_empty()
    }

    /// Whether one request is in flight, and no part of its reply has arrived.
    pub(crate) fn has_only_one_pending(&self) -> bool {
        self.slots.len() == 1 && matches!(self.slots[0], Slot::Pending)
    }

    /// Closes the connection if the next request fails.
    pub(crate) fn close_if_next_fails(&mut self) {
        self.closes_on_failure = Some(self.next_seq());
    }

    /// Replies with `miss` if the next request fails.
    #[inline]
    pub(crate) fn miss_if_next_fails(&mut self, miss: Miss) {
        self.misses.push(self.next_seq(), miss);
    }

    /// Takes a miss in place of a server's reply, if the request has one. Returns whether it did.
    pub(crate) fn fail_as_miss(&mut self, expected: ExpectedReply) -> bool {
        let ExpectedReply { seq, fragment, .. } = expected;
        let Some(reply) = self.misses.get(seq).map(|miss| miss.reply.clone()) else {
            return false;
        };
        if self.has_started(seq) {
            return false;
        }

        self.restart(expected);
        if fragment == WHOLE {
            self.reply(seq, &reply);
        } else {
            self.fragment(seq, fragment, &reply, true);
        }
        true
    }

    /// Frees the capacity of empty buffers above `keep_bytes`.
    pub(crate) fn shrink(&mut self, keep_bytes: usize) {
        if self.out.is_empty() {
            self.out.clear(keep_bytes);
        }
        if self.slots.is_empty() {
            self.slots.shrink_to(keep_bytes / size_of::<Slot>());
            self.small_replies.shrink_to(keep_bytes);
            self.misses = Misses::default();
        }
    }

    /// Frees all replies, and closes the connection at once.
    pub(crate) fn discard(&mut self) {
        self.close_after_partial_reply();
        self.out.clear(0);
        self.end(CloseState::Now);
    }

    /// Number of requests whose replies were not sent completely.
    #[inline]
    pub(crate) fn in_flight(&self) -> usize {
        self.slots.len()
    }

    /// Number of requests and fragments whose replies have not arrived completely.
    pub(crate) fn missing_replies(&self) -> usize {
        let missing = |slot: &Slot| match slot {
            Slot::Pending | Slot::Streaming => 1,
            Slot::Small { .. } => 0,
            Slot::Large { is_complete, .. } => usize::from(!is_complete),
            Slot::Merged(merged) => usize::from(merged.missing_replies),
        };
        self.slots.iter().map(missing).sum()
    }

    /// Bytes of replies that wait for earlier ones, and of the misses that may replace replies.
    #[inline]
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.small_replies.len() + self.slot_bytes + self.misses.bytes()
    }

    /// Whether the connection is closed as soon as the present output was sent.
    #[inline]
    pub(crate) fn ends_with_output(&self) -> bool {
        self.ending == CloseState::AfterReplies && self.slots.is_empty() && !self.out.is_empty()
    }

    /// Sets when the connection is closed, unless it is to be closed earlier.
    pub(crate) fn end(&mut self, ending: CloseState) {
        self.ending = self.ending.max(ending);
    }

    /// Number of the oldest request whose reply is not completely in the output yet.
    pub(crate) fn first_seq(&self) -> u64 {
        self.first_seq
    }

    /// Number of the next request that gets a reply.
    pub(crate) fn next_seq(&self) -> u64 {
        self.first_seq + self.slots.len() as u64
    }

    /// Adds a slot for the reply to a new request. Returns the number of the request.
    #[inline]
    pub(crate) fn expect_reply(&mut self) -> u64 {
        self.slots.push_back(Slot::Pending);
        self.first_seq + self.slots.len() as u64 - 1
    }

    /// Adds a slot for a reply that is merged from those of several servers. Returns the number of the
    /// request.
    pub(crate) fn expect_merged(&mut self, merged: MergedReply) -> u64 {
        self.slot_bytes += merged.bytes();
        self.slots.push_back(Slot::Merged(Box::new(merged)));
        self.first_seq + self.slots.len() as u64 - 1
    }

    /// Expects a reply for each of the `keys` of a request or fragment, in place of one for all. Returns the numbers of
    /// their fragments, or `None` if there would be too many.
    pub(crate) fn expect_reply_for_each_key(
        &mut self,
        expected: ExpectedReply,
        merge: Merge,
        keys: usize,
    ) -> Option<Vec<u16>> {
        if expected.fragment != WHOLE {
            let Slot::Merged(merged) = self.slot(expected.seq)? else {
                return None;
            };
            return merged.split_fragment(expected.fragment);
        }
        let mut merged = MergedReply::new(merge, Compat::Friendly, 1, vec![0; keys]);
        let numbers = merged.split_fragment(0)?;
        let bytes = merged.bytes();
        *self.slot(expected.seq)? = Slot::Merged(Box::new(merged));
        self.slot_bytes += bytes;
        Some(numbers)
    }

    /// Replies to a new request without contacting a server. Earlier replies are sent first.
    pub(crate) fn reply_locally(&mut self, reply: &[u8]) {
        if self.has_gap {
            return;
        }
        if self.slots.is_empty() {
            self.out.extend(reply);
        } else {
            let seq = self.expect_reply();
            self.reply(seq, reply);
        }
    }

    #[inline]
    fn slot(&mut self, seq: u64) -> Option<&mut Slot> {
        self.slots
            .get_mut(seq.checked_sub(self.first_seq)? as usize)
    }

    /// Takes the complete reply to request `seq`.
    #[inline]
    pub(crate) fn reply(&mut self, seq: u64, reply: &[u8]) {
        if seq == self.first_seq && self.slots.pop_front().is_some() {
            self.out.extend(reply);
            self.first_seq += 1;
            self.send_ready_replies();
            return;
        }
        let start = self.small_replies.len();
        let end = start + reply.len();
        if let Some(slot) = self.slot(seq) {
            let previous = std::mem::replace(slot, Slot::Small { start, end });
            if let Slot::Large { bytes, .. } = previous {
                // The rest of this reply will not come. An error replaces the beginning, of which the
                // client has seen nothing.
                self.slot_bytes -= bytes.len();
            }
            self.small_replies.extend_from_slice(reply);
            self.small_reply_count += 1;
        }
    }

    /// Takes an error as the reply to request `seq`.
    pub(crate) fn fail(&mut self, seq: u64, failure: &[u8]) {
        self.reply(seq, failure);
        if self.closes_on_failure == Some(seq) {
            self.end(CloseState::AfterReplies);
        }
    }

    /// Takes the next piece of the large reply to request `seq`. `last` marks the final piece.
    pub(crate) fn reply_piece(&mut self, seq: u64, piece: &[u8], last: bool) {
        if seq == self.first_seq && !self.misses.prevents_streaming(seq) {
            let Some(front) = self.slots.front_mut() else {
                return;
            };
            *front = Slot::Streaming;
            self.out.extend(piece);
            if last {
                self.slots.pop_front();
                self.first_seq += 1;
                self.send_ready_replies();
            }
            return;
        }
        let Some(slot) = self.slot(seq) else { return };
        match slot {
            Slot::Large { bytes, is_complete } => {
                bytes.extend_from_slice(piece);
                *is_complete = last;
            }
            _ => {
                *slot = Slot::Large {
                    bytes: piece.to_vec(),
                    is_complete: last,
                }
            }
        }
        self.slot_bytes += piece.len();
        if last && seq == self.first_seq {
            self.send_ready_replies();
        }
    }

    /// Takes the next piece of a server's reply to one fragment of request `seq`. `last` marks this server's final
    /// piece.
    pub(crate) fn fragment(&mut self, seq: u64, fragment: u16, piece: &[u8], last: bool) {
        let Some(Slot::Merged(merged)) = self.slot(seq) else {
            return;
        };
        merged.take(fragment, piece);
        let all_complete = last && (merged.fragment_done() || merged.version().is_some());
        self.slot_bytes += piece.len();
        if all_complete {
            self.merge_fragments(seq);
        }
    }

    /// Takes an error in place of a server's reply to one fragment of request `seq`.
    pub(crate) fn fragment_failed(&mut self, seq: u64, fragment: u16, failure: &[u8]) {
        let Some(Slot::Merged(merged)) = self.slot(seq) else {
            return;
        };
        let previous_bytes = merged.bytes();
        merged.fail(fragment, failure);
        let bytes = merged.bytes();
        let all_complete = merged.fragment_done();
        self.slot_bytes = self.slot_bytes + bytes - previous_bytes;
        if all_complete {
            self.merge_fragments(seq);
        }
    }

    /// Merges the replies of all servers to request `seq` into one reply.
    fn merge_fragments(&mut self, seq: u64) {
        let index = (seq - self.first_seq) as usize;
        let Some(slot) = self.slots.get_mut(index) else {
            return;
        };
        let Slot::Merged(mut merged) = std::mem::replace(slot, Slot::Pending) else {
            return;
        };
        self.slot_bytes -= merged.bytes();

        let closes;
        if index == 0 {
            closes = merged.merge(self.out.tail());
            self.slots.pop_front();
            self.first_seq += 1;
            if !closes {
                self.send_ready_replies();
            }
        } else {
            let mut bytes = Vec::new();
            closes = merged.merge(&mut bytes);
            self.slot_bytes += bytes.len();
            self.slots[index] = Slot::Large {
                bytes,
                is_complete: true,
            };
        }

        if closes {
            // The connection is closed after this error. Replies behind it that were not sent are discarded.
            self.close_before(seq + 1);
        }
    }

    /// Closes the connection after the replies to the requests before `seq`. The others get no reply.
    pub(crate) fn close_before(&mut self, seq: u64) {
        let slots_left = seq.saturating_sub(self.first_seq);
        self.slots.truncate(slots_left as usize);
        self.has_gap = true;
        self.end(CloseState::AfterReplies);
    }

    /// Whether request `seq` can succeed although one of the servers that it waits for is lost.
    pub(crate) fn survives_lost_server(&mut self, seq: u64) -> bool {
        self.misses.get(seq).is_some()
            || matches!(self.slot(seq), Some(Slot::Merged(merged)) if merged.survives_lost_server())
    }

    /// Whether a part of the reply to request `seq` was sent to the client already.
    pub(crate) fn has_started(&mut self, seq: u64) -> bool {
        matches!(self.slot(seq), Some(Slot::Streaming))
    }

    /// Discards the stored beginning of a reply, because another reply replaces it.
    pub(crate) fn restart(&mut self, expected: ExpectedReply) {
        let Some(slot) = self.slot(expected.seq) else {
            return;
        };
        let freed_bytes = match slot {
            Slot::Merged(merged) => merged.restart(expected.fragment),
            Slot::Large { bytes, .. } => {
                let length = bytes.len();
                *slot = Slot::Pending;
                length
            }
            _ => 0,
        };
        self.slot_bytes -= freed_bytes;
    }

    /// Closes the connection after a part of a reply, because the rest will not come. The client could not find the
    /// start of the next reply.
    pub(crate) fn close_after_partial_reply(&mut self) {
        self.slots.clear();
        self.small_replies = Vec::new();
        self.small_reply_count = 0;
        self.slot_bytes = 0;
        self.misses = Misses::default();
        self.end(CloseState::AfterReplies);
    }

    /// Moves the replies that no earlier reply holds back to the output.
    #[inline]
    fn send_ready_replies(&mut self) {
        while let Some(front) = self.slots.front_mut() {
            match front {
                Slot::Small { start, end } => {
                    self.out.extend(&self.small_replies[*start..*end]);
                    self.small_reply_count -= 1;
                }
                Slot::Large { bytes, is_complete } => {
                    if !*is_complete && self.misses.prevents_streaming(self.first_seq) {
                        break;
                    }
                    self.out.extend(bytes);
                    self.slot_bytes -= bytes.len();
                    if !*is_complete {
                        *front = Slot::Streaming;
                        break;
                    }
                }
                Slot::Pending | Slot::Streaming | Slot::Merged(_) => break,
            }
            self.slots.pop_front();
            self.first_seq += 1;
        }
        self.misses.forget_before(self.first_seq);
        if self.small_reply_count == 0 {
            if self.small_replies.capacity() > SMALL_REPLIES_KEEP_BYTES {
                self.small_replies = Vec::new();
            } else {
                self.small_replies.clear();
            }
        }
        if self.slots.is_empty() && self.slots.capacity() > SLOTS_KEEP {
            self.slots = VecDeque::new();
            self.misses = Misses::default();
        }
    }
}

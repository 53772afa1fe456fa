//! One client connection: finds the requests, and sends the replies in the order of the requests.

pub(crate) mod session;

use std::collections::VecDeque;

use cache_protocol::{Protocol, Span, memcache, resp};

use crate::client::session::{Answers, Session};
use crate::latency::TimedRequests;
use crate::limits::{CLIENT_BYTES_MAX, IN_FLIGHT_MAX, OUT_BYTES_HIGH};
use crate::memory::buffer::Buffer;
use crate::state::fragments::{Merge, MergedReply};
use crate::state::ownership::Claim;
use crate::state::redirects::{BusySlots, Redirects};
use crate::state::request::{ClientId, ExpectedReply, WHOLE};
use crate::state::scanner::{Scanner, StreamedRequest};
use crate::state::subscriber::Subscriber;

/// Capacity that an empty `Client::small_replies` may keep, in bytes.
const SMALL_REPLIES_KEEP_BYTES: usize = 16 * 1024;
/// Capacity that an empty `Client::slots` may keep, in slots.
const SLOTS_KEEP: usize = 64;
/// Capacity that each buffer may keep if the worker has too many clients for [`SPARE_BYTES_MAX`], in bytes.
const CROWDED_KEEP_BYTES: usize = 256;

/// The reply to one request, which is sent when all earlier replies were sent.
#[derive(Debug)]
pub(crate) enum Slot {
    /// No part of the reply has arrived.
    Pending,
    /// A complete reply that waits for earlier ones. The range of its bytes in
    /// `Client::small_replies`.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// The connection stays open.
    Open,
    /// The connection is closed when all replies have been sent. New requests are ignored.
    AfterReplies,
    /// The connection is closed at once, and replies that wait are discarded.
    Now,
}

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: ClientId,
    /// Index of the client's pool in `Upstreams::pools`.
    pub(crate) pool: usize,
    pub(crate) protocol: Protocol,
    pub(crate) session: Session,
    pub(crate) scanner: Scanner,
    /// Received bytes of requests that are not complete, or that cannot be handled yet.
    pub(crate) remainder: Vec<u8>,
    /// Bytes to send to the client.
    pub(crate) out: Buffer,
    pub(crate) ending: Ending,
    /// Whether the client has closed its side of the connection, so that no more requests come.
    pub(crate) eof: bool,
    /// Whether the client has sent memcached requests with `noreply`. Without replies, the proxy
    /// does not know when the server has executed them.
    pub(crate) sends_noreply: bool,
    /// Most requests without a reply: [`IN_FLIGHT_MAX`], or 0 while the proxy is paused.
    pub(crate) in_flight_max: usize,
    /// No further request is handled until all earlier ones have their replies.
    pub(crate) barrier: bool,
    /// Extends the `barrier` until servers have answered questions of the proxy, which have no place among the replies.
    pub(crate) is_held: bool,
    /// The own connection on which a blocking command waits.
    pub(crate) blocked: Option<Box<Claim>>,
    /// The own connection that has got `WATCH`.
    pub(crate) watch: Option<Box<Claim>>,
    pub(crate) subscriber: Option<Box<Subscriber>>,
    /// The answers of a server about the next request, whose command is not in the table.
    pub(crate) answers: Option<Box<Answers>>,
    /// The requests that nodes of a cluster have refused, and how often they were sent again.
    pub(crate) redirects: Option<Box<Redirects>>,
    pub(crate) busy_slots: Option<Box<BusySlots>>,
    /// Number of the last request after whose failure the connection is closed.
    pub(crate) closes_on_failure: Option<u64>,
    pub(crate) streaming: Option<StreamedRequest>,
    /// Connections to servers that are not read, because this client does not read its replies fast
    /// enough.
    pub(crate) blocked_upstreams: Vec<u32>,
    /// Since when `blocked_upstreams` has an entry, in µs.
    pub(crate) blocking_since_us: u64,
    /// When the client last sent something, in µs.
    pub(crate) last_input_us: u64,
    /// When something was last written to the client, in µs.
    pub(crate) last_output_us: u64,
    /// The worker does not read from the client until the core lists the client in
    /// `Core::clients_to_resume`.
    pub(crate) paused: bool,
    /// Whether the client is in the list `Core::clients_to_flush`.
    pub(crate) needs_flush: bool,
    /// Whether the client is in the list `Core::clients_to_resume`.
    pub(crate) needs_resume: bool,
    /// The result of [`Client::count_request_bytes`] after the last input.
    pub(crate) request_bytes: usize,
    /// How many bytes in `Upstreams::budget` belong to this client.
    pub(crate) accounted_bytes: usize,
    pub(crate) timed: TimedRequests,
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
}

// === impl Client ===

impl Client {
    pub(crate) fn new(id: ClientId, pool: usize, protocol: Protocol, now_us: u64) -> Client {
        Client {
            id,
            pool,
            protocol,
            session: Session::default(),
            scanner: match protocol {
                Protocol::Redis => Scanner::Redis(resp::RequestScan::default()),
                Protocol::Memcache => Scanner::Memcache(memcache::RequestScan::default()),
            },
            remainder: Vec::new(),
            out: Buffer::default(),
            ending: Ending::Open,
            eof: false,
            sends_noreply: false,
            in_flight_max: IN_FLIGHT_MAX,
            barrier: false,
            is_held: false,
            blocked: None,
            watch: None,
            subscriber: None,
            answers: None,
            redirects: None,
            busy_slots: None,
            closes_on_failure: None,
            streaming: None,
            blocked_upstreams: Vec::new(),
            blocking_since_us: 0,
            last_input_us: now_us,
            last_output_us: now_us,
            paused: false,
            needs_flush: false,
            needs_resume: false,
            request_bytes: 0,
            accounted_bytes: 0,
            timed: TimedRequests::default(),
            first_seq: 0,
            slots: VecDeque::new(),
            small_replies: Vec::new(),
            small_reply_count: 0,
            slot_bytes: 0,
        }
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

    /// Whether the next request may be handled now.
    #[inline]
    pub(crate) fn takes_requests(&self) -> bool {
        self.ending == Ending::Open
            && self.slots.len() < self.in_flight_max
            && self.out.len() + self.waiting_bytes() < OUT_BYTES_HIGH
            && (!self.barrier || (self.slots.is_empty() && !self.is_held))
    }

    /// Handles no further request until `is_held` is reset.
    pub(crate) fn hold(&mut self) {
        self.barrier = true;
        self.is_held = true;
    }

    /// Whether a published message can be sent without waiting for a reply. A blocking command holds no message back.
    pub(crate) fn takes_messages_at_once(&self) -> bool {
        match self.slots.front() {
            None => true,
            Some(Slot::Pending) => self.blocked.is_some() && self.slots.len() == 1,
            Some(_) => false,
        }
    }

    /// Bytes of replies that wait for earlier ones.
    #[inline]
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.small_replies.len() + self.slot_bytes
    }

    /// Bytes of requests that were received and not sent to a server, and of the keys and channels of own connections.
    #[inline]
    pub(crate) fn count_request_bytes(&self) -> usize {
        let transaction = self.session.transaction.as_ref();
        let transaction_bytes = transaction.map_or(0, |transaction| transaction.footprint());
        let refused_bytes = self.redirects.as_ref().map_or(0, |each| each.footprint());
        let kept_bytes = transaction_bytes + refused_bytes + self.own_bytes();
        if self.remainder.is_empty() {
            return kept_bytes;
        }
        self.remainder.len() + self.scanner.footprint() + kept_bytes
    }

    /// Bytes of the keys and channels for which the client has own connections.
    #[inline]
    pub(crate) fn own_bytes(&self) -> usize {
        self.blocked.as_ref().map_or(0, |claim| claim.bytes)
            + self.watch.as_ref().map_or(0, |claim| claim.bytes)
            + self
                .subscriber
                .as_ref()
                .map_or(0, |subscriber| subscriber.bytes)
    }

    /// Bytes that this client holds in memory.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        self.request_bytes + self.out.held_bytes() + self.waiting_bytes()
    }

    /// Whether the client holds more memory than a single client may.
    #[inline]
    pub(crate) fn is_over_limit(&self) -> bool {
        self.footprint() > CLIENT_BYTES_MAX
    }

    /// Whether the connection can be closed now.
    #[inline]
    pub(crate) fn is_finished(&self) -> bool {
        match self.ending {
            Ending::Now => true,
            Ending::AfterReplies => self.slots.is_empty() && self.out.is_empty(),
            Ending::Open => {
                let has_unread_requests = self.paused || self.needs_resume || self.is_held;
                self.eof && self.slots.is_empty() && self.out.is_empty() && !has_unread_requests
            }
        }
    }

    /// Whether the connection is closed as soon as the present output was sent.
    #[inline]
    pub(crate) fn ends_with_output(&self) -> bool {
        self.ending == Ending::AfterReplies && self.slots.is_empty() && !self.out.is_empty()
    }

    /// Whether the proxy still reads from the client. The rest of a large request is also read when
    /// the connection will be closed after the replies.
    #[inline]
    pub(crate) fn accepts_input(&self) -> bool {
        match self.ending {
            Ending::Open => true,
            Ending::AfterReplies => self.streaming.is_some(),
            Ending::Now => false,
        }
    }

    /// Sets when the connection is closed, unless it is to be closed earlier.
    pub(crate) fn end(&mut self, ending: Ending) {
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
        let mut merged = MergedReply::new(merge, false, 1, vec![0; keys]);
        let numbers = merged.split_fragment(0)?;
        let bytes = merged.bytes();
        *self.slot(expected.seq)? = Slot::Merged(Box::new(merged));
        self.slot_bytes += bytes;
        Some(numbers)
    }

    /// Replies to a new request without asking a server. Earlier replies are sent first.
    pub(crate) fn answer(&mut self, reply: &[u8]) {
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
            self.end(Ending::AfterReplies);
        }
    }

    /// Takes the next piece of the large reply to request `seq`. `last` says that the reply is complete.
    pub(crate) fn reply_piece(&mut self, seq: u64, piece: &[u8], last: bool) {
        if seq == self.first_seq {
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
    }

    /// Takes the next piece of a server's reply to one fragment of request `seq`. `last` says that the
    /// reply of this server is complete.
    pub(crate) fn fragment(&mut self, seq: u64, fragment: u16, piece: &[u8], last: bool) {
        let Some(Slot::Merged(merged)) = self.slot(seq) else {
            return;
        };
        merged.take(fragment, piece);
        let all_complete = last && merged.fragment_done();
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
            let slots_left = (seq + 1).saturating_sub(self.first_seq);
            self.slots.truncate(slots_left as usize);
            self.end(Ending::AfterReplies);
        }
    }

    /// Whether a part of the reply to request `seq` was sent to the client already.
    pub(crate) fn has_started(&mut self, seq: u64) -> bool {
        matches!(self.slot(seq), Some(Slot::Streaming))
    }

    /// Closes the connection after a part of a reply, because the rest will not come. The client could
    /// not tell where the next reply begins.
    pub(crate) fn close_after_partial_reply(&mut self) {
        self.slots.clear();
        self.small_replies = Vec::new();
        self.small_reply_count = 0;
        self.slot_bytes = 0;
        self.end(Ending::AfterReplies);
    }

    /// Frees the capacity that empty buffers keep for later requests, except for the little that short requests need.
    pub(crate) fn free_spare_room(&mut self) {
        if self.out.is_empty() {
            self.out.clear(CROWDED_KEEP_BYTES);
        }
        if self.slots.is_empty() {
            self.slots.shrink_to(CROWDED_KEEP_BYTES / size_of::<Slot>());
            self.small_replies.shrink_to(CROWDED_KEEP_BYTES);
        }
        let spans = match &mut self.scanner {
            Scanner::Redis(scan) => &mut scan.args,
            Scanner::Memcache(scan) => &mut scan.keys,
        };
        spans.shrink_to(CROWDED_KEEP_BYTES / size_of::<Span>());
    }

    /// Frees all requests and replies, and closes the connection at once.
    pub(crate) fn discard_everything(&mut self) {
        self.close_after_partial_reply();
        self.out.clear(0);
        self.remainder = Vec::new();
        self.session.transaction = None;
        self.redirects = None;
        self.end(Ending::Now);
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
        if self.small_reply_count == 0 {
            if self.small_replies.capacity() > SMALL_REPLIES_KEEP_BYTES {
                self.small_replies = Vec::new();
            } else {
                self.small_replies.clear();
            }
        }
        if self.slots.is_empty() && self.slots.capacity() > SLOTS_KEEP {
            self.slots = VecDeque::new();
        }
    }
}

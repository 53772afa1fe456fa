//! Keeps all pulled inputs within the container's memory limit, by evicting the largest one.
//!
//! Each page lives in a [`Slot`], from its first byte until the last response has used it. Its memory is estimated and
//! not measured, because the allocator keeps freed memory, which would evict pages long after a peak. But a large
//! response cannot reuse that memory, so it must fit beside the measured size of the process.
//!
//! The other types of input have their slots through an [`Account`].
//!
//! Parsing and rendering borrow pages, so an eviction would free nothing meanwhile. All three need the [`Turn`].

mod account;
mod arena;
mod meter;

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, Instant};

use axum::body::Bytes;
use exposition::Family;
use exposition::source::Source;
use parking_lot::Mutex;
use tokio::sync::watch;

use account::Release;
pub(crate) use account::{Account, Usage};
pub(crate) use meter::Meter;

/// Memory of the idle process.
const BASE_BYTES: usize = 4 << 20;
/// Parsed and written, a usual page needs this many times its length.
const GROWTH: usize = 3;
/// How long a response waits for the memory of earlier ones. Their clients may have stopped reading.
const SENDING_WAIT_MAX: Duration = Duration::from_secs(1);

/// What an operator can do about an eviction.
pub(crate) const EVICTION_REMEDY: &str = "raise the container's memory limit, or read fewer series: with \
    `includeObjectNames` or `excludeObjectNames` for a JVM, and with `strict` or `action: drop` for JSON; or let \
    Prometheus scrape this source directly";

/// The budget of this process.
pub(crate) static BUDGET: LazyLock<Budget> = LazyLock::new(|| {
    let limit = Some(management::memory_bytes())
        .filter(|limit| *limit < management::machine_memory_bytes());
    Budget {
        limit_bytes: limit.and_then(|limit| limit.try_into().ok()),
        ..Budget::default()
    }
});

/// Error: an input was dropped to stay within the memory limit.
#[derive(Debug, thiserror::Error)]
#[error(
    "the pages of all sources do not fit into the container's memory limit, and this is the largest one"
)]
pub struct Evicted;

#[derive(Debug, Default)]
pub(crate) struct Budget {
    limit_bytes: Option<usize>,
    slots: Mutex<Vec<Weak<Slot>>>,
    pushed_bytes: AtomicUsize,
    unsent_bytes: watch::Sender<usize>,
    turn: tokio::sync::Mutex<()>,
    evictions: Mutex<Evictions>,
}

/// The number of evicted pages, and the last one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evictions {
    pub(crate) count: u64,
    input: String,
    /// The memory that the input needs, as far as it is known.
    input_bytes: usize,
    /// The memory that everything else needed then.
    other_bytes: usize,
}

/// Optional data is evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Priority {
    Needed,
    Optional,
}

/// The right to borrow and to evict pages. Without a limit, any number of tasks have it.
pub(crate) struct Turn<'a> {
    budget: &'a Budget,
    _guard: Option<tokio::sync::MutexGuard<'a, ()>>,
}

/// The page of one scrape, or the last result of an input of another type.
#[derive(Debug)]
pub struct Slot {
    input: String,
    priority: Priority,
    /// `None` after an eviction.
    content: Mutex<Option<Content>>,
    release: Arc<Release>,
}

#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) body: Vec<u8>,
    pub(crate) page: Arc<Source>,
    /// The result of an input that has no page.
    pub(crate) families: Arc<Vec<Family>>,
    /// The size that such an input is known to reach. Without it, a large input that starts again after its eviction
    /// would look small, and displace the others in each scrape.
    known_bytes: usize,
    /// The length of the body, as far as it is known.
    pub(crate) length: usize,
    /// The memory for the body while it is received or parsed, and then for its connection.
    pub(crate) body_bytes: usize,
    /// The memory for storing the parsed page and writing it once.
    pub(crate) page_bytes: usize,
    /// The part of that memory for writing. 0 for other types of input, whose eviction would not shrink the process.
    pub(crate) writing_bytes: usize,
}

/// A response, which counts until it is sent.
struct Unsent(&'static Budget, Bytes);

/// Lets the memory that one input frees serve any other, if there is a limit. Must be called before a thread starts.
pub(crate) fn configure_allocator() {
    if BUDGET.limit_bytes.is_some() {
        arena::use_one();
    }
}

// === impl Budget ===

impl Budget {
    pub(crate) fn slot(&self, input: &str) -> Arc<Slot> {
        self.add_slot(input, Priority::Needed, Arc::default())
    }

    fn add_slot(&self, input: &str, priority: Priority, release: Arc<Release>) -> Arc<Slot> {
        let slot = Arc::new(Slot {
            release,
            input: input.to_owned(),
            priority,
            content: Mutex::new(Some(Content::default())),
        });
        let mut slots = self.slots.lock();
        slots.retain(|slot| slot.strong_count() > 0);
        slots.push(Arc::downgrade(&slot));
        slot
    }

    pub(crate) async fn turn(&self) -> Turn<'_> {
        let guard = match self.limit_bytes {
            Some(_) => Some(self.turn.lock().await),
            None => None,
        };
        Turn {
            budget: self,
            _guard: guard,
        }
    }

    /// Like [`Turn::make_room`], for a task that does not have the turn.
    pub(crate) async fn make_room(&self) {
        if self.victim().is_some() {
            self.turn().await.make_room();
        }
    }

    /// Like [`Budget::make_room`], for a thread that may block.
    fn make_room_blocking(&self) {
        if self.victim().is_some() {
            let turn = Turn {
                budget: self,
                _guard: Some(self.turn.blocking_lock()),
            };
            turn.make_room();
        }
    }

    pub(crate) fn set_pushed_bytes(&self, bytes: usize) {
        self.pushed_bytes.store(bytes, Relaxed);
    }

    pub(crate) fn count_until_sent(&'static self, body: Bytes) -> Bytes {
        self.unsent_bytes.send_modify(|bytes| *bytes += body.len());
        Bytes::from_owner(Unsent(self, body))
    }

    pub(crate) fn evictions(&self) -> Evictions {
        self.evictions.lock().clone()
    }

    fn correct_eviction(&self, input: &str, bytes: usize) {
        let mut evictions = self.evictions.lock();
        if evictions.input == input {
            evictions.input_bytes = bytes;
        }
    }

    /// The largest page, if all pages need too much.
    fn victim(&self) -> Option<Arc<Slot>> {
        let limit = self.limit_bytes?;
        // A quarter is left for the allocator and for socket buffers. Small pages always have room.
        let room = (limit / 4 * 3)
            .saturating_sub(self.taken_bytes())
            .max(limit / 16);
        largest_beyond(room, &self.live_slots(), Content::used_bytes)
    }

    /// The memory that is not in slots.
    fn taken_bytes(&self) -> usize {
        BASE_BYTES + self.pushed_bytes.load(Relaxed) + *self.unsent_bytes.borrow()
    }

    fn live_slots(&self) -> Vec<Arc<Slot>> {
        self.slots.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

/// Optional data or else the largest page, unless all fit into `room`. Names break a tie.
fn largest_beyond(
    room: usize,
    slots: &[Arc<Slot>],
    bytes: fn(&mut Content) -> usize,
) -> Option<Arc<Slot>> {
    let needed: usize = slots.iter().flat_map(|slot| slot.with(bytes)).sum();
    if needed <= room {
        return None;
    }
    let size = |slot: &Slot| slot.with(|it| it.expected_bytes()).ok();
    slots
        .iter()
        .filter(|slot| slot.with(bytes).is_ok_and(|bytes| bytes > 0))
        .max_by_key(|slot| (slot.priority == Priority::Optional, size(slot), &slot.input))
        .cloned()
}

/// The memory of this process that the kernel cannot reclaim.
fn anonymous_bytes() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let (_, rest) = status.split_once("RssAnon:")?;
    let kibibytes: usize = rest.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes << 10)
}

// === impl Turn ===

impl Turn<'_> {
    /// Evicts the largest pages until the others fit.
    pub(crate) fn make_room(&self) {
        while let Some(slot) = self.budget.victim() {
            self.evict(&slot);
        }
    }

    /// Evicts the largest of these pages until a response with the others fits.
    pub(crate) async fn make_room_for_response(&self, slots: &[Arc<Slot>], deadline: Instant) {
        let Some(limit) = self.budget.limit_bytes else {
            return;
        };
        let room = || {
            (limit / 8 * 7)
                .saturating_sub(anonymous_bytes().unwrap_or_default())
                .max(limit / 64)
        };
        let victim = || {
            self.budget
                .victim()
                .or_else(|| largest_beyond(room(), slots, |it| it.writing_bytes))
        };
        if victim().is_none() {
            return;
        }

        let deadline = deadline.min(Instant::now() + SENDING_WAIT_MAX);
        let mut unsent = self.budget.unsent_bytes.subscribe();
        let _ =
            tokio::time::timeout_at(deadline.into(), unsent.wait_for(|bytes| *bytes == 0)).await;
        while let Some(slot) = victim() {
            self.evict(&slot);
        }
    }

    fn evict(&self, slot: &Slot) {
        let content = slot.content.lock().take();
        let input_bytes = content.map_or(0, |it| it.expected_bytes());
        slot.release.run();
        if slot.priority == Priority::Optional {
            return;
        }

        let others = self.budget.live_slots();
        let slot_bytes: usize = others
            .iter()
            .flat_map(|slot| slot.with(Content::used_bytes))
            .sum();
        let other_bytes = slot_bytes + self.budget.taken_bytes();
        let mut evictions = self.budget.evictions.lock();
        *evictions = Evictions {
            count: evictions.count + 1,
            input: slot.input.clone(),
            input_bytes,
            other_bytes,
        };
    }
}

// === impl Evictions ===

impl Evictions {
    /// Names the last input, and the limit that it needs at least. An input that is dropped while its response arrives
    /// needs more, because its series have not been counted.
    pub(crate) fn describe_last(&self) -> String {
        let limit_bytes = (self.input_bytes + self.other_bytes) / 3 * 4;
        format!(
            "{}, which needs at least {} MiB; with the other sources, that takes a limit of at least {} MiB",
            self.input,
            self.input_bytes.div_ceil(1 << 20),
            limit_bytes.div_ceil(1 << 20),
        )
    }
}

// === impl Slot ===

impl Slot {
    pub(crate) fn with<T>(&self, action: impl FnOnce(&mut Content) -> T) -> Result<T, Evicted> {
        self.content.lock().as_mut().map(action).ok_or(Evicted)
    }

    fn ensure_kept(&self) -> Result<(), Evicted> {
        self.with(|_| ())
    }
}

// === impl Content ===

impl Content {
    fn used_bytes(&mut self) -> usize {
        self.body_bytes + self.page_bytes
    }

    /// The size by which the largest input is chosen.
    fn expected_bytes(&self) -> usize {
        self.page_bytes
            .max(self.length * GROWTH)
            .max(self.known_bytes)
    }

    /// Accounts for a body of at least this length. The allocator may keep its memory, so it counts twice.
    pub(crate) fn expect_length(&mut self, length: usize) {
        self.length = self.length.max(length);
        self.body_bytes = 2 * self.length;
    }
}

// === impl Unsent ===

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.1
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        let length = std::mem::take(&mut self.1).len();
        self.0.unsent_bytes.send_modify(|bytes| *bytes -= length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives pages with these sizes in MiB, one after the other. Returns the sizes of those that stay.
    async fn survivors(budget: &Budget, sizes: &[usize]) -> Vec<usize> {
        let mut slots = Vec::new();
        for size in sizes {
            let slot = budget.slot(&size.to_string());
            slot.with(|it| it.expect_length(size << 20)).unwrap();
            budget.make_room().await;
            slots.push(slot);
        }
        slots
            .iter()
            .flat_map(|slot| slot.with(|it| it.length >> 20))
            .collect()
    }

    #[tokio::test]
    async fn the_largest_page_is_evicted_whenever_it_arrives_but_only_under_a_limit() {
        let budget = Budget {
            limit_bytes: Some(64 << 20),
            ..Budget::default()
        };
        assert_eq!(survivors(&budget, &[16, 1, 8]).await, [1, 8]);
        assert_eq!(survivors(&budget, &[8, 1, 16]).await, [8, 1]);
        assert_eq!(survivors(&budget, &[16, 1]).await, [16, 1]);
        assert_eq!(budget.evictions().count, 2);
        assert_eq!(
            budget.evictions().describe_last(),
            "16, which needs at least 48 MiB; with the other sources, that takes a limit of at least 94 MiB"
        );

        budget.set_pushed_bytes(60 << 20);
        assert_eq!(survivors(&budget, &[8, 1]).await, [1]);
        assert_eq!(survivors(&Budget::default(), &[1 << 20]).await, [1 << 20]);
    }
}

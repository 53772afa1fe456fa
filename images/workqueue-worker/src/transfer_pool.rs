//! Shares a fixed amount of memory among transfers, each of which may be as slow as its sender.
//!
//! A sender gets a share only if as much stays free as it then holds. So no sender has more than half of the pool, and
//! large shares always leave room for smaller ones.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use queue::name::hash;
use tokio::sync::oneshot;

/// A sender's shares up to this size are counted apart from its larger ones, so that they do not wait for those.
const SMALL_BYTES_MAX: u64 = 1 << 20;

/// The shared memory.
pub(crate) struct TransferPool {
    size: u64,
    /// In the order of their arrival.
    transfers: Mutex<BTreeMap<TransferNumber, Transfer>>,
}

/// The transfers whose shares are counted together.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Sender {
    /// This process.
    Local,
    /// A host, or one call of `submit` on it.
    Remote { host: Option<IpAddr>, call: u64 },
    /// A transfer that is counted alone.
    Single,
}

/// The memory of one transfer, until this is dropped.
pub(crate) struct Share<'a> {
    pool: &'a TransferPool,
    number: TransferNumber,
}

#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
struct TransferNumber(u64);

struct Transfer {
    sender: Sender,
    bytes: u64,
    phase: Phase,
}

enum Phase {
    Waiting {
        since: Instant,
        admitted: oneshot::Sender<()>,
    },
    Active,
    /// The sender has been silent for a long time.
    Paused,
}

/// How much of the pool is taken, and by which senders.
struct Usage {
    free: u64,
    /// By the sender, and by whether the shares are small.
    held: HashMap<(Sender, bool), u64>,
}

// === impl TransferPool ===

impl TransferPool {
    pub(crate) fn new(bytes: u64) -> Self {
        Self {
            size: bytes,
            transfers: Mutex::default(),
        }
    }

    /// Waits for a share. A transfer that needs more than half of the pool starts when the pool is empty.
    pub(crate) async fn take(&self, sender: Sender, bytes: u64) -> Share<'_> {
        let (share, admission) = self.enqueue(sender, bytes);
        // The channel stays open as long as the share exists.
        let _ = admission.await;
        share
    }

    /// Returns a share if one is free at once, and no other transfer waits.
    pub(crate) fn take_spare(&self, bytes: u64) -> Option<Share<'_>> {
        if self.longest_wait().is_some() {
            return None;
        }
        let (share, mut admission) = self.enqueue(Sender::Single, bytes);
        admission.try_recv().is_ok().then_some(share)
    }

    /// For how long the oldest waiting transfer has waited.
    pub(crate) fn longest_wait(&self) -> Option<Duration> {
        let transfers = self.transfers.lock();
        transfers
            .values()
            .find_map(|transfer| match transfer.phase {
                Phase::Waiting { since, .. } => Some(since.elapsed()),
                Phase::Active | Phase::Paused => None,
            })
    }

    fn enqueue(&self, sender: Sender, bytes: u64) -> (Share<'_>, oneshot::Receiver<()>) {
        let (admitted, admission) = oneshot::channel();
        let transfer = Transfer {
            sender,
            bytes: bytes.min(self.size / 2),
            phase: Phase::Waiting {
                since: Instant::now(),
                admitted,
            },
        };

        let mut transfers = self.transfers.lock();
        let last = transfers.keys().next_back().copied().unwrap_or_default();
        let number = TransferNumber(last.0 + 1);
        transfers.insert(number, transfer);
        self.admit(&mut transfers);
        (Share { pool: self, number }, admission)
    }

    /// Starts each waiting transfer that fits.
    fn admit(&self, transfers: &mut BTreeMap<TransferNumber, Transfer>) {
        let mut usage = Usage::of(self.size, transfers.values().filter(|it| !it.is_waiting()));
        for transfer in transfers.values_mut() {
            if transfer.is_waiting() && usage.has_room_for(transfer) {
                usage.add(transfer);
                if let Phase::Waiting { admitted, .. } =
                    std::mem::replace(&mut transfer.phase, Phase::Active)
                {
                    // A transfer that was cancelled just now returns its share next.
                    let _ = admitted.send(());
                }
            }
        }
    }
}

// === impl Sender ===

impl Sender {
    /// `call` distinguishes the calls of `submit` on one host, and is empty for other clients.
    pub(crate) fn remote(host: Option<IpAddr>, call: &str) -> Self {
        Self::Remote {
            host,
            call: hash(call),
        }
    }
}

// === impl Share ===

impl Share<'_> {
    /// Notes that the sender is silent. Returns whether another transfer waits for the shares of silent senders.
    pub(crate) fn pause(&self) -> bool {
        self.set_phase(Phase::Paused);
        let transfers = self.pool.transfers.lock();
        let active = transfers
            .values()
            .filter(|it| matches!(it.phase, Phase::Active));
        let usage = Usage::of(self.pool.size, active);
        transfers
            .values()
            .any(|it| it.is_waiting() && usage.has_room_for(it))
    }

    /// Notes that data has arrived again.
    pub(crate) fn resume(&self) {
        self.set_phase(Phase::Active);
    }

    fn set_phase(&self, phase: Phase) {
        if let Some(transfer) = self.pool.transfers.lock().get_mut(&self.number) {
            transfer.phase = phase;
        }
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut transfers = self.pool.transfers.lock();
        transfers.remove(&self.number);
        self.pool.admit(&mut transfers);
    }
}

// === impl Transfer ===

impl Transfer {
    fn is_waiting(&self) -> bool {
        matches!(self.phase, Phase::Waiting { .. })
    }

    fn account(&self) -> (Sender, bool) {
        (self.sender, self.bytes <= SMALL_BYTES_MAX)
    }
}

// === impl Usage ===

impl Usage {
    fn of<'a>(size: u64, transfers: impl Iterator<Item = &'a Transfer>) -> Self {
        let mut usage = Self {
            free: size,
            held: HashMap::new(),
        };
        transfers.for_each(|transfer| usage.add(transfer));
        usage
    }

    fn add(&mut self, transfer: &Transfer) {
        self.free -= transfer.bytes;
        if transfer.sender != Sender::Single {
            *self.held.entry(transfer.account()).or_default() += transfer.bytes;
        }
    }

    fn has_room_for(&self, transfer: &Transfer) -> bool {
        let held = self.held.get(&transfer.account()).copied().unwrap_or(0);
        held + 2 * transfer.bytes <= self.free
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Takes shares until one would have to wait.
    fn take_all(pool: &TransferPool, sender: Sender, bytes: u64) -> Vec<Share<'_>> {
        std::iter::from_fn(|| pool.take(sender, bytes).now_or_never()).collect()
    }

    #[test]
    fn senders_of_large_files_leave_room_for_each_other_and_for_small_files() {
        let pool = TransferPool::new(48 * MIB);
        let senders = ["a", "b", "c", "d"].map(|call| Sender::remote(None, call));
        let large = senders.map(|sender| take_all(&pool, sender, 8 * MIB));
        assert_eq!(large.each_ref().map(Vec::len), [3, 1, 1, 0]);

        let mut waiting = Box::pin(pool.take(senders[3], 8 * MIB));
        assert!((&mut waiting).now_or_never().is_none());
        assert!(pool.longest_wait().is_some());
        assert!(pool.take_spare(MIB).is_none());
        assert_eq!(take_all(&pool, senders[0], MIB).len(), 4);

        drop(large);
        assert!(waiting.now_or_never().is_some());
        assert!(pool.longest_wait().is_none());
    }

    #[test]
    fn a_transfer_that_exceeds_the_pool_runs_beside_small_ones_only() {
        let pool = TransferPool::new(12 * MIB);
        let large = take_all(&pool, Sender::Single, 100 * MIB);
        assert_eq!(large.len(), 1);
        assert_eq!(take_all(&pool, Sender::Local, MIB).len(), 3);
    }

    #[test]
    fn a_paused_transfer_is_in_the_way_only_if_its_share_would_help() {
        let pool = TransferPool::new(48 * MIB);
        let paused = pool.take(Sender::Single, MIB).now_or_never().unwrap();
        assert!(!paused.pause());

        let busy = take_all(&pool, Sender::Local, 10 * MIB);
        let mut of_busy_sender = Box::pin(pool.take(Sender::Local, 10 * MIB));
        assert!((&mut of_busy_sender).now_or_never().is_none());
        assert!(!paused.pause());

        let mut blocked = Box::pin(pool.take(Sender::Single, 14 * MIB));
        assert!((&mut blocked).now_or_never().is_none());
        assert!(paused.pause());
        drop(paused);
        assert!(blocked.now_or_never().is_some());
        drop(busy);
    }
}

//! A simulated network that delays, repeats, reorders and loses messages.

use std::collections::BTreeSet;
use std::time::Duration;

use super::clock::MS;
use super::rng::Rng;

/// The network between nodes, which are identified by their indexes.
#[derive(Clone, Debug)]
pub(super) struct Network {
    /// Directions that are cut, as (from, to).
    pub(super) cut: BTreeSet<(usize, usize)>,
    /// Lost frames, out of a thousand.
    pub(super) loss: u64,
    /// Frames that arrive twice, out of a thousand.
    pub(super) repeated: u64,
    /// Frames that are delayed and arrive out of order, out of a thousand.
    pub(super) late: u64,
    /// Longest delay of such a frame.
    pub(super) late_max: Duration,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            cut: BTreeSet::new(),
            loss: 0,
            repeated: 0,
            late: 0,
            late_max: MS,
        }
    }
}

// === impl Network ===

impl Network {
    /// Returns the delays after which a frame arrives: one, two or none.
    pub(super) fn delays(&self, from: usize, to: usize, rng: &mut Rng) -> [Option<Duration>; 2] {
        if self.cut.contains(&(from, to)) || rng.permille(self.loss) {
            return [None, None];
        }
        let is_repeated = rng.permille(self.repeated);
        [Some(self.delay(rng)), is_repeated.then(|| self.delay(rng))]
    }

    fn delay(&self, rng: &mut Rng) -> Duration {
        if rng.permille(self.late) {
            rng.duration(MS, self.late_max.max(2 * MS))
        } else {
            rng.duration(MS / 10, 2 * MS)
        }
    }
}

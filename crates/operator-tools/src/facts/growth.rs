//! Remembers when counters have last increased.

use std::collections::BTreeMap;
use std::time::Instant;

use parking_lot::Mutex;

/// The last total of each counter that is above zero, and when it was first seen.
#[derive(Debug, Default)]
pub(crate) struct Growth(Mutex<BTreeMap<String, (u64, Instant)>>);

impl Growth {
    /// When the counter has last increased. A lower total, as after a reload, is no increase.
    pub(super) fn last(&self, counter: &str, total: u64, now: Instant) -> Option<Instant> {
        let mut counters = self.0.lock();
        if total == 0 {
            counters.remove(counter);
            return None;
        }
        let (known, grown_at) = counters.entry(counter.to_owned()).or_insert((total, now));
        if total > *known {
            *grown_at = now;
        }
        *known = total;
        Some(*grown_at)
    }
}

#[test]
fn only_an_increase_renews_a_loss() {
    let growth = Growth::default();
    let start = Instant::now();
    let at = |seconds| start + std::time::Duration::from_secs(seconds);
    for (now, total, grown) in [
        (0, 0, None),
        (1, 7, Some(1)),
        (2, 7, Some(1)),
        (3, 2, Some(1)),
        (4, 3, Some(4)),
    ] {
        assert_eq!(growth.last("lost", total, at(now)), grown.map(at));
    }
}

//! Decides from samples whether the memory of a process has levelled off.

use crate::usage::Memory;

/// Length of the two periods that are compared, in minutes. Memory rises and falls with each upload,
/// which comes once a minute.
pub(super) const PERIOD_MINUTES: usize = 4;
/// Memory has levelled off if it has grown by at most this percentage from one period to the next.
pub(super) const GROWTH_PERCENT_MAX: u64 = 1;

const PERIOD_SECONDS: usize = PERIOD_MINUTES * 60;

/// The memory of a process after each second.
#[derive(Default)]
pub(super) struct Samples(Vec<Memory>);

impl Samples {
    pub(super) fn push(&mut self, memory: Memory) {
        self.0.push(memory);
    }

    /// The median of the last period.
    pub(super) fn level(&self) -> Memory {
        median(&self.0[self.0.len().saturating_sub(PERIOD_SECONDS)..])
    }

    pub(super) fn has_levelled_off(&self) -> bool {
        let Some(start) = self.0.len().checked_sub(2 * PERIOD_SECONDS) else {
            return false;
        };
        let previous = median(&self.0[start..start + PERIOD_SECONDS]);
        self.level().resident * 100 <= previous.resident * (100 + GROWTH_PERCENT_MAX)
    }
}

fn median(samples: &[Memory]) -> Memory {
    let mut sorted = samples.to_vec();
    sorted.sort_by_key(|memory| memory.resident);
    sorted[sorted.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::{Memory, Samples};

    /// Samples that rise during each minute, from these levels in MB.
    fn samples(levels: &[u64]) -> Samples {
        let mut samples = Samples::default();
        for level in levels {
            for second in 0..60 {
                samples.push(Memory {
                    resident: level * 1_000_000 + second * 50_000,
                    anonymous: 0,
                });
            }
        }
        samples
    }

    #[test]
    fn memory_levels_off_when_two_whole_periods_are_alike() {
        assert!(!samples(&[20; 7]).has_levelled_off());
        assert!(!samples(&[20, 20, 20, 20, 21, 21, 21, 21]).has_levelled_off());

        let flat = samples(&[5, 10, 15, 20, 20, 20, 20, 20, 20, 20, 20]);
        assert!(flat.has_levelled_off());
        assert_eq!(flat.level().resident, 21_500_000);
    }
}

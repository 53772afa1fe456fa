//! Decides from samples whether the memory of a program has levelled off.

use crate::usage::Memory;

/// Length of the two periods that are compared, in minutes. Memory rises and falls with each upload,
/// which comes once a minute.
pub(super) const PERIOD_MINUTES: usize = 6;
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

    /// The median of the period before the last one, if two periods have passed.
    fn previous_level(&self) -> Option<Memory> {
        let start = self.0.len().checked_sub(2 * PERIOD_SECONDS)?;
        Some(median(&self.0[start..start + PERIOD_SECONDS]))
    }
}

/// Judges the median of a program's processes, which is the published figure. A single process moves up
/// and down in steps, when its allocator takes or returns memory.
pub(super) fn has_levelled_off(processes: &[&Samples]) -> bool {
    let previous: Option<Vec<Memory>> = processes.iter().map(|it| it.previous_level()).collect();
    let Some(previous) = previous else {
        return false;
    };
    let last: Vec<Memory> = processes.iter().map(|it| it.level()).collect();
    median(&last).resident * 100 <= median(&previous).resident * (100 + GROWTH_PERCENT_MAX)
}

fn median(samples: &[Memory]) -> Memory {
    let mut sorted = samples.to_vec();
    sorted.sort_by_key(|memory| memory.resident);
    sorted[sorted.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::{Memory, PERIOD_MINUTES, Samples, has_levelled_off};

    /// Samples that rise during each minute, from one level in MB for each period.
    fn samples(levels: &[u64]) -> Samples {
        let mut samples = Samples::default();
        for level in levels {
            for second in (0..60).cycle().take(60 * PERIOD_MINUTES) {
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
        assert!(!has_levelled_off(&[&samples(&[20])]));
        assert!(!has_levelled_off(&[&samples(&[20, 21])]));

        let flat = samples(&[5, 15, 20, 20]);
        assert!(has_levelled_off(&[&flat]));
        assert_eq!(flat.level().resident, 21_500_000);
    }

    #[test]
    fn the_median_of_the_processes_decides() {
        let flat = samples(&[20, 20]);
        let growing = samples(&[20, 22]);
        assert!(has_levelled_off(&[&flat, &growing, &flat]));
        assert!(!has_levelled_off(&[&growing, &flat, &growing]));
    }
}

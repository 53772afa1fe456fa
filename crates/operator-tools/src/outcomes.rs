//! The rule for failed work: its share of the recent work sets the level.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::facts::{Facts, Level, event_lifetime, rough_duration};

const WINDOW: Duration = Duration::from_mins(1);
/// A window keeps at most this many samples, however often the status is read.
const SAMPLES_MAX: u32 = 12;
/// Failures are lasting from this share on. `monitoring/alerts.yml` has the same number.
const LASTING_PERCENT: u64 = 10;
/// Beside any success, fewer failures than this are rare.
const LASTING_MIN: u64 = 3;
const NEARLY_ALL_PERCENT: u64 = 90;
const NEARLY_ALL_MIN: u64 = 5;
/// After this many setbacks in a row, earlier successes do not count.
const IN_A_ROW: u64 = 10;

/// Why a piece of work has not succeeded.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Setback {
    /// The service has failed. This is `trouble` if it lasts, and a `warning` if it is rare.
    Failed,
    /// The client may be to blame, for example for a short deadline, or the work is retried. This is a `warning`.
    Minor,
    /// The request was invalid. This is a `warning` only if nearly all requests are.
    Declined,
}

/// The recent results of one kind of work, such as the requests to a server. A success takes no lock.
#[derive(Debug)]
pub struct Outcomes {
    window: Duration,
    succeeded: AtomicU64,
    history: Mutex<History>,
}

/// The level of some work, and the last error that explains it.
#[derive(Clone, Debug)]
pub struct Problem {
    /// Never [`Level::Ok`].
    pub level: Level,
    /// A short description of the failure, such as `timed out`.
    pub event: &'static str,
    /// The error.
    pub reason: String,
    /// The action that fixes this error.
    pub remedy: &'static str,
    at: Instant,
}

#[derive(Debug, Default)]
struct History {
    /// One entry for each [`Setback`].
    setbacks: [Tally; 3],
    /// The totals at the start of the window, and at later times.
    base: Totals,
    samples: VecDeque<(Instant, Totals)>,
    /// The totals at the last assessment.
    assessed: Totals,
}

#[derive(Debug, Default)]
struct Tally {
    count: u64,
    last: Option<Problem>,
    /// The number of successes before the last setback, and of setbacks since the last of these successes.
    succeeded: u64,
    in_a_row: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Totals {
    succeeded: u64,
    setbacks: [u64; 3],
}

impl Default for Outcomes {
    fn default() -> Self {
        Self::over(WINDOW)
    }
}

impl Outcomes {
    /// For work that is too rare for the usual window of a minute.
    #[must_use]
    pub fn over(window: Duration) -> Self {
        Self {
            window: window.min(event_lifetime()),
            succeeded: AtomicU64::new(0),
            history: Mutex::default(),
        }
    }

    /// Counts a success.
    pub fn succeed(&self) {
        self.succeeded.fetch_add(1, Relaxed);
    }

    /// Takes the number of all successes from a counter that a hot path keeps anyway.
    pub fn set_succeeded(&self, total: u64) {
        self.succeeded.store(total, Relaxed);
    }

    /// Counts a setback. `remedy` must fit this `reason`.
    pub fn record(
        &self,
        setback: Setback,
        event: &'static str,
        reason: &str,
        remedy: &'static str,
    ) {
        let succeeded = self.succeeded.load(Relaxed);
        let tally = &mut self.history.lock().setbacks[setback as usize];
        if tally.succeeded != succeeded {
            tally.succeeded = succeeded;
            tally.in_a_row = 0;
        }
        tally.count += 1;
        tally.in_a_row += 1;
        tally.last = Some(Problem {
            level: Level::Warning,
            event,
            reason: reason.to_owned(),
            remedy,
            at: Instant::now(),
        });
    }

    /// Adds a finding, if there is a problem.
    pub fn report(&self, name: &str, facts: &mut Facts) {
        if let Some(problem) = self.assess() {
            facts.report(problem.level, name, &problem.to_string(), problem.remedy);
        }
    }

    /// The most urgent problem. Each status must call this, because that moves the window.
    pub fn assess(&self) -> Option<Problem> {
        self.assess_at(Instant::now())
    }

    fn assess_at(&self, now: Instant) -> Option<Problem> {
        let mut history = self.history.lock();
        let succeeded = self.succeeded.load(Relaxed);
        let recent = history.advance(succeeded, now, self.window);
        let all = recent.succeeded + recent.setbacks.iter().sum::<u64>();

        for setback in [Setback::Failed, Setback::Minor, Setback::Declined] {
            let tally = &history.setbacks[setback as usize];
            let has_recovered = tally.succeeded != succeeded;
            let lifetime = if has_recovered {
                self.window
            } else {
                event_lifetime()
            };
            let Some(last) = tally.last.as_ref().filter(|last| now - last.at < lifetime) else {
                continue;
            };

            let count = recent.setbacks[setback as usize];
            let is_unbroken = !has_recovered && tally.in_a_row >= IN_A_ROW;
            let is_lasting = count * 100 >= all * LASTING_PERCENT
                && (count >= LASTING_MIN || recent.succeeded == 0);
            let is_nearly_all = count * 100 >= all * NEARLY_ALL_PERCENT
                && (count >= NEARLY_ALL_MIN || succeeded == 0);
            let level = match setback {
                Setback::Failed if is_unbroken || is_lasting => Level::Trouble,
                Setback::Declined if !is_unbroken && !is_nearly_all => continue,
                _ => Level::Warning,
            };
            return Some(Problem {
                level,
                ..last.clone()
            });
        }
        None
    }
}

impl History {
    /// Returns the counts of the window that ends with the last work, so that idle time changes no share.
    fn advance(&mut self, succeeded: u64, now: Instant, window: Duration) -> Totals {
        let totals = Totals {
            succeeded,
            setbacks: self.setbacks.each_ref().map(|tally| tally.count),
        };
        if succeeded < self.assessed.succeeded {
            // A reload has reset the counter of `set_succeeded`.
            self.samples.clear();
            self.base = Totals {
                succeeded: 0,
                ..self.assessed
            };
        }
        if totals != self.assessed {
            while let Some((_, old)) = self.samples.pop_front_if(|(at, _)| now - *at >= window) {
                self.base = old;
            }
            match self.samples.back_mut() {
                Some((at, last)) if now - *at < window / SAMPLES_MAX => *last = totals,
                _ => self.samples.push_back((now, totals)),
            }
            self.assessed = totals;
        }
        Totals {
            succeeded: succeeded - self.base.succeeded,
            setbacks: std::array::from_fn(|index| {
                totals.setbacks[index] - self.base.setbacks[index]
            }),
        }
    }
}

impl Problem {
    /// The event and its age, without the reason.
    #[must_use]
    pub fn summary(&self) -> String {
        format!("{} {} ago", self.event, rough_duration(self.age()))
    }

    /// The time since the last error.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.at.elapsed()
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.summary(), self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a success or the initial of a setback.
    fn play(outcomes: &Outcomes, work: &str) {
        for letter in work.chars() {
            match letter {
                'F' => outcomes.record(Setback::Failed, "", "", ""),
                'M' => outcomes.record(Setback::Minor, "", "", ""),
                'D' => outcomes.record(Setback::Declined, "", "", ""),
                _ => outcomes.succeed(),
            }
        }
    }

    fn level_after(outcomes: &Outcomes, seconds: u64) -> Level {
        outcomes
            .assess_at(Instant::now() + Duration::from_secs(seconds))
            .map_or(Level::Ok, |it| it.level)
    }

    #[test]
    fn the_share_sets_the_level() {
        let good = |count| ".".repeat(count);
        for (work, level) in [
            (good(5), Level::Ok),
            ((good(99) + "F").repeat(20), Level::Warning),
            (".F".to_owned(), Level::Warning),
            ("F".to_owned(), Level::Trouble),
            ("F....".repeat(3), Level::Trouble),
            (good(1_000) + &"F".repeat(10), Level::Trouble),
            (good(1_000) + &"F".repeat(10) + ".", Level::Warning),
            ("M".repeat(50), Level::Warning),
            ("DD.".repeat(50), Level::Ok),
            ("D".repeat(50) + ".", Level::Warning),
            (good(1_000) + &"D".repeat(10), Level::Warning),
        ] {
            let outcomes = Outcomes::default();
            play(&outcomes, &work);
            assert_eq!(level_after(&outcomes, 0), level, "{work}");
        }
    }

    #[test]
    fn idle_time_makes_no_rare_failure_a_lasting_one() {
        let outcomes = Outcomes::default();
        play(&outcomes, "........");
        assert_eq!(level_after(&outcomes, 0), Level::Ok);
        play(&outcomes, "F");
        assert_eq!(
            [30, 80, 290, 301].map(|seconds| level_after(&outcomes, seconds)),
            [Level::Warning, Level::Warning, Level::Warning, Level::Ok]
        );
    }

    #[test]
    fn old_successes_hide_no_failure() {
        let outcomes = Outcomes::default();
        outcomes.set_succeeded(1_000_000);
        assert_eq!(level_after(&outcomes, 0), Level::Ok);
        play(&outcomes, ".F.F.F");
        assert_eq!(level_after(&outcomes, 61), Level::Trouble);
    }
}

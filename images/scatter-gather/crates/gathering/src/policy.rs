//! Decides whether the shards that have responded are enough for a response to the client.

use std::fmt;

use serde::Serialize;

use crate::shard::ShardNumber;

/// The state of a shard within one request.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The shard has not responded, and is waited for.
    #[default]
    Pending,
    /// The shard has responded.
    Ok,
    /// No replica of the shard gave a response that can be used.
    Failed,
    /// The timeout was over before the shard responded.
    Timeout,
    /// The replicas of the shard were busy, or none has a known address.
    Rejected,
    /// The shard was not called, or was cancelled because the other responses had decided the request.
    Skipped,
    /// The response was longer than allowed.
    TooLarge,
}

/// All final states with their names in headers, JSON and metrics, in the order in which they are written.
pub const OUTCOMES: [(&str, Status); 6] = [
    ("ok", Status::Ok),
    ("failed", Status::Failed),
    ("timeout", Status::Timeout),
    ("rejected", Status::Rejected),
    ("skipped", Status::Skipped),
    ("too_large", Status::TooLarge),
];

/// How many shards of a request have responded, failed, and so on.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Coverage {
    /// Number of shards that were wanted.
    pub total: usize,
    /// Number of shards with each [`Status`].
    counts: [usize; 7],
    /// Number of shards that have responded, but marked their response as partial.
    pub partial: usize,
}

/// Which shards are needed for a response.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Policy {
    /// How many shards must respond.
    pub needs: Quorum,
    /// Numbers of the shards that must respond in any case.
    pub required: Vec<ShardNumber>,
}

/// How many shards must respond.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Quorum {
    /// All shards.
    #[default]
    All,
    /// At least this share of the shards, such as 0.9. When they have responded, the other shards are waited for
    /// during the second number's share of the remaining time.
    Min(f64, f64),
    /// At least one shard. All others are waited for until the timeout.
    BestEffort,
    /// This number of shards. The others are not waited for.
    First(usize),
}

/// The consequence for a request of the responses that have arrived.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Verdict {
    /// More responses are needed.
    Wait,
    /// The responses are enough, but further shards may still respond.
    Enough,
    /// The responses are enough, and no others are expected or wanted.
    Done,
    /// So many shards have failed that the responses cannot be enough.
    Unsatisfiable,
}

// === impl Coverage ===

impl Coverage {
    /// The coverage before any of these shards has responded.
    #[must_use]
    pub fn new(total: usize) -> Self {
        let mut counts = [0; 7];
        counts[Status::Pending as usize] = total;
        Self {
            total,
            counts,
            partial: 0,
        }
    }

    /// Number of shards with this status.
    #[must_use]
    pub fn count(&self, status: Status) -> usize {
        self.counts[status as usize]
    }

    /// Counts a shard as failed that was counted as ok, because its response cannot be merged with the others.
    pub fn revoke(&mut self, was_partial: bool) {
        self.counts[Status::Ok as usize] -= 1;
        self.counts[Status::Failed as usize] += 1;
        self.partial -= usize::from(was_partial);
    }

    /// Counts the final status of a shard that was pending.
    pub(crate) fn settle(&mut self, status: Status) {
        self.counts[Status::Pending as usize] -= 1;
        self.counts[status as usize] += 1;
    }

    /// Whether a shard is missing, or has only a part of its response.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.count(Status::Ok) < self.total || self.partial > 0
    }

    /// The coverage as a JSON object.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        let ok = self.count(Status::Ok) as f64;
        let fraction = match self.total {
            0 => 0.0,
            total => ok / total as f64,
        };
        let mut json = serde_json::json!({
            "total": self.total,
            "partial": self.partial,
            "fraction": fraction,
            "degraded": self.is_degraded(),
        });
        for (name, status) in OUTCOMES {
            json[name] = self.count(status).into();
        }
        json
    }
}

/// The value of the header `Scatter-Coverage`, a dictionary as in RFC 9651.
impl fmt::Display for Coverage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "total={}", self.total)?;
        for (name, status) in OUTCOMES {
            let count = self.count(status);
            // This status is rare, so it is left out if there is no such shard.
            if count > 0 || status != Status::TooLarge {
                write!(out, ", {name}={count}")?;
            }
        }
        if self.partial > 0 {
            write!(out, ", partial={}", self.partial)?;
        }
        Ok(())
    }
}

// === impl Policy ===

impl Policy {
    /// Judges the responses that have arrived. `status` returns the status of a shard by its number.
    #[must_use]
    pub fn judge(&self, coverage: &Coverage, status: impl Fn(ShardNumber) -> Status) -> Verdict {
        let ok = coverage.count(Status::Ok);
        let pending = coverage.count(Status::Pending);
        let needed = match self.needs {
            Quorum::All => coverage.total,
            Quorum::Min(share, _) => shards_for_share(coverage.total, share),
            Quorum::BestEffort => 1,
            Quorum::First(count) => count.min(coverage.total),
        };
        // Without any response there is nothing to merge.
        let needed = needed.max(1);

        let mut has_all_required = true;
        for &shard in &self.required {
            match status(shard) {
                Status::Ok => {}
                Status::Pending => has_all_required = false,
                _ => return Verdict::Unsatisfiable,
            }
        }
        if ok + pending < needed {
            return Verdict::Unsatisfiable;
        }
        if ok < needed || !has_all_required {
            return Verdict::Wait;
        }
        let waits_for_others = !matches!(self.needs, Quorum::First(_));
        if pending > 0 && waits_for_others {
            Verdict::Enough
        } else {
            Verdict::Done
        }
    }
}

/// The smallest number of shards that is at least this share of all shards.
fn shards_for_share(total: usize, share: f64) -> usize {
    // In floating point, 100 * 0.55 is a little more than 55. Rounding that up would require 56 shards.
    const ROUNDING_ERROR: f64 = 1e-9;
    (total as f64 * share - ROUNDING_ERROR).ceil().max(0.0) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_policy_decides_when_responses_are_enough() {
        use Status::{Failed, Ok, Pending, Timeout};
        let min = Quorum::Min(0.5, 1.0);
        for (needs, required, statuses, expected) in [
            (Quorum::All, vec![], [Ok, Ok, Ok, Pending], Verdict::Wait),
            (Quorum::All, vec![], [Ok, Ok, Ok, Ok], Verdict::Done),
            (
                Quorum::All,
                vec![],
                [Ok, Failed, Pending, Pending],
                Verdict::Unsatisfiable,
            ),
            (min, vec![], [Ok, Failed, Pending, Pending], Verdict::Wait),
            (min, vec![], [Ok, Ok, Pending, Failed], Verdict::Enough),
            (min, vec![], [Ok, Ok, Timeout, Failed], Verdict::Done),
            (min, vec![3], [Ok, Ok, Ok, Failed], Verdict::Unsatisfiable),
            (min, vec![3], [Ok, Ok, Ok, Pending], Verdict::Wait),
            (
                min,
                vec![],
                [Ok, Failed, Failed, Failed],
                Verdict::Unsatisfiable,
            ),
            (
                Quorum::BestEffort,
                vec![],
                [Failed, Failed, Failed, Failed],
                Verdict::Unsatisfiable,
            ),
            (
                Quorum::BestEffort,
                vec![],
                [Failed, Failed, Timeout, Ok],
                Verdict::Done,
            ),
            (
                Quorum::First(1),
                vec![],
                [Pending, Ok, Pending, Pending],
                Verdict::Done,
            ),
            (
                Quorum::First(9),
                vec![],
                [Ok, Ok, Ok, Pending],
                Verdict::Wait,
            ),
        ] {
            let mut coverage = Coverage::new(4);
            statuses
                .iter()
                .filter(|it| **it != Pending)
                .for_each(|status| coverage.settle(*status));
            let required = required.into_iter().map(ShardNumber).collect();
            let policy = Policy { needs, required };
            assert_eq!(
                policy.judge(&coverage, |shard| statuses[shard.0]),
                expected,
                "{policy:?} {statuses:?}"
            );
        }
    }

    #[test]
    fn a_share_is_not_rounded_up_by_floating_point() {
        for total in 1..=1024 {
            for needed in 0..=total {
                let share = needed as f64 / total as f64;
                assert_eq!(shards_for_share(total, share), needed, "{share} of {total}");
            }
        }
        assert_eq!(
            [
                shards_for_share(100, 0.55),
                shards_for_share(100, 0.07),
                shards_for_share(3, 0.5)
            ],
            [55, 7, 2]
        );
    }

    #[test]
    fn coverage_is_written_as_a_header_value() {
        let mut coverage = Coverage::new(4);
        coverage.settle(Status::Timeout);
        (0..3).for_each(|_| coverage.settle(Status::Ok));
        let text = "total=4, ok=3, failed=0, timeout=1, rejected=0, skipped=0";
        assert_eq!(
            (coverage.to_string().as_str(), coverage.is_degraded()),
            (text, true)
        );
    }
}

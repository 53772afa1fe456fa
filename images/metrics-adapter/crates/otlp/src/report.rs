//! Counts what happened to points.

use crate::wire::Malformed;

/// Why a point was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// The point breaks a rule of the protocol, or is too large.
    #[error("the point is invalid, or has over 128 attributes or 256 KiB")]
    Invalid,
    /// The name belongs to a metric of another type.
    #[error("another type of metric has this name")]
    Conflict,
    /// The series or its bookkeeping does not fit.
    #[error("a limit on series or memory is reached")]
    Limit,
    /// The series has other buckets.
    #[error("another sender uses other buckets for this histogram")]
    Buckets,
}

/// The result of one request, or the sum of many.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// All points, including the rejected ones.
    pub points: u64,
    /// Cumulative points that were not counted, because their sender is older than the records.
    pub baselines: u64,
    /// The baselines that were needed only because records have expired.
    pub expired_baselines: u64,
    /// How often a sender had the start time of one with another id.
    pub shared_starts: u64,
    /// The number of rejected points and the last metric's name, in the order of [`Reason::ALL`].
    rejections: [(u64, String); Reason::ALL.len()],
}

impl Reason {
    /// All reasons, in the order of their declaration.
    pub const ALL: [Self; 4] = [Self::Invalid, Self::Conflict, Self::Limit, Self::Buckets];

    /// The value of a label.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::Conflict => "conflict",
            Self::Limit => "limit",
            Self::Buckets => "buckets",
        }
    }
}

impl From<Malformed> for Reason {
    fn from(_: Malformed) -> Self {
        Self::Invalid
    }
}

impl Report {
    /// The number of points that were rejected for this reason, and the name of the last one.
    #[must_use]
    pub fn rejected(&self, reason: Reason) -> (u64, &str) {
        let (count, metric) = &self.rejections[reason as usize];
        (*count, metric)
    }

    /// The number of all rejected points.
    #[must_use]
    pub fn rejected_points(&self) -> u64 {
        self.rejections.iter().map(|(count, _)| count).sum()
    }

    /// Names a metric for each reason. Empty if no point was rejected.
    #[must_use]
    pub fn explanation(&self) -> String {
        let mut parts = Vec::new();
        for reason in Reason::ALL {
            if let (1.., metric) = self.rejected(reason) {
                parts.push(format!("{metric}: {reason}"));
            }
        }
        parts.join("; ")
    }

    /// Adds the result of a later request.
    pub fn add(&mut self, later: &Self) {
        self.points += later.points;
        self.baselines += later.baselines;
        self.expired_baselines += later.expired_baselines;
        self.shared_starts += later.shared_starts;
        for reason in Reason::ALL {
            if let (count @ 1.., metric) = later.rejected(reason) {
                self.reject(reason, metric, count);
            }
        }
    }

    pub(crate) fn reject(&mut self, reason: Reason, metric: &str, points: u64) {
        const NAME_BYTES_MAX: usize = 200;
        let (count, last) = &mut self.rejections[reason as usize];
        *count += points;
        metric[..metric.floor_char_boundary(NAME_BYTES_MAX)].clone_into(last);
    }
}

//! Adds up the gauges that became one series because a mapping dropped the labels that told them apart.
//!
//! Each of these gauges is a part with its own value and its own expiry. A gauge without any dropped label is the part
//! with the empty name.

use std::collections::BTreeMap;

use super::saved_format::{Number, Part as SavedPart};
use super::{MonotonicSecs, TtlSecs, saturating_add};

/// Estimated bytes of a part in the map, without its name.
const PART_BYTES: usize = 80;
/// Bytes of the first node of the map, which is allocated as a whole.
const FIRST_NODE_BYTES: usize = 376;
/// Expiry of a part without a time to live.
const NEVER: MonotonicSecs = MonotonicSecs::MAX;

/// A new value of a gauge.
#[derive(Clone, Copy, Debug)]
pub enum GaugeChange {
    /// Replaces the value.
    Set(f64),
    /// Is added to the value, unless it is not finite.
    Shift(f64),
}

#[derive(Debug, Default)]
pub(super) struct GaugeSum {
    parts: BTreeMap<Box<str>, Part>,
    /// Estimated bytes of all parts.
    part_bytes: usize,
    /// No part expires before this second.
    next_expiry: MonotonicSecs,
}

#[derive(Clone, Copy, Debug)]
struct Part {
    value: f64,
    /// The first second in which the part does not count.
    expires_at: MonotonicSecs,
}

/// The second in which a part expires. Like a series, it never expires early.
pub(super) fn expiry(now: MonotonicSecs, ttl: TtlSecs) -> MonotonicSecs {
    match ttl {
        TtlSecs::UNLIMITED => NEVER,
        ttl => now.after_ttl(ttl),
    }
}

// === impl GaugeSum ===

impl GaugeSum {
    pub(super) fn restore(parts: &[SavedPart], now: MonotonicSecs) -> Self {
        let mut sum = Self::default();
        for part in parts {
            let expires_at = expiry(now, TtlSecs(part.expires_in_seconds));
            let change = GaugeChange::Set(part.value.0);
            sum.change(&part.dropped_labels, change, expires_at);
        }
        sum
    }

    pub(super) fn save(&self, now: MonotonicSecs) -> Vec<SavedPart> {
        let saved = |(name, part): (&str, &Part)| SavedPart {
            dropped_labels: name.to_owned(),
            value: Number(part.value),
            expires_in_seconds: match part.expires_at {
                NEVER => 0,
                expires_at => (expires_at.seconds_since(now) - 1).max(1),
            },
        };
        self.live_parts(now).map(saved).collect()
    }

    pub(super) fn value(&self, now: MonotonicSecs) -> f64 {
        self.live_parts(now)
            .fold(0.0, |sum, (_, part)| sum + part.value)
    }

    pub(super) fn len(&self) -> usize {
        self.parts.len()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.parts.contains_key(name)
    }

    pub(super) fn may_have_expired_parts(&self, now: MonotonicSecs) -> bool {
        now >= self.next_expiry
    }

    /// Bytes on the heap.
    pub(super) fn bytes(&self) -> usize {
        Self::bytes_for([]) + self.part_bytes
    }

    /// Bytes on the heap of a sum whose parts have these names.
    pub(super) fn bytes_for<'a>(names: impl IntoIterator<Item = &'a str>) -> usize {
        size_of::<Self>() + FIRST_NODE_BYTES + names.into_iter().map(part_bytes).sum::<usize>()
    }

    fn live_parts(&self, now: MonotonicSecs) -> impl Iterator<Item = (&str, &Part)> {
        self.parts
            .iter()
            .map(|(name, part)| (&**name, part))
            .filter(move |(_, part)| now < part.expires_at)
    }

    pub(super) fn change(&mut self, name: &str, change: GaugeChange, expires_at: MonotonicSecs) {
        let previous = self.parts.get(name).map_or(0.0, |part| part.value);
        let value = match change {
            GaugeChange::Set(value) => value,
            GaugeChange::Shift(by) if by.is_finite() => saturating_add(previous, by),
            GaugeChange::Shift(_) => previous,
        };
        let part = Part { value, expires_at };
        if self.parts.insert(name.into(), part).is_none() {
            self.part_bytes += part_bytes(name);
        }
        self.next_expiry = self.next_expiry.min(expires_at);
    }

    pub(super) fn remove_expired(&mut self, now: MonotonicSecs) {
        self.parts.retain(|_, part| now < part.expires_at);
        self.part_bytes = self.parts.keys().map(|name| part_bytes(name)).sum();
        let expiries = self.parts.values().map(|part| part.expires_at);
        self.next_expiry = expiries.min().unwrap_or(NEVER);
    }
}

fn part_bytes(name: &str) -> usize {
    PART_BYTES + name.len()
}

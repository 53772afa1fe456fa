//! Keeps the latest observations of a summary until they are merged into its streams.

/// Observations that no stream has yet.
///
/// The weight of most observations is 1, so weights are only stored after a first one that is not.
#[derive(Debug)]
pub(super) enum Buffer {
    Values(Vec<f64>),
    /// Values with their weights.
    Weighted(Vec<(f64, f64)>),
}

// === impl Buffer ===

impl Default for Buffer {
    fn default() -> Self {
        Self::Values(Vec::new())
    }
}

impl Buffer {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Values(values) => values.len(),
            Self::Weighted(pairs) => pairs.len(),
        }
    }

    /// Whether the next observation needs more memory.
    pub(super) fn is_full(&self) -> bool {
        match self {
            Self::Values(values) => values.len() == values.capacity(),
            Self::Weighted(pairs) => pairs.len() == pairs.capacity(),
        }
    }

    /// Whether an observation with this weight can be stored without [`Buffer::store_weights`].
    pub(super) fn takes(&self, weight: f64) -> bool {
        weight == 1.0 || matches!(self, Self::Weighted(_))
    }

    /// Stores weights from now on, which takes twice the memory.
    #[cold]
    pub(super) fn store_weights(&mut self) {
        if let Self::Values(values) = self {
            *self = Self::Weighted(values.iter().map(|value| (*value, 1.0)).collect());
        }
    }

    /// Adds an observation. Its weight must be one that the buffer takes.
    #[inline]
    pub(super) fn push(&mut self, value: f64, weight: f64) {
        match self {
            Self::Values(values) => values.push(value),
            Self::Weighted(pairs) => pairs.push((value, weight)),
        }
    }

    pub(super) fn reserve_exact(&mut self, more: usize) {
        match self {
            Self::Values(values) => values.reserve_exact(more),
            Self::Weighted(pairs) => pairs.reserve_exact(more),
        }
    }

    pub(super) fn shrink_to(&mut self, capacity: usize) {
        match self {
            Self::Values(values) => values.shrink_to(capacity),
            Self::Weighted(pairs) => pairs.shrink_to(capacity),
        }
    }

    pub(super) fn clear(&mut self) {
        match self {
            Self::Values(values) => values.clear(),
            Self::Weighted(pairs) => pairs.clear(),
        }
    }

    /// Bytes on the heap.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Values(values) => values.capacity() * size_of::<f64>(),
            Self::Weighted(pairs) => pairs.capacity() * size_of::<(f64, f64)>(),
        }
    }

    /// Replaces the content of `pairs` by all observations, sorted by value.
    pub(super) fn copy_sorted(&self, pairs: &mut Vec<(f64, f64)>) {
        pairs.clear();
        match self {
            Self::Values(values) => pairs.extend(values.iter().map(|value| (*value, 1.0))),
            Self::Weighted(weighted) => pairs.extend_from_slice(weighted),
        }
        sort(pairs);
    }

    /// Removes all observations, and returns each value once, with the sum of its weights. The values are sorted.
    ///
    /// Most clients send whole milliseconds, so many values repeat.
    pub(super) fn take_sorted(&mut self) -> Vec<(f64, f64)> {
        let mut sums: Vec<(f64, f64)> = Vec::with_capacity(self.len());
        let mut add = |value: f64, weight: f64| match sums.last_mut() {
            Some(last) if last.0 == value => last.1 += weight,
            _ => sums.push((value, weight)),
        };
        match self {
            Self::Values(values) => {
                sort_values(values);
                values.drain(..).for_each(|value| add(value, 1.0));
            }
            Self::Weighted(pairs) => {
                sort(pairs);
                pairs
                    .drain(..)
                    .for_each(|(value, weight)| add(value, weight));
            }
        }
        sums
    }
}

fn sort(pairs: &mut [(f64, f64)]) {
    pairs.sort_unstable_by(|one, next| one.0.total_cmp(&next.0));
}

fn sort_values(values: &mut [f64]) {
    // The bits of positive numbers have the order of the numbers, and are quicker to compare.
    if values.iter().all(|value| value.is_sign_positive()) {
        values.sort_unstable_by_key(|value| value.to_bits());
    } else {
        values.sort_unstable_by(f64::total_cmp);
    }
}

//! Collects the figures of several rounds: medians, quantiles and latency histograms.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use hdrhistogram::Histogram;

use crate::report::thousands;

/// A histogram of latencies.
pub(crate) struct Latency(Histogram<u64>);

/// Figures by name, with one value from each round.
#[derive(Clone, Default)]
pub(crate) struct Figures(BTreeMap<&'static str, Vec<f64>>);

/// Measures each subject once per round, in turn, so that a change of the machine's speed affects
/// all of them. Returns the figures of each subject.
pub(crate) fn measure_in_turn<S>(
    rounds: usize,
    subjects: &mut [S],
    mut measure: impl FnMut(&mut S, usize, &mut Figures) -> Result<()>,
) -> Result<Vec<Figures>> {
    let mut all = vec![Figures::default(); subjects.len()];
    for round in 1..=rounds {
        for (subject, figures) in subjects.iter_mut().zip(&mut all) {
            measure(subject, round, figures)?;
        }
    }

    Ok(all)
}

// === impl Latency ===

impl Latency {
    pub(crate) fn new() -> Self {
        Self(Histogram::new_with_bounds(1, 1 << 40, 2).expect("bounds that it allows"))
    }

    pub(crate) fn record(&mut self, duration: Duration) {
        self.0
            .saturating_record(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Returns a quantile in microseconds: `us(0.99)` is the 99th percentile.
    pub(crate) fn us(&self, share: f64) -> f64 {
        self.0.value_at_quantile(share) as f64 / 1e3
    }
}

// === impl Figures ===

impl Figures {
    pub(crate) fn add(&mut self, name: &'static str, figure: f64) {
        self.0.entry(name).or_default().push(figure);
    }

    fn sorted(&self, name: &str) -> Vec<f64> {
        let mut sorted = self.0.get(name).cloned().unwrap_or_default();
        sorted.sort_by(f64::total_cmp);
        sorted
    }

    /// Number of values with this name.
    pub(crate) fn count(&self, name: &str) -> usize {
        self.0.get(name).map_or(0, Vec::len)
    }

    /// The median; 0 if there are no values.
    pub(crate) fn median(&self, name: &str) -> f64 {
        let sorted = self.sorted(name);
        let middle = sorted.len() / 2;
        if sorted.is_empty() {
            0.0
        } else if sorted.len() % 2 == 1 {
            sorted[middle]
        } else {
            f64::midpoint(sorted[middle - 1], sorted[middle])
        }
    }

    /// A quantile (nearest rank); 0 if there are no values.
    pub(crate) fn quantile(&self, name: &str, share: f64) -> f64 {
        let sorted = self.sorted(name);
        let rank = (sorted.len() as f64 * share).ceil() as usize;
        sorted.get(rank.saturating_sub(1)).copied().unwrap_or(0.0)
    }

    /// Formats the median with `digits` decimals and the spread in parentheses. The spread is the
    /// difference between the highest and the lowest value, in per cent of the median. Returns `-`
    /// if there are no values.
    pub(crate) fn summary(&self, name: &str, digits: usize) -> String {
        if self.count(name) == 0 {
            return "-".to_owned();
        }

        let median = self.median(name);
        let spread = (self.quantile(name, 1.0) - self.quantile(name, 0.0)) / median * 100.0;
        if digits == 0 {
            format!("{} ({spread:.0} %)", thousands(median))
        } else {
            format!("{median:.digits$} ({spread:.0} %)")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Figures;

    #[test]
    fn figures_are_summarized() {
        let mut figures = Figures::default();
        assert_eq!(
            (figures.median("a"), figures.summary("a", 1)),
            (0.0, "-".to_owned())
        );
        for figure in [9.0, 1.0, 5.0] {
            figures.add("a", figure);
        }
        assert_eq!(figures.summary("a", 1), "5.0 (160 %)");
        figures.add("a", 2000.0);
        assert_eq!(
            (figures.median("a"), figures.quantile("a", 0.5)),
            (7.0, 5.0)
        );
        assert_eq!(figures.quantile("a", 0.99), 2000.0);
    }
}

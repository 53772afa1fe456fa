//! Collects the figures of several rounds, and computes their medians and ranges.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use crate::table::number;
use crate::usage::{Memory, megabytes};

/// Something that is measured, such as a running program.
pub(crate) trait Subject {
    /// Name in tables.
    fn name(&self) -> &'static str;
}

/// The figures of one program by name.
#[derive(Clone, Default)]
pub(crate) struct Figures {
    pub(crate) program: &'static str,
    values: BTreeMap<&'static str, Rounds>,
}

/// The values of one figure from all rounds, in the order of the rounds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rounds {
    values: Vec<f64>,
    /// For resident memory, the anonymous part of each value. Empty for other figures.
    anonymous: Vec<f64>,
}

/// Measures each subject once per round, in turn, so that a change of the machine's speed affects
/// all of them. Returns the figures of each subject.
pub(crate) fn measure_in_turn<S: Subject>(
    rounds: usize,
    subjects: &mut [S],
    mut measure: impl FnMut(&mut S, usize, &mut Figures) -> Result<()>,
) -> Result<Vec<Figures>> {
    let mut all: Vec<Figures> = subjects
        .iter()
        .map(|subject| Figures::of(subject.name()))
        .collect();
    for round in 1..=rounds {
        for (subject, figures) in subjects.iter_mut().zip(&mut all) {
            measure(subject, round, figures)
                .with_context(|| format!("round {round} of {} failed", figures.program))?;
        }
    }

    Ok(all)
}

// === impl Figures ===

impl Figures {
    pub(crate) fn of(program: &'static str) -> Self {
        Self {
            program,
            values: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, name: &'static str, value: f64) {
        self.values.entry(name).or_default().values.push(value);
    }

    /// Adds resident memory and its anonymous part, in megabytes.
    pub(crate) fn add_memory(&mut self, name: &'static str, memory: Memory) {
        let rounds = self.values.entry(name).or_default();
        rounds.values.push(megabytes(memory.resident));
        rounds.anonymous.push(megabytes(memory.anonymous));
    }

    pub(crate) fn rounds(&self, name: &str) -> Rounds {
        self.values.get(name).cloned().unwrap_or_default()
    }
}

// === impl Rounds ===

impl Rounds {
    pub(crate) fn new(values: Vec<f64>) -> Self {
        Self {
            values,
            anonymous: Vec::new(),
        }
    }

    /// The ratio of each round to the same round of another program. Both were measured within
    /// seconds, so a change of the machine's speed cancels out.
    pub(crate) fn divided_by(&self, other: &Self) -> Self {
        let ratios = self
            .values
            .iter()
            .zip(&other.values)
            .map(|(ours, theirs)| ours / theirs);
        Self::new(ratios.filter(|ratio| ratio.is_finite()).collect())
    }

    fn sorted(&self) -> Vec<f64> {
        let mut values = self.values.clone();
        values.sort_by(f64::total_cmp);
        values
    }

    /// The median; 0 if there are no values.
    pub(crate) fn median(&self) -> f64 {
        let values = self.sorted();
        let middle = values.len() / 2;
        if values.is_empty() {
            0.0
        } else if values.len() % 2 == 1 {
            values[middle]
        } else {
            f64::midpoint(values[middle - 1], values[middle])
        }
    }

    /// The lowest and the highest value, without the tenth at each end. Among hundreds of rounds
    /// there is always one that the machine has disturbed.
    pub(crate) fn range(&self) -> (f64, f64) {
        let values = self.sorted();
        let outliers = values.len() / 10;
        let usual = &values[outliers..values.len() - outliers];
        let lowest = usual.first().copied().unwrap_or(0.0);
        let highest = usual.last().copied().unwrap_or(0.0);
        (lowest, highest)
    }

    /// Formats the median with its unit, which may be empty.
    pub(crate) fn median_with(&self, unit: &str) -> String {
        self.format(unit, "")
    }

    /// Formats the median with its unit, and the range in parentheses if the rounds differ.
    pub(crate) fn summary(&self, unit: &str) -> String {
        let (lowest, highest) = self.range();
        if number(lowest) == number(highest) {
            return self.median_with(unit);
        }
        self.format(unit, &format!(" ({}–{})", number(lowest), number(highest)))
    }

    fn format(&self, unit: &str, range: &str) -> String {
        let median = format!("{} {unit}", number(self.median()));
        let mut text = median.trim_end().to_owned() + range;
        if !self.anonymous.is_empty() {
            let anonymous = Self::new(self.anonymous.clone()).median();
            text += &format!(", of which {} private", number(anonymous));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::{Figures, Memory, Rounds};

    #[test]
    fn memory_is_shown_as_resident_and_as_anonymous() {
        let mut figures = Figures::of("tini");
        for (resident, anonymous) in [(6_000_000, 1_000_000), (8_000_000, 2_000_000)] {
            figures.add_memory(
                "idle",
                Memory {
                    resident,
                    anonymous,
                },
            );
        }
        let rounds = figures.rounds("idle");
        assert_eq!(rounds.median_with("MB"), "7.00 MB, of which 1.50 private");
        assert_eq!(
            rounds.summary("MB"),
            "7.00 MB (6.00–8.00), of which 1.50 private"
        );
    }

    #[test]
    fn summary_has_median_and_range() {
        for (values, summary) in [
            (vec![9.0, 1.0, 5.0], "5.00 ms (1.00–9.00)"),
            (vec![10.0, 30.0], "20.0 ms (10.0–30.0)"),
            (vec![7.0], "7.00 ms"),
        ] {
            assert_eq!(Rounds::new(values).summary("ms"), summary);
        }
    }

    #[test]
    fn pairing_cancels_a_change_of_the_machines_speed() {
        let ours = Rounds::new(vec![4.0, 1.0, 2.0]);
        let theirs = Rounds::new(vec![8.0, 2.0, 4.0]);
        assert_eq!(ours.divided_by(&theirs).range(), (0.5, 0.5));
    }

    #[test]
    fn one_disturbed_round_of_many_is_outside_the_range() {
        let mut values = vec![2.0; 19];
        values.push(500.0);
        assert_eq!(Rounds::new(values).range(), (2.0, 2.0));
    }
}

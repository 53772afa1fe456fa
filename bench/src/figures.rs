//! Collects the figures of several rounds, and computes their medians and ranges.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use crate::table::number;

/// Something that is measured, such as a running program.
pub(crate) trait Subject {
    /// Name in tables.
    fn name(&self) -> &'static str;
}

/// The figures of one program by name.
#[derive(Clone, Default)]
pub(crate) struct Figures {
    pub(crate) program: &'static str,
    values: BTreeMap<&'static str, Vec<f64>>,
}

/// The values of one figure from all rounds, in the order of the rounds.
#[derive(Clone, Debug)]
pub(crate) struct Rounds(Vec<f64>);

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
        self.values.entry(name).or_default().push(value);
    }

    pub(crate) fn rounds(&self, name: &str) -> Rounds {
        Rounds::new(self.values.get(name).cloned().unwrap_or_default())
    }
}

// === impl Rounds ===

impl Rounds {
    pub(crate) fn new(values: Vec<f64>) -> Self {
        Self(values)
    }

    /// The ratio of each round to the same round of another program. Both were measured within
    /// seconds, so a change of the machine's speed cancels out.
    pub(crate) fn divided_by(&self, other: &Self) -> Self {
        let ratios = self
            .0
            .iter()
            .zip(&other.0)
            .map(|(ours, theirs)| ours / theirs);
        Self(ratios.filter(|ratio| ratio.is_finite()).collect())
    }

    fn sorted(&self) -> Vec<f64> {
        let mut values = self.0.clone();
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
        let text = format!("{} {unit}", number(self.median()));
        text.trim_end().to_owned()
    }

    /// Formats the median with its unit, and the range in parentheses if the rounds differ.
    pub(crate) fn summary(&self, unit: &str) -> String {
        let median = self.median_with(unit);
        let (lowest, highest) = self.range();
        if number(lowest) == number(highest) {
            return median;
        }
        format!("{median} ({}–{})", number(lowest), number(highest))
    }
}

#[cfg(test)]
mod tests {
    use super::Rounds;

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

//! Collects all results of one image, and formats them as the full tables.

use crate::comparison::{Case, Comparison};
use crate::figures::{Figures, Rounds};
use crate::table::{Table, number};

/// The results of one image.
pub(crate) struct Report {
    pub(crate) comparisons: Vec<Comparison>,
    /// Figures for which no other program was measured.
    without_peer: Vec<(Case, Rounds)>,
    goals: Table,
    /// Further tables, with their titles.
    tables: Vec<(String, Table)>,
    /// Paragraphs on the method.
    notes: Vec<String>,
    /// Label of the ordinary case, if a supplied peer takes the place of the image's main peer.
    pub(crate) ordinary: Option<String>,
    /// A paragraph for each peer that was skipped.
    skipped: String,
}

impl Default for Report {
    fn default() -> Self {
        Self {
            comparisons: Vec::new(),
            without_peer: Vec::new(),
            goals: Table::new(&["figure", "goal", "measured", "result"]),
            tables: Vec::new(),
            notes: Vec::new(),
            ordinary: None,
            skipped: String::new(),
        }
    }
}

impl Report {
    /// Adds the figure `name` of all programs. The first of `results` is the image, and it is
    /// compared with each of the others.
    pub(crate) fn record(&mut self, case: Case, results: &[Figures], name: &str) {
        let ours = results[0].rounds(name);
        for goal in case.goals.iter().filter(|goal| goal.peer.is_none()) {
            let figure = format!("{}, {}", case.label, case.unit);
            self.add_goal(figure, case.lower_is_better, goal.value, ours.median());
        }

        for peer in &results[1..] {
            let comparison = Comparison {
                case: case.clone(),
                ours: ours.clone(),
                peer: peer.program,
                theirs: peer.rounds(name),
            };
            for goal in &case.goals {
                if goal.peer == Some(peer.program) {
                    let figure = format!("{}, ratio to {}", case.label, peer.program);
                    self.add_goal(figure, case.lower_is_better, goal.value, comparison.ratio());
                }
            }
            self.comparisons.push(comparison);
        }

        if results.len() == 1 {
            self.without_peer.push((case, ours));
        }
    }

    /// Adds a goal for a value that was computed from other figures.
    pub(crate) fn at_most(&mut self, figure: &str, goal: f64, measured: f64) {
        self.add_goal(figure.to_owned(), true, goal, measured);
    }

    /// Adds a paragraph on the method.
    pub(crate) fn note(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
    }

    /// Records that a peer was not measured, because `flag` was not given. `remark` follows, and may
    /// quote earlier ratios.
    pub(crate) fn skip(&mut self, peer: &str, flag: &str, remark: &str) {
        self.skipped += &format!("**{peer} was skipped:** it needs `{flag}`. {remark}\n\n");
    }

    /// The paragraphs on skipped peers.
    pub(crate) fn skipped(&self) -> &str {
        &self.skipped
    }

    pub(crate) fn add_table(&mut self, title: &str, table: Table) {
        self.tables.push((title.to_owned(), table));
    }

    /// The median of a figure without a peer.
    pub(crate) fn median(&self, label: &str) -> Option<f64> {
        let (_, rounds) = self
            .without_peer
            .iter()
            .find(|(case, _)| case.label == label)?;
        Some(rounds.median())
    }

    fn add_goal(&mut self, figure: String, lower_is_better: bool, goal: f64, measured: f64) {
        let (bound, is_met) = if lower_is_better {
            (format!("at most {goal}"), measured <= goal)
        } else {
            (format!("at least {goal}"), measured >= goal)
        };
        let result = if is_met { "met" } else { "**not met**" };
        self.goals
            .row([figure, bound, number(measured), result.to_owned()]);
    }

    /// Formats the project's own goals, which are printed and do not belong in the manual.
    pub(crate) fn goals(&self) -> String {
        if self.goals.is_empty() {
            return String::new();
        }
        format!("### Goals\n\n{}\n", self.goals.markdown())
    }

    /// Formats all tables and the method, each below a third-level heading. Leaves out the cases
    /// with the labels `omitted`.
    pub(crate) fn markdown(&self, image: &str, omitted: &[&str]) -> String {
        let is_shown = |case: &Case| !omitted.contains(&case.label.as_str());
        let mut compared = Table::new(&["figure", image, "peer", "ratio"]);
        let mut above = None;
        for comparison in self.comparisons.iter().filter(|it| is_shown(&it.case)) {
            compared.row(comparison.cells(above));
            above = Some(comparison);
        }
        let mut without_peer = Table::new(&["figure", image]);
        for (case, rounds) in self.without_peer.iter().filter(|(case, _)| is_shown(case)) {
            without_peer.row([case.label.clone(), rounds.summary(case.unit)]);
        }

        let mut tables = vec![
            ("Comparisons", &compared),
            ("Figures without a peer", &without_peer),
        ];
        for (title, table) in &self.tables {
            tables.push((title, table));
        }

        let mut text = String::new();
        for (title, table) in tables {
            if !table.is_empty() {
                text += &format!("\n### {title}\n\n{}", table.markdown());
            }
        }
        if !self.notes.is_empty() {
            text += &format!("\n### Method\n\n{}\n", self.notes.join("\n\n"));
        }
        text
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::Report;
    use crate::comparison::Case;
    use crate::figures::Figures;

    /// The results of container-init and tini with one value each, named `value`.
    pub(crate) fn results(values: &[f64]) -> Vec<Figures> {
        let mut all = Vec::new();
        for (program, value) in ["container-init", "tini"].into_iter().zip(values) {
            let mut figures = Figures::of(program);
            figures.add("value", *value);
            all.push(figures);
        }
        all
    }

    #[test]
    fn report_has_comparisons_and_the_goals_of_measured_peers() {
        let mut report = Report::default();
        let start = Case::cost("Start", "ms")
            .ratio_goal("tini", 1.5)
            .ratio_goal("absent", 1.0);
        report.record(start, &results(&[4.0, 2.0]), "value");
        let output = Case::rate("Output", "MB/s").goal(200.0);
        report.record(output, &results(&[700.0]), "value");

        let expected = "
### Comparisons

| figure | init    | peer          | ratio       |
| ------ | ------- | ------------- | ----------- |
| Start  | 4.00 ms | tini: 2.00 ms | 2.00, worse |

### Figures without a peer

| figure | init     |
| ------ | -------- |
| Output | 700 MB/s |
";
        assert_eq!(report.markdown("init", &[]), expected);
        assert_eq!(report.markdown("init", &["Start", "Output"]), "");

        let expected_goals = "\
### Goals

| figure               | goal         | measured | result      |
| -------------------- | ------------ | -------- | ----------- |
| Start, ratio to tini | at most 1.5  | 2.00     | **not met** |
| Output, MB/s         | at least 200 | 700      | met         |

";
        assert_eq!(report.goals(), expected_goals);
    }
}

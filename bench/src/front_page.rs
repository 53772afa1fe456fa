//! Puts the ordinary result of an image into the table of the README.

use anyhow::{Context, Result};

use crate::comparison::Comparison;

/// Replaces the row that links to an image's benchmark.
pub(crate) fn replace_row(page: &str, image: &str, ordinary: &Comparison) -> Result<String> {
    let first_cell = format!("| [{image}](docs/benchmarks.md#{image}) |");
    let old_row = page
        .lines()
        .find(|line| line.starts_with(&first_cell))
        .with_context(|| format!("add a row that begins with \"{first_cell}\""))?;

    let [label, ours, peer, _] = ordinary.cells(None);
    let verdict = ordinary.verdict();
    let row = format!("{first_cell} {label} | {ours} | {peer} | {verdict} |");
    Ok(page.replacen(old_row, &row, 1))
}

#[cfg(test)]
mod tests {
    use super::replace_row;
    use crate::comparison::Case;
    use crate::report::Report;
    use crate::report::tests::results;

    #[test]
    fn row_replaces_only_itself() {
        let mut report = Report::default();
        report.record(Case::cost("Start", "ms"), &results(&[4.0, 2.0]), "value");
        let ordinary = &report.comparisons[0];
        let page = "| [a](docs/benchmarks.md#a) | old |\n| [b](docs/benchmarks.md#b) | kept |\n";

        let expected = page.replace("old", "Start | 4.00 ms | tini: 2.00 ms | worse");
        assert_eq!(replace_row(page, "a", ordinary).unwrap(), expected);
        assert!(replace_row(page, "c", ordinary).is_err());
    }
}

//! Puts the ordinary results of an image into the table of the README.

use anyhow::{Context, Result};

use crate::comparison::Comparison;

/// Replaces the row that links to an image's benchmark, and the rows of further peers and cases below it.
pub(crate) fn replace_rows<'a>(
    page: &str,
    image: &str,
    ordinary: impl IntoIterator<Item = &'a Comparison>,
) -> Result<String> {
    let link = format!("[{image}](docs/benchmarks.md#{image})");
    let (before, rest) = page
        .split_once(&format!("| {link} |"))
        .with_context(|| format!("add a row that begins with \"| {link} |\""))?;

    let mut text = before.to_owned();
    let mut above = None;
    for comparison in ordinary {
        let [label, ours, peer, _] = comparison.cells(above);
        let verdict = comparison.verdict();
        if above.is_none() {
            text += &format!("| {link} | {label} | {ours} | {peer} | {verdict} |\n");
        } else if label.is_empty() {
            text += &format!("| | | | {peer} | {verdict} |\n");
        } else {
            text += &format!("| | {label} | {ours} | {peer} | {verdict} |\n");
        }
        above = Some(comparison);
    }

    let below = rest.split_inclusive('\n').skip(1);
    text.extend(below.skip_while(|line| line.starts_with("| |")));
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::replace_rows;
    use crate::comparison::Case;
    use crate::report::Report;
    use crate::report::tests::results;

    #[test]
    fn rows_replace_only_those_of_their_image() {
        let mut report = Report::default();
        report.record(Case::cost("Start", "ms"), &results(&[4.0, 2.0]), "value");
        report.record(Case::cost("Start", "ms"), &results(&[4.0, 8.0]), "value");
        report.record(Case::cost("Stop", "ms"), &results(&[1.0, 1.0]), "value");
        let ordinary = &report.comparisons;
        let page = "| [a](docs/benchmarks.md#a) | old |\n| [b](docs/benchmarks.md#b) | kept |\n| | kept |\n";

        let expected = page.replace(
            "old",
            "Start | 4.00 ms | tini: 2.00 ms | worse |\n| | | | tini: 8.00 ms | better |\n\
             | | Stop | 1.00 ms | tini: 1.00 ms | tie",
        );
        assert_eq!(replace_rows(page, "a", ordinary).unwrap(), expected);
        assert_eq!(replace_rows(&expected, "a", ordinary).unwrap(), expected);
        assert!(replace_rows(page, "c", ordinary).is_err());
    }
}

//! Reads the list of the released tests that may fail with today's binaries.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};

pub(super) const FILE: &str = "tests/compat-exceptions.txt";
/// The only reasons for which a result may change.
const KINDS: [&str; 2] = ["corrected: ", "reworded: "];

/// The reasons, by the names of their tests.
pub(super) fn read() -> Result<BTreeMap<String, String>> {
    let text = std::fs::read_to_string(e2e::root().join(FILE))
        .with_context(|| format!("cannot read {FILE}"))?;
    parse(&text)
}

fn parse(text: &str) -> Result<BTreeMap<String, String>> {
    let mut reasons = BTreeMap::new();
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match line.split_once(" | ") {
            Some((test, reason)) if KINDS.iter().any(|kind| reason.starts_with(kind)) => {
                reasons.insert(test.trim_end().to_owned(), reason.to_owned());
            }
            _ => bail!(
                "{FILE}:{number}: expected `TEST | corrected: WRONG RESULT` or `TEST | reworded: MESSAGE`"
            ),
        }
    }
    Ok(reasons)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_exception_needs_a_reason() {
        read().unwrap();
        let reasons = parse("# comment\r\na::it b::c | reworded: the hint\r\n").unwrap();
        assert_eq!(reasons["a::it b::c"], "reworded: the hint");
        for line in ["a::it b", "a::it b | flaky", "a::it b | corrected: "] {
            let error = parse(&format!("\n{line}")).unwrap_err().to_string();
            assert!(error.contains(".txt:2: expected"), "{error}");
        }
    }
}

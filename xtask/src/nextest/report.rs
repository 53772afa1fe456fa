//! Reads the results of tests from the JUnit report of nextest.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use testing::skip;

/// How many of the slowest tests are listed.
const SLOWEST: usize = 20;
/// How many lines of a failed test's panic are repeated.
const PANIC_LINES: usize = 8;

/// The results of all tests of a run, the slowest first.
pub(crate) struct Report(Vec<Case>);

#[derive(Deserialize)]
struct Junit {
    #[serde(default)]
    testsuite: Vec<Suite>,
}

#[derive(Deserialize)]
struct Suite {
    #[serde(default)]
    testcase: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    #[serde(rename = "@classname")]
    binary: String,
    #[serde(rename = "@name")]
    name: String,
    #[serde(rename = "@time")]
    seconds: f64,
    failure: Option<IgnoredAny>,
    /// The test could not be started.
    error: Option<IgnoredAny>,
    #[serde(default, rename = "system-out")]
    output: String,
    #[serde(default, rename = "system-err")]
    error_output: String,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome<'a> {
    Passed,
    Failed,
    Skipped { reason: &'a str },
}

// === impl Report ===

impl Report {
    /// Fails if no test has run, so that a stale filter cannot pass.
    pub(super) fn parse(junit: &str) -> Result<Self> {
        let junit: Junit =
            quick_xml::de::from_str(junit).context("cannot parse the JUnit report of nextest")?;
        let mut cases = Vec::new();
        for suite in junit.testsuite {
            cases.extend(suite.testcase);
        }
        ensure!(
            !cases.is_empty(),
            "the selection has no test; correct its filter"
        );
        cases.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
        Ok(Self(cases))
    }

    /// Lines with the slowest tests, the panic of each failed test, and the number of skipped tests by reason.
    pub(super) fn details(&self) -> String {
        let mut text = "\nThe slowest tests:\n".to_owned();
        // Writing to a string cannot fail.
        for case in self.0.iter().take(SLOWEST) {
            let _ = writeln!(
                text,
                "{:>7.1} s  {} {}",
                case.seconds, case.binary, case.name
            );
        }
        let mut skipped = BTreeMap::<&str, usize>::new();
        for case in &self.0 {
            match case.outcome() {
                Outcome::Passed => {}
                Outcome::Failed => {
                    let _ = write!(
                        text,
                        "failed: {} {}\n{}",
                        case.binary,
                        case.name,
                        case.panic()
                    );
                }
                Outcome::Skipped { reason } => *skipped.entry(reason).or_default() += 1,
            }
        }
        if !skipped.is_empty() {
            text += "\nSkipped tests, by the first thing that each lacked:\n";
        }
        for (reason, count) in skipped {
            let _ = writeln!(text, "{count:>7}  {reason}");
        }
        text + &self.routine_table()
    }

    /// The cells of the table of routine operations that have run, with what each expects.
    fn routine_table(&self) -> String {
        let mut rows = Vec::new();
        for case in &self.0 {
            let mut lines = case.output.lines();
            let Some((_, expected)) = lines.find_map(|it| it.split_once(e2e::ROUTINE_MARK)) else {
                continue;
            };
            let mut names = case.name.rsplit("::");
            let operation = names.next().unwrap_or_default().replace('_', " ");
            let image = names.next().unwrap_or_default().replace('_', "-");
            let result = match case.outcome() {
                Outcome::Passed => "passed",
                Outcome::Failed => "FAILED",
                Outcome::Skipped { .. } => "skipped",
            };
            rows.push(format!(
                "{image:<17} {operation:<27} {result:<7} {expected}\n"
            ));
        }
        if rows.is_empty() {
            return String::new();
        }
        rows.sort();
        format!("\nRoutine operations:\n{}", rows.concat())
    }

    /// The names of the failed tests, such as `log-sidecar::it rotation::a_test`.
    pub(crate) fn failed(&self) -> Vec<String> {
        self.0
            .iter()
            .filter(|case| case.outcome() == Outcome::Failed)
            .map(|case| format!("{} {}", case.binary, case.name))
            .collect()
    }

    /// The whole output of each failed test.
    pub(super) fn output_of_failures(&self) -> String {
        let mut text = String::new();
        for case in &self.0 {
            let title = format!("=== {} {} ===", case.binary, case.name);
            if case.outcome() == Outcome::Failed {
                let _ = writeln!(text, "{title}\n{}\n{}", case.output, case.error_output);
            }
        }
        text
    }

    /// The numbers of passed, failed and skipped tests in one line.
    pub(crate) fn totals(&self) -> String {
        let [mut passed, mut failed, mut skipped] = [0; 3];
        for case in &self.0 {
            match case.outcome() {
                Outcome::Passed => passed += 1,
                Outcome::Failed => failed += 1,
                Outcome::Skipped { .. } => skipped += 1,
            }
        }
        format!("{passed} passed, {failed} failed, {skipped} skipped")
    }
}

// === impl Case ===

impl Case {
    /// The place and the first lines of the test's first panic, indented.
    fn panic(&self) -> String {
        self.error_output
            .lines()
            .skip_while(|line| !line.contains(" panicked at "))
            .take_while(|line| *line != "stack backtrace:")
            .take(PANIC_LINES)
            .flat_map(|line| ["    ", line, "\n"])
            .collect()
    }

    /// For nextest, a test that has skipped itself has passed.
    fn outcome(&self) -> Outcome<'_> {
        if self.failure.is_some() || self.error.is_some() {
            return Outcome::Failed;
        }
        let mark = self
            .output
            .lines()
            .find_map(|line| line.split_once(skip::MARK));
        match mark {
            Some((_, reason)) => Outcome::Skipped { reason },
            None => Outcome::Passed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_selection_is_an_error() {
        let error = Report::parse(r#"<testsuites tests="0"></testsuites>"#)
            .err()
            .unwrap();
        assert!(error.to_string().contains("has no test"), "{error}");
    }

    #[test]
    fn a_failed_test_is_listed_with_its_panic() {
        let junit = r#"<testsuites><testsuite><testcase name="red" classname="a::it" time="2.0">
            <failure/><system-err>a line of a server
thread 'red' panicked at a.rs:1:2:
1 &lt; 2
stack backtrace:
   0: main</system-err></testcase></testsuite></testsuites>"#;

        let details = Report::parse(junit).unwrap().details();
        let expected = "failed: a::it red\n    thread 'red' panicked at a.rs:1:2:\n    1 < 2\n";
        assert!(details.ends_with(expected), "{details}");
    }

    #[test]
    fn the_table_of_routine_operations_has_passed_and_failed_cells() {
        let junit = format!(
            r#"<testsuites><testsuite>
            <testcase name="m::an_image::stall" classname="a" time="3"><failure/><system-out>{0}waits</system-out></testcase>
            <testcase name="m::an_image::full_disk" classname="a" time="2"><system-out>{0}warns</system-out></testcase>
            <testcase name="other" classname="a" time="1"/>
            </testsuite></testsuites>"#,
            e2e::ROUTINE_MARK
        );

        let table = Report::parse(&junit).unwrap().routine_table();
        assert_eq!(
            table.split_whitespace().collect::<Vec<_>>().join(" "),
            "Routine operations: an-image full disk passed warns an-image stall FAILED waits"
        );
    }

    #[test]
    fn the_output_of_every_failed_test_is_kept() {
        let junit = r#"<testsuites><testsuite>
            <testcase name="red" classname="a" time="3"><failure/>
              <system-out>seed</system-out><system-err>panic</system-err></testcase>
            <testcase name="green" classname="a" time="1"><system-out>ok</system-out></testcase>
            </testsuite></testsuites>"#;

        let report = Report::parse(junit).unwrap();
        assert_eq!(report.failed(), ["a red"]);
        assert_eq!(report.output_of_failures(), "=== a red ===\nseed\npanic\n");
    }

    #[test]
    fn a_test_that_skips_itself_is_counted_and_named_as_skipped() {
        let junit = format!(
            r#"<testsuites><testsuite name="a::it">
                 <testcase name="fast" classname="a::it" time="0.1"><system-out>ok</system-out></testcase>
                 <testcase name="red" classname="a::it" time="2.0"><failure type="exit 101">why</failure></testcase>
                 <testcase name="browser" classname="a::it" time="0.2"><system-out>running 1 test
{0}chromium &amp; fonts are missing
ok</system-out><system-err/></testcase>
                 <testcase name="page" classname="a::it" time="0.2"><system-out>page: {0}chromium &amp; fonts are missing</system-out></testcase>
               </testsuite></testsuites>"#,
            skip::MARK
        );
        let report = Report::parse(&junit).unwrap();

        assert_eq!(report.totals(), "1 passed, 1 failed, 2 skipped");
        let details = report.details();
        assert!(
            details.contains("slowest tests:\n    2.0 s  a::it red\n"),
            "{details}"
        );
        assert_eq!(report.failed(), ["a::it red"]);
        assert!(
            details.ends_with("lacked:\n      2  chromium & fonts are missing\n"),
            "{details}"
        );
    }
}

//! `fresh`: runs the README's commands as a new user would, and then `cargo xtask test` as root.

mod container;

use anyhow::{Context, Result, ensure};
use testing::skip;

use self::container::{Container, User};
use crate::steps::Steps;

/// Runs every command even after a failure. Returns whether all passed.
pub(crate) fn run() -> Result<bool> {
    let mut steps = Steps::default();
    let Some(container) = steps.run("Debian 13 with a clone of HEAD", Container::start) else {
        return Ok(steps.finish());
    };

    let example = steps.run("cargo xtask try, as an ordinary user", || {
        let output = container.run(User::Ordinary, "cargo xtask try")?;
        let orders = output
            .iter()
            .map(|line| line.trim())
            .find(|line| line.starts_with("orders "));
        Ok(format!(
            "cargo xtask try: {}",
            orders.context("the output lacks the metric `orders`")?
        ))
    });
    let plain_tests = steps.run("cargo test, as an ordinary user", || {
        let output = container.run(User::Ordinary, "cargo test")?;
        Ok(format!("cargo test: {}", totals(&output)?))
    });
    let all_tests = steps.run("cargo xtask test, as root", || {
        container.prepare_for_root()?;
        let output = container.run(User::Root, "cargo xtask test")?;
        let totals = output
            .last()
            .and_then(|line| line.split_once(". The tests in containers"));
        Ok(format!(
            "cargo xtask test: {}",
            totals.context("the output lacks the totals")?.0
        ))
    });

    let is_success = steps.finish();
    for result in [example, plain_tests, all_tests].into_iter().flatten() {
        println!("{result}");
    }
    Ok(is_success)
}

/// Sums the results of all test binaries in the output of `cargo test`, which counts a skipped test as passed.
fn totals(output: &[String]) -> Result<String> {
    let sum = |outcome: &str| -> usize {
        let results = output
            .iter()
            .filter_map(|line| line.strip_prefix("test result: ok. "));
        results
            .flat_map(|result| result.split("; "))
            .filter_map(|count| count.strip_suffix(outcome)?.parse::<usize>().ok())
            .sum()
    };
    let skipped = output
        .iter()
        .filter(|line| line.contains(skip::MARK))
        .count();
    let passed = sum(" passed").saturating_sub(skipped);
    ensure!(passed > 0, "no test has run");
    Ok(format!(
        "{passed} passed, {skipped} skipped, {} left to `cargo xtask test`",
        sum(" ignored")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skipped_test_does_not_count_as_passed() {
        let output = [
            "test result: ok. 12 passed; 0 failed; 2 ignored; 0 measured".to_owned(),
            format!("a::b: {}this machine has no IPv6", skip::MARK),
            "test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured".to_owned(),
        ];
        assert_eq!(
            totals(&output).unwrap(),
            "14 passed, 1 skipped, 2 left to `cargo xtask test`"
        );
        assert!(totals(&[]).is_err());
    }
}

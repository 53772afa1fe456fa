//! Reads the tour in the README of a recipe.
//!
//! Blocks of the language `sh` have commands, which a user types one after the other in one terminal, in the root
//! directory of the repository. A command may be followed by shell comments that show what it prints:
//!
//! ```text
//! curl "http://$APP/read/cache?count=300"
//! # after a few seconds: {"hits": 300, "misses": 0, ...}
//! ```
//!
//! `...` stands for any text. Output that is promised "after a few seconds" may come later: the
//! command is repeated until it does.

/// Marks output that may take a few seconds to appear.
const DELAYED: &str = "after a few seconds: ";

/// A command of a guide, and what the guide says that it prints.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// The command for `sh`.
    pub command: String,
    /// Lines that the output must have, in this order.
    pub output: Vec<String>,
    /// Whether the output may take a few seconds to appear.
    pub delayed: bool,
}

/// The steps in a README.
///
/// # Panics
/// The README shows output before its first command.
#[must_use]
pub fn steps(readme: &str) -> Vec<Step> {
    let lines = readme
        .split("```sh\n")
        .skip(1)
        .flat_map(|block| block.lines().take_while(|line| *line != "```"));

    let mut steps: Vec<Step> = Vec::new();
    for line in lines {
        let Some(output) = line.strip_prefix("# ") else {
            steps.push(Step {
                command: line.to_owned(),
                ..Step::default()
            });
            continue;
        };
        let step = steps.last_mut().expect("output follows a command");
        let line = output.strip_prefix(DELAYED);
        step.delayed |= line.is_some();
        step.output.push(line.unwrap_or(output).to_owned());
    }
    steps
}

/// Whether an output has lines that match the patterns, in the same order.
#[must_use]
pub fn has_lines(output: &str, patterns: &[String]) -> bool {
    let mut lines = output.lines();
    patterns
        .iter()
        .all(|pattern| lines.any(|line| matches(line.trim_end(), pattern)))
}

/// Whether a whole line matches a pattern, in which `...` stands for any text.
fn matches(line: &str, pattern: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once("...") else {
        return line == pattern;
    };
    let Some(mut rest) = line.strip_prefix(start) else {
        return false;
    };
    let (middle, end) = pattern.rsplit_once("...").unwrap_or(("", pattern));
    for part in middle.split("...") {
        let Some(at) = rest.find(part) else {
            return false;
        };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(end)
}

#[cfg(test)]
mod tests;

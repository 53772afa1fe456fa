//! Runs the commands that the manual of an image shows, and compares what they print.
//!
//! Commands stand in blocks of the language `sh`. If the next thing on the page is a block of the
//! language `text` or `json`, it is the expected output, in which `...` stands for any text.

use std::path::{Path, PathBuf};

use anyhow::bail;

use crate::child;

/// Printed after each example, to know which output belongs to which one.
const END_OF_EXAMPLE: &str = "--- end of the example ---";

/// Marks a page of the baseline's manual that runs in the containers of its quickstart.
const AFTER_QUICKSTART: &str = "continue from [the quickstart]";
/// Variable with the directory of the baseline's manual. `cargo xtask compat` sets it.
const BASELINE_MANUAL: &str = "TEST_MANUAL";

/// One `sh` block of a page.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Example {
    /// The path of the page, from the root of the repository.
    pub page: String,
    /// The line of the page on which the commands begin, counted from 1.
    pub line: usize,
    /// The commands. A test may replace ports that other programs could use.
    pub commands: String,
    /// The output that the page shows.
    pub output: Option<String>,
}

/// The pages in `docs/IMAGE/`, as paths from the root of the repository. In the baseline's manual, `binary.md` comes first,
/// and the quickstart is left to `tests/e2e`.
///
/// # Panics
/// The image has no directory in `docs/`.
#[must_use]
pub fn pages(image: &str) -> Vec<String> {
    let dir = format!("docs/{image}");
    let mut pages = Vec::new();
    for entry in std::fs::read_dir(source().join(&dir)).unwrap() {
        pages.push(format!("{dir}/{}", entry.unwrap().file_name().display()));
    }
    pages.retain(|page| page.ends_with(".md") && !page.ends_with("/quickstart.md"));
    pages.sort_by_key(|page| (!page.ends_with("/binary.md"), page.clone()));
    pages
}

/// The text of the README and of all [`pages`] of an image, one after the other.
///
/// # Panics
/// A page cannot be read.
#[must_use]
pub fn manual(image: &str) -> String {
    let mut text = read(&format!("images/{image}/README.md"));
    text.extend(pages(image).iter().map(|page| read(page)));
    text
}

/// The text of a page, whose path begins at the root of the repository.
///
/// # Panics
/// The page cannot be read.
#[must_use]
pub fn read(page: &str) -> String {
    std::fs::read_to_string(source().join(page)).unwrap_or_else(|error| panic!("{page}: {error}"))
}

/// The directory whose pages the tests follow: that in the variable `TEST_MANUAL`, or else the repository.
#[must_use]
pub fn source() -> PathBuf {
    std::env::var_os(BASELINE_MANUAL).map_or_else(crate::repository, PathBuf::from)
}

fn is_baseline() -> bool {
    std::env::var_os(BASELINE_MANUAL).is_some()
}

/// The examples of an image that need no container, in groups that each begin in an empty directory. `program` is the
/// built program, which has the name of its image.
///
/// Each of the [`pages`] is a group, so that none can depend on another, and so is `tests/walkthroughs/IMAGE.md`. The
/// pages of the baseline build on each other, and form one group.
///
/// # Panics
/// The manual has no such example.
#[must_use]
pub fn sessions(program: &str) -> Vec<Vec<Example>> {
    let image = Path::new(program).file_name().unwrap().to_str().unwrap();
    let mut pages = pages(image);
    if !is_baseline() {
        pages.push(format!("tests/walkthroughs/{image}.md"));
    }

    let mut sessions = Vec::new();
    for page in pages {
        let text = read(&page);
        let mut examples = parse(&page, &text);
        examples.retain(|example| !example.needs_container());
        if !examples.is_empty() && !text.contains(AFTER_QUICKSTART) {
            sessions.push(examples);
        }
    }
    assert!(!sessions.is_empty(), "the manual of {image} has no example");
    if is_baseline() {
        return vec![sessions.concat()];
    }
    sessions
}

/// The examples of the one page of an image that has a command with this text.
///
/// # Panics
/// No page has such a command.
#[must_use]
pub fn examples_beside(image: &str, command: &str) -> Vec<Example> {
    let mut examples = pages(image).into_iter().map(|it| parse(&it, &read(&it)));
    let found = examples.find(|page| page.iter().any(|it| it.commands.contains(command)));
    found.unwrap_or_else(|| panic!("the manual of {image} has no command with {command}"))
}

/// The examples of a page, whose path begins at the root of the repository.
///
/// # Panics
/// The page is missing, or has no example.
#[must_use]
pub fn examples_of_page(page: &str) -> Vec<Example> {
    let examples = parse(page, &read(page));
    assert!(!examples.is_empty(), "no example in {page}");
    examples
}

// === impl Example ===

impl Example {
    /// Whether the commands need Docker. `tests/e2e/tests/containers/images.rs` runs their `docker run` lines.
    #[must_use]
    pub fn needs_container(&self) -> bool {
        self.commands
            .lines()
            .any(|line| line.trim_start().starts_with("docker ") || line.contains("{ docker "))
    }

    /// Replaces texts in the commands and in the expected output, such as the fixed ports of a README by
    /// free ones. See [`replace_texts`].
    pub fn replace(&mut self, replacements: &[(&str, String)]) {
        self.commands = replace_texts(&self.commands, replacements);
        self.output = self
            .output
            .take()
            .map(|output| replace_texts(&output, replacements));
    }

    /// Runs the commands with `sh` in a directory, where they can call `program` by its name.
    ///
    /// # Errors
    /// A command failed, or the output is not the one that the page shows.
    ///
    /// # Panics
    /// `sh` cannot be started.
    pub fn run(&self, program: &str, dir: &Path) -> anyhow::Result<()> {
        run_in_one_shell(std::slice::from_ref(self), program, dir)
    }
}

/// Runs examples one after the other in the same shell, as readers type them in one terminal: an example
/// can use the variables and the processes of an earlier one.
///
/// # Errors
/// A command failed, or the output is not the one that the page shows.
///
/// # Panics
/// `sh` cannot be started.
pub fn run_in_one_shell(examples: &[Example], program: &str, dir: &Path) -> anyhow::Result<()> {
    let mut path = Path::new(program).parent().unwrap().as_os_str().to_owned();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());

    // Users see standard output and standard error together.
    let mut script = "exec 2>&1\n".to_owned();
    for example in examples {
        script += &example.commands;
        script += &format!("\n[ $? -eq 0 ]\necho '{END_OF_EXAMPLE}'\n");
    }
    crate::script::require_programs(&script);
    let output = child::command("sh", &["-e", "-c", &script])
        .env("PATH", path)
        .current_dir(dir)
        .output()
        .unwrap();

    // The headers of HTTP responses end with a carriage return, which a README cannot show.
    let printed = String::from_utf8_lossy(&output.stdout).replace("\r\n", "\n");
    let mut rest = printed.as_str();
    for example in examples {
        let expected = example.output.as_deref().unwrap_or("...");
        let (printed, after) = match rest.split_once(END_OF_EXAMPLE) {
            Some((printed, after)) => (printed, Some(after.trim_start_matches('\n'))),
            None => (rest, None),
        };
        match after {
            Some(after) if matches(printed.trim_end(), expected.trim_end()) => rest = after,
            _ => {
                let Example { page, line, .. } = example;
                let commands = &example.commands;
                let result = match after {
                    Some(_) => "the output differs".to_owned(),
                    None => output.status.to_string(),
                };
                bail!(
                    "{page}:{line}: {result}\n--- commands\n{commands}\n\
                     --- expected\n{expected}\n--- printed\n{printed}"
                );
            }
        }
    }
    Ok(())
}

/// Replaces several texts in one pass from left to right. A replacement is never searched again: a free port
/// such as 19612 may contain a port of the README, such as 9612.
#[must_use]
pub fn replace_texts(text: &str, replacements: &[(&str, String)]) -> String {
    let mut replaced = String::new();
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        let found = replacements
            .iter()
            .find(|(searched, _)| rest.starts_with(searched));
        let length = if let Some((searched, replacement)) = found {
            replaced += replacement;
            searched.len()
        } else {
            replaced.push(character);
            character.len_utf8()
        };
        rest = &rest[length..];
    }
    replaced
}

fn parse(page: &str, text: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    // Whether only empty lines have followed the last example.
    let mut directly_after = false;
    let mut lines = text.lines().enumerate();

    while let Some((index, line)) = lines.next() {
        let Some(language) = line.strip_prefix("```") else {
            directly_after &= line.is_empty();
            continue;
        };

        let mut block = String::new();
        for (_, line) in lines.by_ref().take_while(|(_, line)| *line != "```") {
            block += line;
            block.push('\n');
        }

        if language == "sh" {
            examples.push(Example {
                page: page.to_owned(),
                line: index + 2,
                commands: block,
                output: None,
            });
            directly_after = true;
            continue;
        }
        if directly_after && ["text", "json"].contains(&language) {
            examples.last_mut().unwrap().output = Some(block);
        }
        directly_after = false;
    }
    examples
}

/// Whether a whole text matches a pattern, in which `...` stands for any text.
fn matches(text: &str, pattern: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once("...") else {
        return text == pattern;
    };
    let Some(mut rest) = text.strip_prefix(start) else {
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
mod tests {
    use super::*;

    #[test]
    fn output_belongs_to_the_block_directly_before_it() {
        let readme = "\
# Title

```sh
echo a
echo b
```

```text
a
b
```

```text
not an output
```

```sh
true
```

A sentence.

```text
not an output
```
";
        let with_output = Example {
            page: "a.md".to_owned(),
            line: 4,
            commands: "echo a\necho b\n".to_owned(),
            output: Some("a\nb\n".to_owned()),
        };
        let without_output = Example {
            page: "a.md".to_owned(),
            line: 18,
            commands: "true\n".to_owned(),
            output: None,
        };
        assert_eq!(parse("a.md", readme), [with_output, without_output]);
    }

    #[test]
    fn a_replacement_is_not_replaced_again() {
        let replacements = [("4040", "19612".to_owned()), ("9612", "4040".to_owned())];
        assert_eq!(
            replace_texts("localhost:4040 and é:9612", &replacements),
            "localhost:19612 and é:4040"
        );
    }

    #[test]
    fn commands_must_succeed_and_print_what_the_readme_shows() {
        let dir = tempfile::tempdir().unwrap();
        let run = |commands: &str, output: &str| {
            let example = Example {
                page: "a.md".to_owned(),
                line: 1,
                commands: commands.to_owned(),
                output: Some(output.to_owned()),
            };
            example.run("/bin/echo", dir.path())
        };

        run("echo one two three", "one ... three\n").unwrap();
        run("echo error >&2", "error\n").unwrap();
        run("printf 'a: b\\r\\n'", "a: b\n").unwrap();
        assert!(run("echo one", "two\n").is_err());
        assert!(run("echo one; false", "one\n").is_err());
    }

    #[test]
    fn examples_in_one_shell_share_variables_and_have_outputs_of_their_own() {
        let dir = tempfile::tempdir().unwrap();
        let example = |line: usize, commands: &str, output: &str| Example {
            page: "a.md".to_owned(),
            line,
            commands: commands.to_owned(),
            output: Some(output.to_owned()),
        };
        let run = |examples: &[Example]| run_in_one_shell(examples, "/bin/echo", dir.path());

        let first = example(3, "NAME=one; printf two", "two\n");
        let second = example(9, "echo $NAME", "one\n");
        run(&[first.clone(), second]).unwrap();

        let failing = example(9, "echo $NAME; false", "one\n");
        let error = run(&[first, failing]).unwrap_err().to_string();
        assert!(error.starts_with("a.md:9: exit status: 1"), "{error}");
    }
}

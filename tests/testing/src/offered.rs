//! Compares what an image offers today with what released versions offered.
//!
//! Each list is a file in `images/IMAGE/tests/offered/`. Users' scripts, files or dashboards may rely on
//! every line of it. A test makes the same list from today's program, and fails if a stored line is
//! missing, or if a new line is not stored yet. `cargo xtask offered` adds new lines.

mod schema;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::bail;
use serde_json::Value;

use crate::{binaries, child};

/// Variable with which `cargo xtask offered` makes the tests store new lines.
const ADD: &str = "OFFERED_ADD";
/// Beginning of the lines about members of JSON documents.
const JSON: &str = "json ";

/// Everything that today's program offers.
#[derive(Debug)]
pub struct Offered {
    program: PathBuf,
    dir: PathBuf,
    lines: BTreeSet<String>,
}

// === impl Offered ===

impl Offered {
    /// An empty list for a built image.
    ///
    /// # Panics
    /// The program's path has no file name.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>) -> Self {
        let program = binaries::program_under_test(&program.into());
        let image = program.file_name().unwrap();
        let dir = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../images")
            .join(image)
            .join("tests/offered");
        Self {
            program,
            dir,
            lines: BTreeSet::new(),
        }
    }

    /// The program whose offers are listed.
    #[must_use]
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// The directory with the lists and the sample files of this image.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Adds a line to the list.
    pub fn add(&mut self, line: impl Into<String>) {
        self.lines.insert(line.into());
    }

    /// Adds the keys that a configuration file may have. `sample` is a file in [`Offered::dir`]
    /// that uses every section, and `flag` the one that names such a file to `check`.
    ///
    /// # Panics
    /// The program refuses the sample.
    pub fn add_keys(&mut self, flag: &str, sample: &str) {
        let path = self.dir.join(sample);
        let output = self.run(&["check", "--keys", flag, path.to_str().unwrap()]);
        assert!(
            output.status.success(),
            "{sample} was accepted by released versions: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            if let Some(key) = line.strip_prefix("key ") {
                self.add(format!("key {sample} {key}"));
            }
        }
    }

    /// Adds the flags, variables and subcommands that a program shows when it is called with `words` and `-h`, and
    /// those of the subcommands. `name` is how the list calls the command, such as `ctl state`.
    ///
    /// # Panics
    /// The program shows no help.
    pub fn add_help(&mut self, name: &str, program: &Path, words: &[&str]) {
        let output = child::command(program, words).arg("-h").output().unwrap();
        assert!(output.status.success(), "{name} -h: {output:?}");
        let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();

        let mut is_in_commands = false;
        for line in help.lines() {
            let Some(entry) = line.strip_prefix("  ").map(str::trim_start) else {
                is_in_commands = line == "Commands:";
                continue;
            };
            let (usage, meaning) = entry.split_once("  ").unwrap_or((entry, ""));
            if is_in_commands && usage != "help" {
                let subcommand = format!("{name} {usage}");
                self.add(format!("command {subcommand}"));
                self.add_help(&subcommand, program, &[words, &[usage]].concat());
            } else if usage.starts_with('-') {
                self.add_flag(name, usage, meaning);
            }
        }
    }

    /// Adds a flag that a help shows as `-o, --output <FILE>`, with the variable that its meaning names.
    fn add_flag(&mut self, command: &str, usage: &str, meaning: &str) {
        let (flags, values): (Vec<&str>, Vec<&str>) = usage
            .split([',', ' '])
            .filter(|word| !word.is_empty())
            .partition(|word| word.starts_with('-'));
        let value = if values.is_empty() { "" } else { " VALUE" };
        for flag in flags {
            self.add(format!("flag {command} {flag}{value}"));
        }

        if let Some((_, rest)) = meaning.split_once("[variable: ") {
            let variable = rest.split(['=', ']']).next().unwrap_or(rest);
            self.add(format!("variable {variable}"));
        }
    }

    /// Adds the exit code of a command. `when` describes the situation, such as "the file is missing".
    ///
    /// # Panics
    /// A signal ended the command.
    pub fn add_exit(&mut self, when: &str, arguments: &[&str]) -> Output {
        let output = self.run(arguments);
        let code = output.status.code().unwrap();
        self.add(format!("exit {code} when {when}"));
        output
    }

    /// Adds the names of all members of a JSON document. `source` names where the document comes from.
    pub fn add_json(&mut self, source: &str, document: &Value) {
        let mut members = BTreeSet::new();
        collect_members("", document, &mut members);
        for member in members {
            self.add(format!("{JSON}{source} {member}"));
        }
    }

    /// Adds the names of all members of several JSON documents, one on each line, as commands print them.
    ///
    /// # Panics
    /// A line is not JSON.
    pub fn add_json_lines(&mut self, source: &str, output: &[u8]) {
        for line in output.split(|byte| *byte == b'\n') {
            if !line.is_empty() {
                let text = String::from_utf8_lossy(line);
                let document = serde_json::from_slice(line)
                    .unwrap_or_else(|error| panic!("{source}: {error}: {text}"));
                self.add_json(source, &document);
            }
        }
    }

    /// Whether each stored member was added that belongs to a JSON document whose source begins with this prefix.
    #[must_use]
    pub fn has_stored_json(&self, list: &str, source_prefix: &str) -> bool {
        let prefix = format!("{JSON}{source_prefix}");
        let stored = self.stored(list);
        let mut missing = stored.difference(&self.lines);
        !missing.any(|line| line.starts_with(&prefix))
    }

    /// Compares with the stored list of this name.
    ///
    /// # Panics
    /// The list does not exist, a stored line is missing today, or a new line is not stored.
    pub fn compare(self, list: &str) {
        let path = self.dir.join(list);
        let mut stored = self.stored(list);
        if std::env::var_os(ADD).is_some() {
            stored.extend(self.lines.iter().cloned());
            let text: String = stored.iter().map(|line| format!("{line}\n")).collect();
            std::fs::create_dir_all(&self.dir).unwrap();
            std::fs::write(&path, text).unwrap();
        }
        if let Err(difference) = check(&stored, &self.lines) {
            panic!("{}: {difference}", path.display());
        }
    }

    /// The lines of a stored list; none if the file is missing.
    fn stored(&self, list: &str) -> BTreeSet<String> {
        let text = std::fs::read_to_string(self.dir.join(list)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    fn run(&self, arguments: &[&str]) -> Output {
        child::command(&self.program, arguments).output().unwrap()
    }
}

/// Compares a stored list with that of today's program.
fn check(stored: &BTreeSet<String>, today: &BTreeSet<String>) -> anyhow::Result<()> {
    if stored.is_empty() {
        bail!("the list is missing or empty; `cargo xtask offered` writes it");
    }

    let missing: Vec<&String> = stored.difference(today).collect();
    if !missing.is_empty() {
        bail!(
            "users may rely on what released versions offered, and these are missing: {missing:#?}"
        );
    }

    // Some members are only in some responses, such as the error of a health check.
    let mut new: Vec<&String> = today.difference(stored).collect();
    new.retain(|line| !line.starts_with(JSON));
    if !new.is_empty() {
        bail!("the list lacks new lines; `cargo xtask offered` adds them: {new:#?}");
    }
    Ok(())
}

/// Adds the path of each member, such as `items[].state`.
fn collect_members(parent: &str, value: &Value, members: &mut BTreeSet<String>) {
    match value {
        Value::Object(object) => {
            for (key, value) in object {
                if key == "description" {
                    // Programs do not read the descriptions in a schema.
                    continue;
                }
                // A key with a colon is an address, which differs in each run.
                let key = if key.contains(':') { "*" } else { key };
                let path = if parent.is_empty() {
                    key.to_owned()
                } else {
                    format!("{parent}.{key}")
                };
                members.insert(path.clone());
                collect_members(&path, value, members);
            }
        }
        Value::Array(items) => {
            for item in items {
                collect_members(&format!("{parent}[]"), item, members);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(lines: &[&str]) -> BTreeSet<String> {
        lines.iter().map(|&line| line.to_owned()).collect()
    }

    #[test]
    fn a_missing_list_a_lost_line_and_a_line_that_is_not_stored_fail() {
        let today = list(&["flag --a", "json / b"]);
        for (stored, error) in [
            (&[][..], "the list is missing"),
            (&["flag --a", "flag --gone"], "flag --gone"),
            (&["flag --a", "json / gone"], "json / gone"),
            (&["json / b"], "the list lacks new lines"),
        ] {
            let difference = check(&list(stored), &today).unwrap_err().to_string();
            assert!(difference.contains(error), "{stored:?}: {difference}");
        }
        check(&list(&["flag --a"]), &today).unwrap();
    }
}

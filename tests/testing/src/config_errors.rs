//! Compares the messages of `check` for wrong configuration files with the recorded ones.
//!
//! A table in `images/IMAGE/tests/config-errors/` has cases with an empty line between them. The lines of a case
//! that begin with `> ` are the file. The other lines are the whole message, or the word `accepted`.

use std::path::Path;

use crate::child;

/// Runs `program check ARGUMENTS` for each case of a table, in a directory where `c.yml` is the file of the case.
///
/// # Panics
/// A message differs from the recorded one.
pub fn compare(program: &str, arguments: &[&str], table: &str) {
    let image = Path::new(program).file_name().unwrap().to_str().unwrap();
    let dir = tempfile::tempdir().unwrap();

    let mut differences = Vec::new();
    for case in table.split("\n\n") {
        let mut file = String::new();
        let mut recorded = String::new();
        for line in case.lines() {
            match line.strip_prefix("> ") {
                Some(line) => file += &format!("{line}\n"),
                None => recorded += &format!("{line}\n"),
            }
        }
        std::fs::write(dir.path().join("c.yml"), &file).unwrap();

        let mut check = child::command(program, &["check"]);
        let output = check.args(arguments).current_dir(&dir).output().unwrap();
        let message = match output.status.code() {
            Some(0) => "accepted\n".to_owned(),
            Some(2) => String::from_utf8_lossy(&output.stderr).replace(&format!("{image}: "), ""),
            _ => format!("{output:?}\n"),
        };
        if message != recorded {
            differences.push(format!("{file}recorded: {recorded}today:    {message}"));
        }
    }
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
}

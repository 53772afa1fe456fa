//! Checks the layout of an image's help, and runs the examples that the help prints.

mod examples;

use std::path::Path;
use std::process::Command;

use nix::pty::{Winsize, openpty};

use super::Subject;
use crate::child;

const SCREEN_LINES: usize = 40;
const PIPE_COLUMNS: usize = 100;
const SHARED_COMMANDS: [&str; 4] = ["check", "ctl", "healthcheck", "help"];

/// `-h` fits a screen, `--help` names variables, both are wrapped, and the two examples work.
///
/// # Panics
/// A page is too long, too wide or incomplete, or an example fails.
pub fn help_is_readable_and_its_examples_work(subject: &Subject) {
    let program = &subject.program;
    let image = program.file_name().unwrap().to_str().unwrap();
    let tests = crate::repository().join(format!("images/{image}/tests"));
    let short = in_pipe(program, &["-h"]);
    let long = in_pipe(program, &["--help"]);

    let commands: Vec<&str> = commands(&long).collect();
    assert!(commands.ends_with(&SHARED_COMMANDS), "{long}");
    check_layout(program, &[]);
    for command in commands.into_iter().filter(|it| *it != "help") {
        assert!(short.contains(&format!(" {command}")), "{command}: {short}");
        check_layout(program, &[command]);
    }

    let narrow = in_terminal(program, &["--help"], 60);
    let prefix = format!("{}_", image.replace('-', "_").to_uppercase());
    assert!(
        narrow.contains(&format!("[env: {prefix}GRACE]")),
        "{narrow}"
    );

    let printed: Vec<&str> = entries(&short, "Examples:")
        .filter(|line| !line.starts_with('#'))
        .collect();
    assert_eq!(printed.len(), 2, "{short}");
    examples::run(
        program,
        &printed,
        &prefix,
        &tests.join("help-examples.json"),
    );
}

fn check_layout(program: &Path, command: &[&str]) {
    for flag in ["-h", "--help"] {
        let words = [command, &[flag]].concat();
        let piped = in_pipe(program, &words);
        assert!(width(&piped) <= PIPE_COLUMNS, "too wide:\n{piped}");
        if flag == "-h" {
            assert!(piped.lines().count() <= SCREEN_LINES, "too long:\n{piped}");
        }

        let wrapped = in_terminal(program, &words, 80);
        assert!(width(&wrapped) <= 80, "too wide:\n{wrapped}");
        assert!(
            wrapped.split_whitespace().eq(piped.split_whitespace()),
            "wrapping has changed the words:\n{wrapped}"
        );
    }
}

/// The width of a page without its usage, which clap does not wrap.
fn width(page: &str) -> usize {
    let lines = page.lines().filter(|line| !line.starts_with("Usage: "));
    lines.map(|line| line.chars().count()).max().unwrap()
}

/// The subcommands that a page of the help lists.
pub(super) fn commands(page: &str) -> impl Iterator<Item = &str> {
    entries(page, "Commands:").filter_map(|entry| entry.split(' ').next())
}

/// The first line of each entry below a heading.
fn entries<'a>(page: &'a str, heading: &'a str) -> impl Iterator<Item = &'a str> {
    page.lines()
        .skip_while(move |line| *line != heading)
        .skip(1)
        .map_while(|line| line.strip_prefix("  "))
        .filter(|line| !line.starts_with(' '))
}

fn in_pipe(program: &Path, words: &[&str]) -> String {
    page_of(&mut child::command(program, words))
}

/// Returns the page that a pager in a terminal of this width gets.
fn in_terminal(program: &Path, words: &[&str], columns: u16) -> String {
    let size = Winsize {
        ws_row: 24,
        ws_col: columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    let terminal = openpty(&size, None).unwrap();
    page_of(child::command(program, words).stderr(terminal.slave))
}

fn page_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

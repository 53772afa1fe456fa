//! The command line: the subcommands and their flags.

use std::path::PathBuf;

use clap::{Arg, ArgAction, Command};
use management::{docs, duration, help};
use regex::bytes::RegexBuilder;

use crate::IMAGE;
use crate::container::Output;
use crate::owner::KINDS;
use crate::pattern::NamePattern;
use crate::times::{self, TimeArg, TimeFormat};

/// The flags that only this image has. Lists of logs are easier to write in a file.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Directory for the journal; overrides `state`. Set it if the log directory is read-only
    #[arg(long, value_name = "DIR")]
    pub(crate) state_dir: Option<PathBuf>,
}

/// The command line.
#[must_use]
pub(crate) fn command() -> Command {
    let json = || flag("json", "Print JSON, one object per line").action(ArgAction::SetTrue);
    let stream = || flag("stream", "Use only the logs of this stream").value_name("STREAM");
    let dir = || {
        Arg::new("folder")
            .value_name("DIR")
            .required(true)
            .value_parser(clap::value_parser!(PathBuf))
    };
    let reading = |name: &'static str, about: &'static str| {
        Command::new(name)
            .about(about)
            .args([json(), stream()])
            .defer(without_flags_of_process)
    };
    management::command::<Args>(&IMAGE)
        .subcommand(Command::new("run").about("Upload logs continuously (the default)"))
        .subcommand(Command::new("drain").about("Upload all unsaved lines and exit. Waits for a running log-sidecar to exit first").arg(json()))
        .subcommand(
            Command::new("probe").about("Test whether the store is reachable and supports conditional writes").arg(json()).defer(without_flags_of_process),
        )
        .subcommand(
            reading("ls", "List the objects in the store").args(KINDS.map(owner_flag)).arg(
                flag(
                    "long",
                    "Show a table with upload times and file names (the default on a terminal)",
                )
                .short('l')
                .action(ArgAction::SetTrue),
            ),
        )
        .subcommand(reading("status", "Show unsaved bytes, lost bytes and unreadable files"))
        .subcommand(reading("cat", "Print the saved log lines").args(KINDS.map(owner_flag)).args(time_flags()).args(cat_flags()))
        .subcommand(
            reading("verify", "Check for missing or damaged objects; exit with 1 if there are any").args([
                flag("deep", "Download all objects and check their content too").action(ArgAction::SetTrue),
                flag("against", "Also check that every file in this directory is saved")
                    .value_name("DIR")
                    .value_parser(clap::value_parser!(PathBuf)),
            ]),
        )
        .subcommand(reading("restore", "Recreate the original log files in a directory").arg(dir()).args(time_flags()))
        .subcommand(
            reading("export", "Download each object to a separate file")
                .args([dir(), flag("gzip", "Compress the files with gzip").action(ArgAction::SetTrue)])
                .args(time_flags()),
        )
        .subcommand(
            reading("prune", "Delete old logs from the store").arg(
                flag("keep", "Delete logs that have not grown for this long, such as 90d")
                    .value_name("DURATION")
                    .required(true)
                    .value_parser(duration::parse),
            ),
        )
        .subcommand(docs::subcommand())
}

fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).help(help)
}

/// The flags that select lines by time.
fn time_flags() -> Vec<Arg> {
    // A time such as -1h begins with a hyphen.
    let time = |name, help| {
        flag(name, help)
            .value_name("TIME")
            .allow_hyphen_values(true)
            .value_parser(TimeArg::parse)
    };
    vec![
        time(
            "since",
            "Select only lines that were written at this time or later: 2026-01-31T12:00:00Z, \"2026-01-31 12:00\", 2026-01-31, yesterday, or 2h for two hours ago",
        ),
        time("until", "Select only lines that were written before this time"),
        flag("times", "Time source for --since and --until")
            .value_name("FORMAT")
            .default_value("auto")
            .value_parser(clap::value_parser!(TimeFormat)),
        flag(
            "zone",
            "Time zone for --since, --until and timestamps without one, such as Europe/Berlin or +05:30 [default: system zone; UTC with --times rfc3339]",
        )
        .value_name("ZONE")
        .allow_hyphen_values(true)
        .value_parser(times::parse_zone),
        flag("unordered", "Also search logs whose timestamps go back by more than a day; downloads everything uploaded after --since")
            .action(ArgAction::SetTrue),
    ]
}

/// The flags of `cat` that select lines by text, and choose how they are printed.
fn cat_flags() -> Vec<Arg> {
    let switch = |name, help| flag(name, help).action(ArgAction::SetTrue);
    let context = |name, letter, help| {
        flag(name, help)
            .short(letter)
            .value_name("LINES")
            .requires("grep")
            .value_parser(clap::value_parser!(usize))
    };
    vec![
        flag("grep", "Print only lines that match this regular expression")
            .value_name("REGEX")
            .value_parser(|text: &str| RegexBuilder::new(text).multi_line(true).build()),
        flag(
            "message",
            "Print only what containers wrote, like `docker logs`: strip the runtime's fields and join split lines",
        )
        .action(ArgAction::SetTrue),
        flag("only", "Print only what containers wrote to this output; implies --message")
            .value_name("OUTPUT")
            .value_parser(clap::value_parser!(Output)),
        switch("multiline", "Keep a line and its stack trace together, for --grep and --sort"),
        context("context", 'C', "Also print this many lines before and after each match"),
        context("before-context", 'B', "Also print this many lines before each match"),
        context("after-context", 'A', "Also print this many lines after each match"),
        switch("sort", "Print the lines of all streams and files in time order"),
        switch("with-source", "Print the stream, replica and file of each line"),
    ]
}

/// The flag that selects logs by a name of this kind, such as `--pod`.
fn owner_flag(kind: &'static str) -> Arg {
    Arg::new(kind)
        .long(kind)
        .help(format!(
            "Use only the logs of this {kind}: a name, or a pattern such as 'web-*'"
        ))
        .value_name("NAME")
        .value_parser(move |text: &str| NamePattern::new(kind, text))
}

/// Hides the flags that have no effect on a command that only reads or changes the store.
fn without_flags_of_process(command: Command) -> Command {
    help::show_only(command, &["config", "state-dir"])
}

//! The command line: the subcommands and their flags.

use std::path::PathBuf;

use clap::{Arg, ArgAction, Command};
use management::{docs, duration, help};
use regex::bytes::RegexBuilder;

use crate::IMAGE;
use crate::container::Output;
use crate::owner::KINDS;
use crate::pattern::NamePattern;
use crate::times::{self, Moment, TimeFormat};

/// The flags that only this image has. Lists of logs are easier to write in a file.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Folder of the journal, in place of the key `state`. Set it if the folder of the logs is read-only
    #[arg(long, value_name = "FOLDER")]
    pub(crate) state_dir: Option<PathBuf>,
}

/// The command line.
#[must_use]
pub(crate) fn command() -> Command {
    let flag = |name: &'static str, help: &'static str| Arg::new(name).long(name).help(help);
    let json = || flag("json", "Print JSON, one object a line").action(ArgAction::SetTrue);
    let stream = || flag("stream", "Use only the logs of this stream").value_name("STREAM");
    // A time such as -1h begins with a hyphen.
    let time = |name, help| {
        flag(name, help)
            .value_name("TIME")
            .allow_hyphen_values(true)
            .value_parser(Moment::parse)
    };
    let folder = || {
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
        .subcommand(Command::new("run").about("Save logs until asked to stop; the default without a command"))
        .subcommand(Command::new("drain").about("Save everything that is not saved yet, then end. If a log-sidecar runs, wait for its end first").arg(json()))
        .subcommand(
            Command::new("probe").about("Test whether the store prevents two processes from writing the same object").arg(json()).defer(without_flags_of_process),
        )
        .subcommand(
            reading("ls", "List the objects in the store").args(KINDS.map(owner_flag)).arg(
                flag(
                    "long",
                    "Show a table with the time of the upload and the name of the file. The default on a terminal",
                )
                .short('l')
                .action(ArgAction::SetTrue),
            ),
        )
        .subcommand(reading("status", "Show how many bytes are not saved yet, and how many were lost"))
        .subcommand(reading("cat", "Print the saved log lines").args(KINDS.map(owner_flag)).args([
            time(
                "since",
                "Print only lines that were written at this time or later: 2026-01-31T12:00:00Z, \"2026-01-31 12:00\", 2026-01-31, yesterday, or 2h for two hours ago",
            ),
            time("until", "Print only lines that were written before this time"),
            flag("times", "Times by which --since and --until choose lines")
                .value_name("FORMAT")
                .default_value("auto")
                .value_parser(clap::value_parser!(TimeFormat)),
            flag(
                "zone",
                "Time zone of --since, --until and timestamps in lines that name none, such as Europe/Berlin or +05:30 [default: zone of this machine; UTC with --times rfc3339]",
            )
            .value_name("ZONE")
            .allow_hyphen_values(true)
            .value_parser(times::parse_zone),
            flag("grep", "Print only lines that match this regular expression")
                .value_name("REGEX")
                .value_parser(|text: &str| RegexBuilder::new(text).multi_line(true).build()),
            flag(
                "message",
                "Print only what containers wrote, as `docker logs` and `kubectl logs` do: without the time and output that the runtime adds, and with the parts of long lines joined",
            )
            .action(ArgAction::SetTrue),
            flag("only", "Print only what containers wrote to this output; implies --message")
                .value_name("OUTPUT")
                .value_parser(clap::value_parser!(Output)),
        ]))
        .subcommand(
            reading("verify", "Check that no object is missing or damaged; exit with 1 if one is").args([
                flag("deep", "Download all objects and check their content too").action(ArgAction::SetTrue),
                flag("against", "Also check that every file in this folder is saved")
                    .value_name("DIR")
                    .value_parser(clap::value_parser!(PathBuf)),
            ]),
        )
        .subcommand(reading("restore", "Write the saved logs to a folder, as the files that they were").arg(folder()))
        .subcommand(
            reading("export", "Write each object to a file of its own")
                .args([folder(), flag("gzip", "Compress the files with gzip").action(ArgAction::SetTrue)]),
        )
        .subcommand(
            reading("prune", "Delete old logs from the store").arg(
                flag("keep", "Delete logs to which nothing was added for this long, such as 90d")
                    .value_name("DURATION")
                    .required(true)
                    .value_parser(duration::parse),
            ),
        )
        .subcommand(docs::subcommand())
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

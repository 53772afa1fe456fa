//! Turns the configuration file into a valid [`Config`], and defines the command line.

mod file;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, ArgAction, Command};
use management::settings::ProcessEnvironment;
use management::{ConfigError, Environment, Invocation, LoadError, docs, duration};
use regex::bytes::RegexBuilder;

use crate::IMAGE;
use crate::container::Output;
use crate::generation::Compression;
use crate::pattern::{Captures, Pattern};
use crate::redaction::Redaction;
use crate::tail::Policy;
use crate::times::{self, Moment, TimeFormat};
pub use file::read_settings;
pub use object_storage::StoreConfig;

/// The flags that only this image has. The struct is empty, because lists of logs are easier to write in a file.
#[derive(clap::Args, Clone, Debug)]
pub struct Args {}

/// The configuration of the process.
#[derive(Debug)]
pub struct Config {
    /// Patterns of the files that are saved.
    pub logs: Vec<Logs>,
    /// Folder of the journal.
    pub state: PathBuf,
    /// The store to which objects are uploaded.
    pub store: StoreConfig,
    /// When lines are uploaded, and when saved files are deleted.
    pub policy: Policy,
    /// How objects are compressed.
    pub compression: Compression,
    /// Rules that replace secrets before the upload.
    pub redaction: Arc<Redaction>,
    /// Limits that keep the application fast.
    pub spare: Spare,
}

/// Limits for the use of the machine, so that log-sidecar does not slow the application down.
#[derive(Clone, Copy, Debug)]
pub struct Spare {
    /// Maximum number of bytes that are read in a second. `None` stands for no limit.
    pub rate: Option<u64>,
    /// The limits are lifted while an upload is overdue by more than this.
    pub max_lag: Duration,
    /// Number of uploads at the same time.
    pub uploads: usize,
}

/// Files that are saved in the same way.
#[derive(Clone, Debug)]
pub struct Logs {
    /// Pattern of the files' paths.
    pub path: Pattern,
    /// Whether links may lead out of the pattern's folder.
    pub follow_links: bool,
    /// Name of the stream, with names in braces such as `{app}`.
    stream: Arc<str>,
    place: Arc<str>,
}

// === impl Logs ===

impl Logs {
    /// The stream of a file.
    #[must_use]
    pub fn stream(&self, captures: &Captures) -> Arc<str> {
        filled(&self.stream, captures)
    }

    /// The stream of all these files; `None` if it depends on their paths.
    #[must_use]
    pub fn only_stream(&self) -> Option<&str> {
        Some(&*self.stream).filter(|stream| !stream.contains('{'))
    }

    /// Folder of the stream in the store, with names in braces such as `{date}`.
    #[must_use]
    pub fn place(&self, captures: &Captures) -> Arc<str> {
        filled(&self.place, captures)
    }
}

/// Fills in the placeholders of a template. Without captures, all files share one allocation, because there may
/// be thousands of files.
fn filled(template: &Arc<str>, captures: &Captures) -> Arc<str> {
    captures
        .iter()
        .fold(Arc::clone(template), |text, (name, value)| {
            text.replace(&format!("{{{name}}}"), value).into()
        })
}

/// The names in braces of a template.
fn names(template: &str) -> impl Iterator<Item = &str> {
    template
        .split('{')
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0))
}

// === impl Config ===

impl Config {
    /// Reads the file that `--config` names.
    ///
    /// # Errors
    /// A value is wrong. The error names the first one and its line.
    pub fn load(path: Option<&Path>) -> Result<Self, ConfigError> {
        file::load(path, &ProcessEnvironment)
    }
}

/// The command line.
#[must_use]
pub fn command() -> Command {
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
        Command::new(name).about(about).args([json(), stream()])
    };
    management::command::<Args>(&IMAGE)
        .subcommand(Command::new("run").about("Save logs until asked to stop; the default without a command"))
        .subcommand(Command::new("drain").about("Save everything that is not saved yet, then end. If a log-sidecar runs, wait for its end first").arg(json()))
        .subcommand(
            Command::new("probe").about("Test whether the store prevents two processes from writing the same object").arg(json()),
        )
        .subcommand(
            reading("ls", "List the objects in the store").arg(
                flag(
                    "long",
                    "Show a table with the time of the upload and the name of the file. The default on a terminal",
                )
                .short('l')
                .action(ArgAction::SetTrue),
            ),
        )
        .subcommand(reading("status", "Show how many bytes are not saved yet, and how many were lost"))
        .subcommand(reading("cat", "Print the saved log lines").args([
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

/// Reads flags, environment and file.
///
/// # Errors
/// A value is wrong, or the user has asked for the help text.
pub fn load() -> Result<Invocation<Args>, LoadError> {
    let argv = std::env::args_os();
    management::load(&IMAGE, command(), argv, &ProcessEnvironment, read_settings)
}

/// Reads the value of a placeholder such as `{pod}` from the environment.
fn place_of_process(name: &str, env: &dyn Environment) -> Option<String> {
    let variables: &[&str] = match name {
        "namespace" => &["POD_NAMESPACE"],
        "pod" => &["POD_NAME", "HOSTNAME"],
        "host" => &["NODE_NAME", "HOSTNAME"],
        _ => &[],
    };
    let value = variables
        .iter()
        .find_map(|name| env.get(name).filter(|value| !value.is_empty()));
    value.map(|value| crate::generation::escaped(value.as_bytes()))
}

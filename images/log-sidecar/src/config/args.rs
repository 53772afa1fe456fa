//! The command line: the subcommands and their flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::Command;
use jiff::tz::TimeZone;
use management::{ImageArgs, docs, duration, help};
use regex::bytes::{Regex, RegexBuilder};

use crate::IMAGE;
use crate::container::Output;
use crate::pattern::NamePattern;
use crate::times::{self, TimeArg, TimeFormat};

/// The flags that only this image has. Lists of logs are easier to write in a file.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Save the text files below /logs to this store, without a configuration file: s3://BUCKET/PREFIX, gs://…, az://… or
    /// file:///DIR
    #[arg(long, value_name = "URL")]
    pub(crate) store: Option<String>,

    /// Directory for the journal; overrides `state`. Set it if the log directory is read-only
    #[arg(long, value_name = "DIR")]
    pub(crate) state_dir: Option<PathBuf>,
}

/// The subcommands that only this image has.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum OwnSubcommand {
    /// Upload logs continuously (the default)
    Run,
    /// Upload all unsaved lines and exit. Waits for a running log-sidecar to exit first
    Drain(FormatArgs),
    #[command(flatten)]
    Archive(ArchiveSubcommand),
    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

/// The subcommands that inspect, read or delete saved logs.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum ArchiveSubcommand {
    /// Test whether the store is reachable and supports conditional writes
    #[command(defer(without_flags_of_process))]
    Probe(FormatArgs),
    /// List the objects in the store
    #[command(defer(without_flags_of_process))]
    Ls(LsArgs),
    /// Show unsaved bytes, lost bytes and unreadable files
    #[command(defer(without_flags_of_process))]
    Status(CommonArgs),
    /// Print the saved log lines
    #[command(defer(without_flags_of_process))]
    Cat(Box<CatArgs>),
    /// Check for missing or damaged objects; exit with 1 if there are any
    #[command(defer(without_flags_of_process))]
    Verify(VerifyArgs),
    /// Recreate the original log files in a directory
    #[command(defer(without_flags_of_process))]
    Restore(RestoreArgs),
    /// Download each object to a separate file
    #[command(defer(without_flags_of_process))]
    Export(ExportArgs),
    /// Delete this configuration's old logs from the store
    #[command(defer(without_flags_of_process))]
    Prune(PruneArgs),
}

/// The flag that chooses the format of results.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct FormatArgs {
    /// Print JSON, one object per line
    #[arg(long, num_args = 0)]
    pub(crate) json: bool,
}

/// The flags of every subcommand that works on streams.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct CommonArgs {
    #[command(flatten)]
    pub(crate) format: FormatArgs,
    /// Use only the logs of this stream; may be repeated
    #[arg(long, value_name = "STREAM")]
    pub(crate) stream: Vec<String>,
}

/// The flags that select logs by the names in their prefixes.
#[derive(clap::Args, Debug, Default)]
#[group(skip)]
pub(crate) struct OwnerArgs {
    /// Use only the logs of this namespace: a name, or a pattern such as 'web-*'
    #[arg(long, value_name = "NAME", value_parser = |text: &str| NamePattern::new("namespace", text))]
    pub(crate) namespace: Option<NamePattern>,
    /// Use only the logs of this pod: a name, or a pattern such as 'web-*'
    #[arg(long, value_name = "NAME", value_parser = |text: &str| NamePattern::new("pod", text))]
    pub(crate) pod: Option<NamePattern>,
    /// Use only the logs of this container: a name, or a pattern such as 'web-*'
    #[arg(long, value_name = "NAME", value_parser = |text: &str| NamePattern::new("container", text))]
    pub(crate) container: Option<NamePattern>,
}

/// The flags that select lines by time.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct TimeArgs {
    // A time such as -1h begins with a hyphen.
    /// Select only lines that were written at this time or later: 2026-01-31T12:00:00Z, "2026-01-31 12:00",
    /// 2026-01-31, yesterday, or 2h for two hours ago
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = TimeArg::parse)]
    pub(crate) since: Option<TimeArg>,
    /// Select only lines that were written before this time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = TimeArg::parse)]
    pub(crate) until: Option<TimeArg>,
    /// Time source for --since and --until
    #[arg(long, value_name = "FORMAT", default_value = "auto")]
    pub(crate) times: TimeFormat,
    /// Time zone for --since, --until and timestamps without one, such as Europe/Berlin or +05:30
    /// [default: system zone; UTC with --times rfc3339]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, value_parser = times::parse_zone)]
    pub(crate) zone: Option<TimeZone>,
    /// Download less where objects record no times, by assuming that timestamps never go back by more than a day
    #[arg(long, num_args = 0)]
    pub(crate) ordered: bool,
}

/// Arguments of `ls`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    #[command(flatten)]
    pub(crate) owner: OwnerArgs,
    /// Show a table with upload times and file names (the default on a terminal)
    #[arg(long, short, num_args = 0)]
    pub(crate) long: bool,
}

/// Arguments of `cat`.
#[derive(clap::Args, Debug)]
#[group(skip)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each one is an independent flag"
)]
pub(crate) struct CatArgs {
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    #[command(flatten)]
    pub(crate) owner: OwnerArgs,
    #[command(flatten)]
    pub(crate) time: TimeArgs,
    /// Print only lines that match this regular expression
    #[arg(long, value_name = "REGEX", value_parser = line_pattern)]
    pub(crate) grep: Option<Regex>,
    /// Make --grep ignore upper and lower case
    #[arg(id = "ignore-case", long, short = 'i', num_args = 0, requires = "grep")]
    pub(crate) ignore_case: bool,
    /// Print only what containers wrote, like `docker logs`: strip the runtime's fields and join split lines
    #[arg(long, num_args = 0)]
    pub(crate) message: bool,
    /// Print only what containers wrote to this output; implies --message
    #[arg(long, value_name = "OUTPUT")]
    pub(crate) only: Option<Output>,
    /// Keep a line and its stack trace together, for --grep and --sort
    #[arg(long, num_args = 0)]
    pub(crate) multiline: bool,
    /// Also print this many lines before and after each match
    #[arg(long, short = 'C', value_name = "LINES", requires = "grep")]
    pub(crate) context: Option<usize>,
    /// Also print this many lines before each match
    #[arg(
        id = "before-context",
        long,
        short = 'B',
        value_name = "LINES",
        requires = "grep"
    )]
    pub(crate) before_context: Option<usize>,
    /// Also print this many lines after each match
    #[arg(
        id = "after-context",
        long,
        short = 'A',
        value_name = "LINES",
        requires = "grep"
    )]
    pub(crate) after_context: Option<usize>,
    /// Print the lines of all streams and files in time order
    #[arg(long, num_args = 0)]
    pub(crate) sort: bool,
    /// Print the stream, replica and file of each line
    #[arg(id = "with-source", long, num_args = 0)]
    pub(crate) with_source: bool,
}

/// Arguments of `verify`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    /// Download all objects and check their content too
    #[arg(long, num_args = 0)]
    pub(crate) deep: bool,
    /// Also check that every file in this directory is saved
    #[arg(long, value_name = "DIR")]
    pub(crate) against: Option<PathBuf>,
}

/// Arguments of `restore`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    #[arg(id = "folder", value_name = "DIR")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) time: TimeArgs,
}

/// Arguments of `export`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    #[arg(id = "folder", value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Compress the files with gzip
    #[arg(long, num_args = 0)]
    pub(crate) gzip: bool,
    #[command(flatten)]
    pub(crate) time: TimeArgs,
}

/// Arguments of `prune`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct PruneArgs {
    #[command(flatten)]
    pub(crate) common: CommonArgs,
    #[command(flatten)]
    pub(crate) owner: OwnerArgs,
    /// Delete logs whose last upload is this old, such as 90d
    #[arg(long, value_name = "DURATION", value_parser = retention)]
    pub(crate) keep: Duration,
    /// List the logs that would be deleted, and delete nothing
    #[arg(id = "dry-run", long, num_args = 0)]
    pub(crate) dry_run: bool,
    /// Delete in every stream that a name such as {service} matches, also in those of other services
    #[arg(id = "all-streams", long, num_args = 0)]
    pub(crate) all_streams: bool,
    /// Also delete the logs of other configurations: all that are below the fixed directories of store.url
    #[arg(id = "include-foreign", long, num_args = 0)]
    pub(crate) include_foreign: bool,
}

/// The command line.
#[must_use]
pub(crate) fn command() -> Command {
    management::command::<Args>(&IMAGE)
}

/// Parses `--keep`. Someone who writes `6m` for six months must not lose all older logs.
fn retention(text: &str) -> anyhow::Result<Duration> {
    let mut units = text.split(|character: char| !character.is_alphabetic());
    anyhow::ensure!(
        !units.any(|unit| unit == "m"),
        "expected a unit other than m, which could mean minutes or months: 180d for six months, 360s for six minutes"
    );
    Ok(duration::parse(text)?)
}

fn line_pattern(text: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(text).multi_line(true).build()
}

/// Hides the flags that have no effect on a command that only reads or changes the store.
fn without_flags_of_process(command: Command) -> Command {
    help::show_only(command, &["config", "store", "state-dir"])
}

// === impl Args ===

impl ImageArgs for Args {
    type Subcommand = OwnSubcommand;

    const HELP: help::Outline = super::outline::HELP;
    const SERVICES: &[&str] = &["run"];
}

//! Runs the commands that do not save logs, such as `ls` and `verify`. Results go to standard
//! output.

mod cat;
mod catalog;
mod first_time;
mod keys;
mod limits;
mod ls;
mod margins;
mod prune;
mod read;
mod recent_dirs;
mod request;
mod restore;
mod select;
mod status;
mod streams;
mod verify;
mod walk;
mod window;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use object_storage::Counters;
use serde_json::json;
use tailing::journal::JournalState;
use tailing::store::Failure;
use tokio::runtime::Runtime;

use crate::config::Config;
use crate::config::args::{ArchiveSubcommand, CommonArgs, FormatArgs};
use crate::journal::StateDir;
use crate::store::remote::Remote;
pub(crate) use status::check;

/// Exit code if something is missing, damaged or cannot be read.
const FINDING: u8 = 1;
/// Exit code if the store does not respond or refuses: `EX_UNAVAILABLE` of sysexits.h.
const STORE_UNAVAILABLE: u8 = 69;

/// How often a command checks whether the store has stopped responding.
const SILENCE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A command that reads or changes the store, with the flags that such commands share.
struct StoreCommand<'a> {
    config: &'a Config,
    store: Remote,
    /// The streams that `--stream` names. Empty for all streams.
    streams: &'a [String],
    /// Whether results are printed as JSON.
    json: bool,
}

/// Runs a command, and returns its exit code. Failures of the store are reported here.
///
/// # Errors
/// Something else failed, such as writing a file.
pub(crate) fn run(subcommand: &ArchiveSubcommand, config: &Config) -> Result<ExitCode> {
    let runtime = management::blocking::runtime(management::blocking::THREADS_MAX)?;
    match subcommand {
        ArchiveSubcommand::Status(args) => {
            exit_code(runtime.block_on(status::status(args, config)))
        }
        ArchiveSubcommand::Probe(format) => {
            with_store(&runtime, config, format, &[], async |command| {
                command.probe().await
            })
        }
        ArchiveSubcommand::Ls(args) => {
            with_existing_store(&runtime, config, &args.common, async |command| {
                command.ls(args).await
            })
        }
        ArchiveSubcommand::Cat(args) => {
            with_existing_store(&runtime, config, &args.common, async |command| {
                command.cat(args).await
            })
        }
        ArchiveSubcommand::Verify(args) => {
            with_existing_store(&runtime, config, &args.common, async |command| {
                command.verify(args).await
            })
        }
        ArchiveSubcommand::Restore(args) => {
            with_existing_store(&runtime, config, &args.common, async |command| {
                command.restore(args).await
            })
        }
        ArchiveSubcommand::Export(args) => {
            with_existing_store(&runtime, config, &args.common, async |command| {
                command.export(args).await
            })
        }
        ArchiveSubcommand::Prune(args) => {
            with_existing_store(&runtime, config, &args.common, async |command| {
                command.prune(args).await
            })
        }
    }
}

/// Runs a command like [`with_store`], unless the store is a directory that does not exist.
fn with_existing_store(
    runtime: &Runtime,
    config: &Config,
    args: &CommonArgs,
    work: impl AsyncFnOnce(&StoreCommand<'_>) -> Result<bool>,
) -> Result<ExitCode> {
    // A client of a store that is a directory creates the directory. Reading must not do so, as its name may be
    // misspelt.
    if let Some(dir) = missing_store_dir(config) {
        let reason = format!("the directory {dir} does not exist, so nothing is saved there");
        return Ok(report_store_error(Failure::unavailable(reason).into()));
    }
    with_store(runtime, config, &args.format, &args.stream, work)
}

/// Opens the store, runs a command on it, and returns the exit code.
fn with_store(
    runtime: &Runtime,
    config: &Config,
    format: &FormatArgs,
    streams: &[String],
    work: impl AsyncFnOnce(&StoreCommand<'_>) -> Result<bool>,
) -> Result<ExitCode> {
    let store =
        Remote::new(&config.store, runtime.handle().clone())?.with_write_only(config.is_write_only);
    let command = StoreCommand {
        config,
        store,
        streams,
        json: format.json,
    };
    let counters = command.store.counters();
    let result = runtime.block_on(async {
        tokio::select! {
            result = work(&command) => result,
            never = report_silence(&counters) => never,
        }
    });
    exit_code(result)
}

/// Converts the result of a command to its exit code. `Ok(true)` means that something is missing, damaged or
/// unreadable.
fn exit_code(result: Result<bool>) -> Result<ExitCode> {
    match result {
        Ok(finding) => Ok(ExitCode::from(if finding { FINDING } else { 0 })),
        // The reader of the output has exited, as `head` does.
        Err(error) if is_closed(&error) => Ok(ExitCode::SUCCESS),
        Err(error) if error.downcast_ref::<Failure>().is_some() => Ok(report_store_error(error)),
        Err(error) => Err(error),
    }
}

fn report_store_error(error: anyhow::Error) -> ExitCode {
    let error = error.context("a request to the log store failed");
    management::logging::log_fatal_error(crate::IMAGE.name, &error);
    ExitCode::from(STORE_UNAVAILABLE)
}

fn is_closed(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<io::Error>()
        .is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

impl StoreCommand<'_> {
    async fn probe(&self) -> Result<bool> {
        let fencing = self.store.probe().await?;
        let mut out = io::stdout().lock();
        if self.json {
            writeln!(out, "{}", json!({"fencing": fencing}))?;
        } else {
            writeln!(out, "fencing={}", fencing.as_str())?;
        }
        self.store.ensure_usable(fencing).await?;
        Ok(false)
    }

    /// Prints numbers as the last line of a command: `name: a=1 b=2`, or JSON.
    fn print_totals(&self, name: &str, counts: &[(&str, u64)]) -> io::Result<()> {
        let line = if self.json {
            let counts = counts
                .iter()
                .map(|(name, count)| ((*name).to_owned(), json!(count)));
            serde_json::Value::Object(counts.collect()).to_string()
        } else {
            let counts = counts
                .iter()
                .map(|(name, count)| format!(" {name}={count}"));
            format!("{name}:{}", counts.collect::<String>())
        };
        match writeln!(io::stdout(), "{line}") {
            // The exit code still reports the result.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            result => result,
        }
    }
}

/// Reads the journal's entries for `streams`. An empty list selects all streams.
fn read_journal(config: &Config, streams: &[String]) -> io::Result<JournalState> {
    let mut recorded = StateDir::read(&config.state)?;
    let is_selected =
        |name: &str| streams.is_empty() || streams.iter().any(|stream| stream == name);
    recorded
        .generations
        .retain(|_, generation| is_selected(&generation.stream));
    Ok(recorded)
}

/// The directory that is the store, if it does not exist.
fn missing_store_dir(config: &Config) -> Option<&str> {
    let store = &config.store;
    let is_missing = store.scheme == "file" && !Path::new(&store.place).is_dir();
    is_missing.then_some(&store.place)
}

/// Prints one notice when the store stops responding. Never returns.
async fn report_silence(counters: &Counters) -> ! {
    while counters.silent_for().is_zero() {
        tokio::time::sleep(SILENCE_POLL_INTERVAL).await;
    }
    print_note(&format!(
        "waiting for the store {}, which is not responding",
        management::secret::redact_one(counters.address())
    ));
    std::future::pending().await
}

/// Prints a line to standard error. Standard output has only results.
fn print_note(line: &str) {
    // A closed standard error must not make the command fail.
    let _ = management::progress::above(|| writeln!(io::stderr(), "{line}"));
}

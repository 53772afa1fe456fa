//! Runs the commands that serve no clients: `check`, `locate`, `-t`, `-V` and `-D`.

use std::fmt::Display;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use serde::Serialize;

use crate::config::args::{Args, asks_for_commit};
use crate::config::lint::lint;
use crate::config::subcommands::LocateArgs;
use crate::config::{Config, Origin};
use crate::{IMAGE, NUTCRACKER_VERSION, locate, stats_port};

/// How `locate` prints a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Text,
    Json,
}

/// Prints the version (`-V`), and the meaning of the statistics with `-D`.
pub(super) fn describe(args: &Args) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "This is nutcracker-{NUTCRACKER_VERSION}")?;
    if asks_for_commit() {
        writeln!(out, "commit {}", management::commit::get())?;
    }
    writeln!(out, "{} {}", IMAGE.name, IMAGE.version)?;
    if args.describe_stats {
        writeln!(out, "\n{}", stats_port::describe())?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Reports a valid configuration file in the words of nutcracker (`-t`).
pub(super) fn test_conf(path: &Path) -> anyhow::Result<ExitCode> {
    let path = path.display();
    writeln!(
        std::io::stderr(),
        "nutcracker: configuration file '{path}' syntax is ok"
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Prints settings that may not do what the user wants, and the number of pools and servers (`check`). For
/// servers as arguments, prints only the equivalent file, so that the output can be saved.
pub(super) fn check(origin: &Origin) -> anyhow::Result<ExitCode> {
    let file = origin.read()?;
    let path = origin.path();
    let mut out = std::io::stdout().lock();
    if let Origin::Arguments(text) = origin {
        write!(out, "{text}")?;
        return Ok(ExitCode::SUCCESS);
    }
    for warning in &file.warnings {
        writeln!(out, "{warning}")?;
    }
    for finding in file.pools.0.iter().flat_map(lint) {
        writeln!(out, "{}:{finding}", path.display())?;
    }
    let pools = file.pools.0.len();
    let servers: usize = file.pools.0.iter().map(|pool| pool.servers.len()).sum();
    let path = path.display();
    writeln!(out, "{path}: ok, pools: {pools}, servers: {servers}")?;
    Ok(ExitCode::SUCCESS)
}

/// Prints for each key the server that has it, and why (`locate`).
pub(super) fn locate(args: &LocateArgs, file: &Config) -> anyhow::Result<ExitCode> {
    let name = &args.pool;
    let pool = file.pools.get(name).with_context(|| {
        let known: Vec<&str> = file.pools.0.iter().map(|pool| pool.name.as_str()).collect();
        format!(
            "there is no pool {name:?} in the configuration file; its pools are {}",
            known.join(", ")
        )
    })?;
    let style = if args.json { Style::Json } else { Style::Text };
    let mut out = std::io::stdout().lock();
    for key in &args.keys {
        let text = if let Some(sharded) = pool.with_shards_as_servers() {
            format(&locate::locate(&sharded, key.as_bytes()), style)?
        } else if pool.has_discovery() {
            format(&locate::Discovered::new(pool, key.as_bytes()), style)?
        } else {
            format(&locate::locate(pool, key.as_bytes()), style)?
        };
        writeln!(out, "{text}")?;
    }
    Ok(ExitCode::SUCCESS)
}

fn format(value: &(impl Display + Serialize), style: Style) -> serde_json::Result<String> {
    match style {
        Style::Json => serde_json::to_string(value),
        Style::Text => Ok(value.to_string()),
    }
}

/// Reports an invalid configuration file with the words and the exit code of nutcracker (`-t`).
pub(super) fn test_conf_failed(path: &Path) -> ExitCode {
    let path = path.display();
    // If standard error is closed, the exit code still reports the result.
    let _ = writeln!(
        std::io::stderr(),
        "nutcracker: configuration file '{path}' syntax is invalid"
    );
    ExitCode::FAILURE
}

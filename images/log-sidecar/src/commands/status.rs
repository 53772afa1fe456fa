//! `status` and `check`: compare the log files of this machine with the journal, and save nothing.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tailing::disk::Disk;
use tailing::generation::Cause;
use tailing::journal::{Journal, NullMedium};
use tailing::tail::{Now, Tail};
use timestamps::{MonotonicMs, WallNs};

use super::streams::{local_streams, require_one_of};
use super::{first_time, missing_store_dir, print_note, read_journal};
use crate::clock::wall_time;
use crate::config::Config;
use crate::config::args::CommonArgs;
use crate::disk::local::Local;
use crate::journal::StateDir;

/// Pause between two looks at compressed files, which are decompressed meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of looks that `status` waits for. The limit is needed because some files can never be read.
const POLLS_MAX: u32 = 1500;

/// Prints how much is not saved yet. The store is not queried, because the journal records its content.
pub(super) async fn status(args: &CommonArgs, config: &Config) -> Result<bool> {
    for stream in &args.stream {
        require_one_of(stream, &local_streams(config))?;
    }
    if let Some(dir) = missing_store_dir(config) {
        print_note(&format!(
            "the store {dir} does not exist, so nothing is saved there yet"
        ));
    }

    let recorded = read_journal(config, &args.stream)
        .with_context(|| format!("cannot read the state directory {}", config.state.display()))?;
    // The result comes from the process that saves logs, because testing the store needs write permission.
    let fencing = recorded
        .stores
        .get(&config.store.id())
        .map_or("unknown", |fencing| fencing.as_str());
    let disk = Local::new(config.logs.clone()).only(&args.stream);
    let discarding_journal = Arc::new(Journal::new(Box::new(NullMedium), std::iter::empty()));
    let now = || Now {
        // Any origin will do that lies before the last write to each file.
        monotonic: MonotonicMs::new(wall_time().ticks()),
        wall: wall_time(),
    };
    let mut tail = Tail::new(disk, config.policy, discarding_journal, recorded, now());
    tail.scan(now());
    // Only the second look notices new lines in a file whose log was sealed.
    tail.poll(now());
    for _ in 0..POLLS_MAX {
        if !tail.is_unclear() {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        tail.poll(now());
    }

    let now = now();
    let lag = tail.lag(now);
    if lag.waiting_files > 0 {
        print_note(&format!(
            "{} files were not read for lack of file descriptors, so the sizes are estimates; raise the limit (`ulimit -n`)",
            lag.waiting_files
        ));
    }
    let lost_bytes: u64 = Cause::ALL.map(|cause| tail.lost(cause)).iter().sum();
    let lag_bytes = tail.overdue_bytes(now);
    let mut out = io::stdout().lock();
    if args.format.json {
        let unread = tail
            .unread()
            .iter()
            .map(|(path, reason)| (path.display().to_string(), reason));
        // File names may contain any bytes, but JSON strings must be valid Unicode.
        let excluded = tail.disk().excluded();
        let excluded = excluded.iter().map(|path| path.display().to_string());
        let binary = tail.disk().binary_files();
        let binary = binary.iter().map(|path| path.display().to_string());
        let line = json!({
            "lag_bytes": lag_bytes,
            "unsaved_bytes": lag.unsaved_bytes,
            "lost_bytes": lost_bytes,
            "fencing": fencing,
            "files": lag.files,
            "unread": unread.collect::<std::collections::BTreeMap<_, _>>(),
            "excluded": excluded.collect::<Vec<_>>(),
            "not_text": binary.collect::<Vec<_>>(),
        });
        writeln!(out, "{line}")?;
    } else {
        writeln!(
            out,
            "files={} unsaved_bytes={}",
            lag.files, lag.unsaved_bytes
        )?;
        writeln!(
            out,
            "lag_bytes={lag_bytes} lost_bytes={lost_bytes} fencing={fencing}"
        )?;
        for path in tail.disk().excluded() {
            writeln!(out, "excluded: {}", path.display())?;
        }
        for path in tail.disk().binary_files() {
            writeln!(out, "not text: {}", path.display())?;
        }
        for (path, reason) in tail.unread() {
            writeln!(out, "not read: {}: {reason}", path.display())?;
        }
    }
    Ok(!tail.unread().is_empty())
}

/// Lists the files that would be saved, and those that cannot be read. Unreadable files do not make the
/// configuration invalid, because their permissions may change.
/// With an `equivalent_file`, the output is that file, and the report becomes its comments.
pub(crate) fn check(config: &Config, equivalent_file: Option<String>) -> ExitCode {
    for warning in &config.warnings {
        warn(warning);
    }
    if let Err(error) = StateDir::ensure_writable(&config.state) {
        warn(format_args!(
            "the journal cannot be written in {}: {error}; offsets will be recovered from the store on every start, \
             unless `state` names a writable directory",
            config.state.display()
        ));
    }

    let disk = Local::new(config.logs.clone());
    let (found, mut unread) = disk.find();
    for found in &found {
        if let Err(error) = disk.open(&found.path) {
            unread.push((found.path.clone(), error.to_string()));
        }
    }

    let store = &config.store;
    let url = management::secret::redact_one(&store.url());
    let mut report = String::new();
    // A log that the journal knows is completed, however old it is.
    let journal = read_journal(config, &[]).unwrap_or_default();
    let known: BTreeSet<_> = journal.generations.values().map(|it| it.inode).collect();
    let (skipped, found): (Vec<_>, Vec<_>) = found.into_iter().partition(|file| {
        config.policy.is_old(&file.stat, wall_time()) && !known.contains(&file.stat.inode)
    });
    for file in &found {
        report += &format!("{}: stream {}\n", file.path.display(), file.stream);
    }
    let count = found.len();
    report += &format!("{count} files match; their lines are saved to {url}\n");
    for found in &found {
        let Ok(file) = disk.open(&found.path) else {
            continue;
        };
        let path = found.path.display();
        match first_time::describe(&config.descriptions, found, &file) {
            Ok(Some(time)) => report += &format!("first timestamp: {path}: {time}\n"),
            Ok(None) => {}
            Err(error) => warn(format_args!("{path}: {error}")),
        }
    }
    if !skipped.is_empty() {
        report += &format!(
            "{} more files are skipped, because they are older than `ignore-older`\n",
            skipped.len()
        );
    }
    if store.scheme == "file"
        && let Err(error) = management::ensure_writable(&Path::new(&store.place).join(store.root()))
    {
        report += &format!("not writable: {url}: {error}; nothing can be saved\n");
    }
    if let Some(file) = found
        .iter()
        .find(|file| file.stat.inode.born_at == WallNs::ZERO)
    {
        report += &format!(
            "no birth times: the file system of {} does not record when a file was created; a file that cannot be told from a copy is saved again and counted\n",
            file.path.display()
        );
    }
    for path in disk.excluded() {
        report += &format!("excluded: {}\n", path.display());
    }
    for path in disk.binary_files() {
        report += &format!("not text: {}\n", path.display());
    }
    for (path, reason) in unread {
        report += &format!("not read: {}: {reason}\n", path.display());
    }

    if let Some(mut text) = equivalent_file {
        for line in report.lines() {
            text += &format!("# {}\n", line.replace(char::is_control, " "));
        }
        report = text;
    }
    // The exit code is valid even if the reader of the output has exited.
    let _ = io::stdout().write_all(report.as_bytes());
    ExitCode::SUCCESS
}

fn warn(warning: impl std::fmt::Display) {
    print_note(&format!("{}: warning: {warning}", crate::IMAGE.name));
}

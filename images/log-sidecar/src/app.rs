//! Starts and stops the process: opens the journal and the store, starts the threads, and adds health checks.

mod recover;
mod status;
mod tailer;
mod uploads;
mod watch;
mod work;

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use management::{
    Builder, Critical, Handle, Loaded, PodReadiness, ReloadOn, Subcommand, Unhealthy, docs,
};
use serde_json::json;
use tailing::disk::Disk;
use tailing::journal::{Journal, JournalState, Medium, NullMedium};
use tailing::recovery::KnownFiles;
use tracing::{info, warn};

use crate::commands;
use crate::config::{self, Args, Config, OwnSubcommand};
use crate::disk::local::{self, Local};
use crate::journal::{NamedLock, StateDir};
use crate::stats::Snapshot;
use crate::store::remote::Remote;
use crate::{IMAGE, clock, cpu_priority, metrics};
use tailer::Tailer;
use work::Work;

/// Exit code if the process exits with unsaved lines.
const UNSAVED: u8 = 3;

/// The response to `ctl state`.
const NO_SAVED_STATE: &str = "log-sidecar needs no saved state, because its journal is written with every \
    upload and can be recovered from the store; to move it, start it with the same logs and the same store";

/// How long the process saves logs.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// Until it receives a stop request.
    Follow,
    /// Until everything is saved.
    Drain(Summary),
}

/// The format of the summary that `drain` prints to standard output.
#[derive(Clone, Copy, PartialEq)]
enum Summary {
    None,
    Json,
}

/// Runs the process and returns its exit code.
pub fn main() -> ExitCode {
    management::main(&IMAGE, config::load, dispatch)
}

fn dispatch(loaded: Loaded<Args>) -> Result<ExitCode> {
    let config = || Config::of(&loaded);
    match &loaded.subcommand {
        Subcommand::Run | Subcommand::Own(OwnSubcommand::Run) => {
            run(&loaded, config()?, Mode::Follow)
        }
        Subcommand::Check(_) => Ok(commands::check(
            &config()?,
            config::equivalent_file(&loaded.args),
        )),
        Subcommand::Own(OwnSubcommand::Drain(format)) => {
            let summary = if format.json {
                Summary::Json
            } else {
                Summary::None
            };
            run(&loaded, config()?, Mode::Drain(summary))
        }
        Subcommand::Own(OwnSubcommand::Archive(subcommand)) => {
            commands::run(subcommand, &config()?)
        }
        Subcommand::Own(OwnSubcommand::Docs(args)) => docs::run(args, reference_page),
    }
}

fn reference_page(text: &str) -> Result<String, docs::MarkerError> {
    let endpoints = [management::RELOAD];
    let metrics = metrics::declared();
    docs::reference_page(text, &IMAGE, &config::command(), &endpoints, &metrics)
}

/// Saves logs until the process receives a stop request or, for the command `drain`, until everything is saved.
fn run(loaded: &Loaded<Args>, config: Config, mode: Mode) -> Result<ExitCode> {
    let mut shared = loaded.shared.clone();
    // This process gets no requests, so no load balancer has to notice its shutdown.
    shared.pre_drain.get_or_insert(Duration::ZERO);
    shared.warnings.extend(config.warnings.iter().cloned());
    let mut builder = Builder::new(IMAGE, &shared)?.effective(loaded.effective.clone());
    if matches!(mode, Mode::Drain(_)) {
        // The configured ports may belong to the running log-sidecar, whose exit this command waits for.
        builder = builder.beside_running_process();
    }

    let handle = builder.start()?;
    handle.set_charts(&metrics::CHARTS);
    handle.set_error_charts(&metrics::ERROR_CHARTS);
    handle.without_saved_state(NO_SAVED_STATE);
    let runtime = handle.start_runtime("io", None)?;
    info!(
        result = cpu_priority::describe_cpu_weight(),
        "checked whether the application has CPU priority"
    );
    let work = Arc::new(Work::default());
    let logs = config.logs.clone();
    // Waiting for the journal's lock and querying the store can be slow, so both have their own thread. A process that
    // receives a stop request meanwhile still saves its logs first.
    let thread_work = Arc::clone(&work);
    let thread_handle = handle.clone();
    thread::Builder::new()
        .name("open".to_owned())
        .spawn(move || {
            let result = open(config, runtime.clone()).and_then(|(tailer, known)| {
                let tailer = Arc::new(tailer);
                observe(&thread_handle, &tailer, &runtime);
                tailer.start(&thread_handle)?;
                thread_work.set_tailer(Arc::clone(&tailer));
                Ok((tailer, known))
            });
            match result {
                Ok((tailer, known)) => {
                    thread_handle.set_ready(true);
                    tailer.recover(&known);
                }
                Err(error) => thread_handle.fail(format!("{error:#}")),
            }
        })?;
    if matches!(mode, Mode::Drain(_)) {
        handle.set_drain(Arc::<Work>::clone(&work));
        handle.shutdown();
    }

    let reason = handle.run(Arc::<Work>::clone(&work));
    let unsaved_bytes = if let Some(tailer) = work.tailer() {
        let unsaved_bytes = tailer.unsaved();
        handle.report_loss(tailer.describe_loss(unsaved_bytes).as_deref());
        unsaved_bytes
    } else {
        // The process was stopped before it had opened the journal, so no file is known to be saved.
        let (found, unread) = Local::new(logs).find();
        let sizes = found.iter().map(|file| file.stat.size);
        let unread_sizes = unread.iter().map(|(path, _)| tailer::unread_size(path));
        sizes.chain(unread_sizes).sum()
    };
    let code = if reason.code() == 0 && unsaved_bytes > 0 {
        UNSAVED
    } else {
        reason.code()
    };
    info!(unsaved_bytes, code, "stopped saving logs");
    if mode == Mode::Drain(Summary::Json) {
        writeln!(io::stdout(), "{}", json!({"unsaved_bytes": unsaved_bytes}))?;
    }
    Ok(code.into())
}

/// Opens the journal and the store. No request is sent, so that files are opened at once even if the store is
/// unavailable.
fn open(config: Config, runtime: tokio::runtime::Handle) -> Result<(Tailer, KnownFiles)> {
    local::ensure_descriptors()?;
    management::volumes::ensure_mounted(&config.state)?;
    let store = Remote::new(&config.store, runtime)?.with_write_only(config.is_write_only);
    let (medium, mut recorded): (Box<dyn Medium>, _) = match opened(&config) {
        Ok((dir, recorded)) => (Box::new(dir), recorded),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => return Err(error.into()),
        Err(error) => {
            let state = config.state.display();
            warn!(%state, %error, "the journal cannot be written; offsets will be recovered from the store on every start");
            (Box::new(NullMedium), JournalState::default())
        }
    };
    if recorded.damaged_lines > 0 {
        warn!(
            lines = recorded.damaged_lines,
            "ignoring damaged lines of the journal; recovering them from the store"
        );
    }

    let now = clock::wall_time();
    let known = KnownFiles::new(&recorded).ignoring_older(config.policy.ignore_older, now);
    let disk = Local::new(config.logs.clone()).with_writers();
    let url = config.store.id();
    // Objects in this store do not continue generations that are in another one.
    let has_new_store = recorded.is_of_another(&url);
    recorded.stores.retain(|known_url, _| *known_url == url);
    if let Some(fencing) = recorded.stores.get(&url) {
        store.set_fencing(*fencing);
    }

    let write_lock = Box::new(NamedLock::default());
    let journal = Arc::new(Journal::with_lock(medium, write_lock, recorded.entries()));

    let tailer = Tailer::new(config, store, journal, disk, recorded)
        .context("cannot create the eventfd of the thread that reads logs")?;
    if has_new_store {
        tailer.lock().begin_anew(tailer.now());
    }
    Ok((tailer, known))
}

/// Opens the state directory. Waits while another process has locked it, as when a sidecar is replaced.
fn opened(config: &Config) -> io::Result<(StateDir, JournalState)> {
    let mut has_warned = false;
    loop {
        if let Some(opened) = StateDir::open(&config.state)? {
            return Ok(opened);
        }
        if !has_warned {
            has_warned = true;
            warn!(state = %config.state.display(), "another log-sidecar uses this state directory; waiting for it to exit");
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "polls the lock of another process"
        )]
        thread::sleep(Duration::from_millis(200));
    }
}

fn observe(handle: &Handle, tailer: &Arc<Tailer>, runtime: &tokio::runtime::Handle) {
    let _entered = runtime.enter();
    let tailer_to_reload = Arc::clone(tailer);
    handle.on_reload(ReloadOn::default(), config::load, move |loaded, _| {
        std::future::ready(
            tailer_to_reload
                .reload(&loaded)
                .map_err(anyhow::Error::from),
        )
    });
    let metrics_tailer = Arc::clone(tailer);
    handle.set_metrics(move |families| {
        let redaction = &metrics_tailer.config.redaction;
        let snapshot = metrics_tailer.snapshot.lock();
        metrics::read(&metrics_tailer.counters, &snapshot, redaction, families);
    });
    handle.set_network(tailer.store.counters());
    let described_tailer = Arc::clone(tailer);
    handle.add_status(move |facts| status::describe(&described_tailer, facts));
    if tailer.config.store.scheme == "file" {
        handle.add_data_dir("the archive", tailer.config.store.place.as_ref());
    }
    handle.set_remedy(
        "saving",
        "check the store, and the permissions of the log files",
    );
    handle.set_remedy("store", status::REPAIR_STORE);
    handle.set_remedy(
        "journal",
        "check the free space and permissions of the directory in `state`",
    );

    let second = Duration::from_secs(1);
    let check_tailer = Arc::clone(tailer);
    handle.set_pod_readiness(|| PodReadiness::Ready);
    handle.check("saving", Critical::Yes, second, second, move || {
        std::future::ready(keeps_up(&check_tailer.snapshot.lock(), &check_tailer))
    });
    // `saving` tolerates a store that fails for `max-lag`. This check shows the failure at once.
    let store_tailer = Arc::clone(tailer);
    handle.check("store", Critical::No, second, second, move || {
        let snapshot = store_tailer.snapshot.lock();
        let error = snapshot.store_failure().map(Unhealthy::new);
        std::future::ready(error.map_or(Ok(()), Err))
    });
    let journal = Arc::clone(&tailer.journal);
    handle.check("journal", Critical::No, second, second, move || {
        std::future::ready(
            journal
                .last_error()
                .map_or(Ok(()), |error| Err(Unhealthy::new(error))),
        )
    });
}

/// The health check `saving`: fails if a file cannot be read, or if uploads are overdue by more than `max_lag`.
/// The time of pauses does not count.
fn keeps_up(snapshot: &Snapshot, tailer: &Tailer) -> Result<(), Unhealthy> {
    if let Some((path, reason)) = snapshot.unread.first_key_value() {
        let first = format!("cannot read {}: {reason}", path.display());
        return Err(match snapshot.unread.len() {
            1 => Unhealthy::new(first),
            count => Unhealthy::new(format!(
                "{first}; {count} files or directories are unreadable in total"
            )),
        });
    }

    let overdue = snapshot.overdue_without_pauses;
    if overdue <= tailer.config.spare.max_lag {
        return Ok(());
    }
    let cause = snapshot
        .store_error
        .as_deref()
        .unwrap_or("logs grow faster than they are uploaded");
    Err(Unhealthy::new(format!(
        "lines have waited {} s longer than `cut.age` allows: {cause}",
        overdue.as_secs()
    )))
}

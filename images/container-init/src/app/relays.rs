//! Starts and ends the threads that pass on what the program emits: its output, and its datagrams.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use management::{Handle, logging};

use crate::config::{Args, Logs};
use crate::forward::Forwarder;
use crate::limits::{DESCRIPTORS_OF_START, Reserve};
use crate::log_file::LogFile;
use crate::output::{Copies, Redirect, Streams, Tee, TerminalInput};
use crate::supervisor::Supervisor;
use crate::warn;

/// How long the last output of the program may take to be copied during a stop, or while another process keeps a pipe
/// open. Otherwise the output is copied completely, however slowly it is read. The log file gets this time again.
const LAST_OUTPUT_TIME: Duration = Duration::from_secs(5);
/// How long the exit waits for the first lookup of `--forward-udp`.
const LAST_DATAGRAMS_TIME: Duration = Duration::from_secs(2);

/// The relays that the settings ask for.
#[derive(Default)]
pub(super) struct Relays {
    pub(super) tee: Option<Arc<Tee>>,
    pub(super) log_file: Option<Arc<LogFile>>,
    pub(super) forwarder: Option<Forwarder>,
    redirect: Option<Redirect>,
}

impl Relays {
    /// Fails if a port of `--forward-udp` cannot be used.
    pub(super) fn start(args: &Args, supervisor: &mut Supervisor) -> Result<Self> {
        let mut relays = Self::default();
        if !args.forward_udp.is_empty() {
            let _reserved_for_program = Reserve::new(1, DESCRIPTORS_OF_START);
            relays.forwarder = Some(Forwarder::start(&args.forward_udp)?);
        }

        relays.log_file = args.logs_dir.as_deref().map(LogFile::new);
        let copies = Copies {
            keeps_lines: args.logs == Logs::Tee || args.dump_signal.is_some(),
            log_file: relays.log_file.clone(),
        };
        if !copies.keeps_lines && copies.log_file.is_none() {
            return Ok(relays);
        }
        let flag = if copies.keeps_lines {
            "--logs tee"
        } else {
            "--logs-dir"
        };
        match start_tee(supervisor, copies) {
            Ok((tee, streams, redirect)) => {
                relays.redirect = redirect;
                supervisor.set_streams(streams);
                relays.tee = Some(tee);
            }
            Err(error) => {
                warn(&format!(
                    "starting {flag} failed: {error}; the program writes directly to the output of the container"
                ));
                if let Some(log_file) = &relays.log_file {
                    log_file.note_unused(&error);
                }
            }
        }
        Ok(relays)
    }

    /// Adds the losses of all relays to the status, and the program's lines to `ctl logs`.
    pub(super) fn report_to(&self, handle: &Handle) {
        if let Some(log_file) = self.log_file.clone() {
            handle.add_status(move |facts| log_file.describe(facts));
        }
        if let Some(forwarder) = &self.forwarder {
            let counters = Arc::clone(&forwarder.counters);
            handle.add_status(move |facts| counters.describe(facts));
        }
        let Some(tee) = self.tee.clone() else { return };
        if let Err(error) = tee.publish_to(handle.clone()) {
            tracing::warn!(%error, "starting a thread failed; `ctl logs` will not show the program's output");
        }
        handle.add_status(move |facts| tee.describe(facts));
    }

    /// Waits until the last output and the last datagrams of the program are passed on.
    pub(super) fn finish(mut self, supervisor: &mut Supervisor) {
        self.redirect = None;
        if let Some(tee) = &self.tee {
            let start = Instant::now();
            let is_copying =
                || tee.has_last_output() || (tee.is_open() && start.elapsed() < LAST_OUTPUT_TIME);
            if !supervisor.wait_while(LAST_OUTPUT_TIME, is_copying) {
                warn("the end of the program's output is lost, because it was not read in time");
            }
        }
        if let Some(log_file) = &self.log_file {
            logging::flush();
            log_file.close();
            wait_at_most(LAST_OUTPUT_TIME, supervisor, || log_file.is_busy());
            if log_file.is_busy() {
                warn(
                    "the end of the program's output is not in --logs-dir, because the volume hangs",
                );
            }
            // The status ends with this process.
            let lost_lines = log_file.lost_lines();
            if lost_lines > 0 {
                warn(&format!(
                    "{lost_lines} lines were not written to --logs-dir"
                ));
            }
        }
        if let Some(forwarder) = &self.forwarder {
            forwarder.finish();
            wait_at_most(LAST_DATAGRAMS_TIME, supervisor, || forwarder.is_running());
        }
    }
}

fn start_tee(
    supervisor: &Supervisor,
    copies: Copies,
) -> io::Result<(Arc<Tee>, Streams, Option<Redirect>)> {
    let _reserved_for_program = Reserve::new(1, DESCRIPTORS_OF_START);
    let input = if supervisor.may_relay_terminal() {
        TerminalInput::Relayed
    } else {
        TerminalInput::Inherited
    };
    let log_file = copies.log_file.clone();
    let (tee, streams) = Tee::start(input, copies)?;
    let Some(log_file) = log_file else {
        return Ok((tee, streams, None));
    };
    log_file.start()?;
    let redirect = Redirect::to(&streams, log_file)?;
    Ok((tee, streams, Some(redirect)))
}

fn wait_at_most(time: Duration, supervisor: &mut Supervisor, is_busy: impl Fn() -> bool) {
    let start = Instant::now();
    supervisor.wait_while(time, || is_busy() && start.elapsed() < time);
}

//! Chooses what this process does, and connects the supervisor with the management interface.

mod dump;
mod health;
mod install;
mod interface;
mod prepare;
mod state;
mod work;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use management::{ConfigError, Loaded, Location, Subcommand, docs};
use rustix::process::{Pid, getpid};

use crate::config::replaced::{self, Message};
use crate::config::{self, Args, Config, Logs, Switch, Target};
use crate::output::Tee;
use crate::signal::Signals;
use crate::supervisor::{OWN_FAILURE, Supervisor};
use crate::{IMAGE, metrics, spawn, step, warn};
use interface::Interface;

/// How long the last output of the program may take to be copied during a stop, or while another process keeps a pipe
/// open. Otherwise the output is copied completely, however slowly it is read.
const LAST_OUTPUT_TIME: Duration = Duration::from_secs(5);

/// Runs the process and returns its exit code.
pub fn main() -> ExitCode {
    match replaced::load().or_else(|| config::without_interface().map(Ok)) {
        Some(Ok(config)) => return exit_code(run_plain(config)),
        Some(Err(message)) => return print(&message),
        None => {}
    }
    if let Some(error) = step::main() {
        warn(&error.to_string());
        return error.code.into();
    }
    management::main(&IMAGE, config::load, dispatch)
}

fn dispatch(loaded: Loaded<Args>) -> Result<ExitCode> {
    let target = match &loaded.subcommand {
        Subcommand::Run => Target::Command(loaded.args.program.clone()),
        Subcommand::Check(_) => return check(&loaded),
        Subcommand::Other(name, matches) => match name.as_str() {
            "sidecar" => foreign_target(matches.get_one("pid").copied())?,
            "install" => {
                let folder: &PathBuf = matches.get_one("folder").context("missing argument DIR")?;
                return Ok(exit_code(install::run(folder).map(|()| 0)));
            }
            _ => return docs::run(matches, tables),
        },
    };
    let config = Config::load(&loaded, target)?;
    loaded.shared.check_tokens(&loaded.effective)?;
    Ok(exit_code(run(loaded, config)))
}

fn foreign_target(pid: Option<i32>) -> Result<Target, ConfigError> {
    let pid = pid.and_then(Pid::from_raw).filter(|pid| *pid != getpid());
    pid.map(Target::Foreign).ok_or_else(|| {
        let message = "this is the id of the sidecar itself; let it share the PID namespace of the program, as with \
                       `docker run --pid container:NAME`";
        ConfigError::message(Location::Flag("pid".to_owned()), message)
    })
}

/// Runs a program with nothing but the supervisor.
fn run_plain(config: Config) -> Result<u8> {
    let mut supervisor = Supervisor::new(config, Signals::block()?)?;
    supervisor.start();
    Ok(supervisor.run())
}

fn run(loaded: Loaded<Args>, config: Config) -> Result<u8> {
    let args = loaded.args.clone();
    let grace = loaded.shared.grace;
    let mut supervisor = Supervisor::new(config, Signals::block()?)?;
    let mut tee = None;
    if args.logs == Logs::Tee || args.dump_signal.is_some() {
        let (started, pipes) = Tee::start().context("creating the pipes for --logs tee failed")?;
        supervisor.set_output(pipes);
        tee = Some(started);
    }

    // The program starts before the interface if it can, so that the interface does not delay it.
    let must_prepare = prepare::is_needed(&args, &loaded.shared);
    if !must_prepare {
        supervisor.start();
    }
    if let Some(exit_code) = supervisor.early_exit_code() {
        return Ok(exit_code);
    }
    let mut interface = None;
    if args.interface == Switch::On {
        let started = Interface::start(loaded, &mut supervisor, tee.as_ref());
        interface = Some(started.inspect_err(|_| supervisor.abandon(OWN_FAILURE))?);
    }
    if must_prepare {
        let state = interface
            .as_ref()
            .and_then(Interface::state_to_restore_first);
        let handle = interface.as_ref().map(Interface::handle).cloned();
        prepare::start(&args, &supervisor, state, handle)?;
    }

    let exit_code = supervisor.run();
    if let Some(interface) = &interface {
        interface.handle().set_exit_code(exit_code);
        // The hook --save may still be uploading, or may itself have ended the program.
        supervisor.wait_while(grace, || interface.is_saving());
    }
    supervisor.program().commands.kill_all();
    if let Some(tee) = tee {
        finish_output(&mut supervisor, &tee);
    }

    let program = supervisor.program();
    program.is_unfinished.store(false, Ordering::Relaxed);
    drop(supervisor);
    Ok(interface.map_or(exit_code, |interface| interface.finish(exit_code)))
}

/// Waits until the last output of the program is copied.
fn finish_output(supervisor: &mut Supervisor, tee: &Tee) {
    let start = Instant::now();
    let is_copying =
        || tee.has_last_output() || (tee.is_open() && start.elapsed() < LAST_OUTPUT_TIME);
    if !supervisor.wait_while(LAST_OUTPUT_TIME, is_copying) {
        warn(
            "the end of the program's output is lost, because the reader of the output did not take it in time",
        );
    }
}

/// Prints what the configuration says, and looks for the program if one is given.
fn check(loaded: &Loaded<Args>) -> Result<ExitCode> {
    let args = &loaded.args;
    let words = match &loaded.subcommand {
        Subcommand::Check(matches) => matches.get_many::<OsString>("checked-program"),
        _ => None,
    };
    Config::load(loaded, Target::Nothing)?;

    let mut found = Vec::new();
    if let Some(name) = words.and_then(|mut words| words.next()) {
        let path = spawn::find(name).and_then(spawn::ensure_runnable);
        let path =
            path.map_err(|error| ConfigError::message(Location::Start, error.to_string()))?;
        found.push(format!("program: {}", path.display()));
    }
    let probes = [
        ("startup", &args.startup),
        ("live", &args.live),
        ("ready", &args.ready),
    ];
    found.extend(
        probes
            .iter()
            .filter_map(|(name, probe)| Some(format!("{name}: {}", probe.as_ref()?))),
    );
    found.extend(
        args.wait_for
            .iter()
            .flatten()
            .map(|probe| format!("waits for: {probe}")),
    );
    found.push(format!(
        "grace: {}",
        management::duration::format(loaded.shared.grace)
    ));
    writeln!(io::stdout(), "ok, {}", found.join(", "))?;
    Ok(ExitCode::SUCCESS)
}

fn tables(text: &str) -> Result<String, docs::MarkerError> {
    let endpoints = management::calls::endpoints(dump::CALLS);
    docs::readme(
        text,
        &IMAGE,
        &config::command(),
        &endpoints,
        &metrics::declared(),
    )
}

/// A failure of this process has a code of its own, so that it is not taken for a failure of the program.
fn exit_code(result: Result<u8>) -> ExitCode {
    let exit_code = result.unwrap_or_else(|error| {
        warn(&format!("{error:#}"));
        OWN_FAILURE
    });
    exit_code.into()
}

fn print(message: &Message) -> ExitCode {
    let text = &message.text;
    // A closed stream does not change the exit code.
    let _ = if message.is_on_stderr {
        writeln!(io::stderr(), "{text}")
    } else {
        writeln!(io::stdout(), "{text}")
    };
    message.exit_code.into()
}

//! Chooses what this process does, and connects the supervisor with the management interface.

mod context;
mod dump;
mod health;
mod install;
mod interface;
mod marks;
mod panics;
mod prepare;
mod relays;
mod send_signal;
mod start;
mod state;
mod status;
mod work;

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result};
use clap::FromArgMatches;
use management::pod::memory::{self, Absence, ProgramExit};
use management::{
    Builder, ConfigError, Loaded, Location, Subcommand, docs, duration, pod_page, published,
};
use rustix::process::{Pid, getpid};

use crate::config::emulation::{self, Message};
use crate::config::{self, Args, CheckArgs, Config, OwnCommand, Switch, Target, combinations};
use crate::signal::Signals;
use crate::supervisor::{OWN_FAILURE, Supervisor};
use crate::{IMAGE, metrics, spawn, trampoline, warn};
use relays::Relays;

/// Runs the process and returns its exit code.
pub fn main() -> ExitCode {
    match emulation::load() {
        Some(Ok(config)) => return exit_code(run_plain(config)),
        Some(Err(message)) => return print(&message),
        None => {}
    }
    if let Some(config) = config::without_interface() {
        return exit_code(run_plain(config));
    }
    if let Some(exit_code) = crate::log_file::helper_main() {
        return exit_code;
    }
    if let Some(error) = trampoline::main() {
        warn(&error.to_string());
        return error.code.into();
    }
    management::main(&IMAGE, config::load, dispatch)
}

fn dispatch(mut loaded: Loaded<Args>) -> Result<ExitCode> {
    let target = match &loaded.subcommand {
        Subcommand::Run if loaded.args.idle => return idle(loaded),
        Subcommand::Run => Target::Command(loaded.args.program.clone()),
        Subcommand::Check(matches) => {
            return check(&loaded, &CheckArgs::from_arg_matches(matches)?);
        }
        Subcommand::Own(OwnCommand::Sidecar(args)) => match args.pid {
            Some(pid) => external_target(pid)?,
            None => followed_target(&loaded)?,
        },
        Subcommand::Own(OwnCommand::Install(args)) => {
            return Ok(exit_code(install::run(&args.directory).map(|()| 0)));
        }
        Subcommand::Own(OwnCommand::Docs(args)) => return docs::run(args, tables),
    };
    let config = Config::load(&loaded, target)?;
    loaded.shared.check_tokens(&loaded.effective)?;

    // The interface logs the warnings when it starts.
    let warnings = combinations::warnings(&loaded, &config.target);
    loaded.shared.warnings.extend(warnings);
    let _announcement =
        (loaded.args.interface == Switch::Off).then(|| published::without_interface(&IMAGE));
    Ok(exit_code(run(loaded, config)))
}

/// Waits for a request to stop, and reaps orphans meanwhile.
fn idle(mut loaded: Loaded<Args>) -> Result<ExitCode> {
    if !loaded.args.program.is_empty() {
        let message = "this flag runs no program; remove it, or remove the program";
        return Err(combinations::error(&loaded, "idle", message).into());
    }
    let warnings = combinations::idle_warnings(&loaded);
    loaded.shared.warnings.extend(warnings);
    Ok(exit_code(run_idle(&loaded)))
}

fn run_idle(loaded: &Loaded<Args>) -> Result<u8> {
    let mut supervisor = Supervisor::new(Config::plain(Target::Nothing), Signals::block()?)?;
    apply_shared_flags(loaded, &mut supervisor);
    if let Some(address) = loaded.args.pod_page {
        let link = pod_page::start(address)
            .with_context(|| format!("--pod-page: cannot serve the page at {address}"))?;
        let message = format!("open the pod's page at {link}");
        // The page is useless without the link, so no log level may hide it.
        if tracing::enabled!(tracing::Level::INFO) {
            tracing::info!(name: pod_page::LOGIN_LINK_EVENT, "{message}");
        } else {
            crate::print_message(&message);
        }
    }
    remember_the_pod();
    let _announcement = published::idle(&IMAGE);
    Ok(supervisor.run())
}

fn remember_the_pod() {
    if let Err(error) = memory::observe() {
        warn(&format!("`ctl pod` may miss processes that crash: {error}"));
    }
}

/// Applies the shared flags that need no port, in a process that has no management interface.
fn apply_shared_flags(loaded: &Loaded<Args>, supervisor: &mut Supervisor) {
    let shared = &loaded.shared;
    let wants_log = ["log", "log-format"]
        .iter()
        .any(|flag| combinations::is_set(loaded, flag));
    let has_log = wants_log && Builder::log_only(IMAGE, shared).is_ok();
    if !has_log {
        shared.warnings.iter().for_each(|warning| warn(warning));
    }
    if shared.exit_on_network_loss {
        supervisor.stop_on_network_loss(shared.kubernetes);
    }
}

fn followed_target(loaded: &Loaded<Args>) -> Result<Target, ConfigError> {
    if getpid().is_init() {
        let message = "the sidecar sees no process of another container; set shareProcessNamespace: true in the pod, or \
                       use `docker run --pid container:NAME`";
        return Err(ConfigError::message(Location::Start, message));
    }
    // A manifest passes an empty name if the annotation that it reads is missing.
    let name = loaded.args.process.clone().filter(|name| !name.is_empty());
    if name.as_ref().is_some_and(|name| name.contains('/')) {
        let message = "expected the name of the program without its directory, such as nginx";
        return Err(combinations::error(loaded, "process", message));
    }
    Ok(Target::Followed(name))
}

fn external_target(pid: i32) -> Result<Target, ConfigError> {
    let pid = Pid::from_raw(pid).filter(|pid| *pid != getpid());
    pid.map(Target::External).ok_or_else(|| {
        let message = "this is the sidecar's own PID; let it share the PID namespace of the program, as with \
                       `docker run --pid container:NAME`";
        ConfigError::message(Location::Flag("pid".to_owned()), message)
    })
}

/// Runs a program with nothing but the supervisor.
fn run_plain(config: Config) -> Result<u8> {
    let is_idle = config.target == Target::Nothing;
    let mut supervisor = Supervisor::new(config, Signals::block()?)?;
    supervisor.start();
    supervisor.release_inherited();

    let _announcement = if is_idle {
        remember_the_pod();
        published::idle(&IMAGE)
    } else {
        published::without_interface(&IMAGE)
    };
    Ok(supervisor.run())
}

fn run(loaded: Loaded<Args>, config: Config) -> Result<u8> {
    let mut supervisor = Supervisor::new(config, Signals::block()?)?;
    if loaded.args.interface == Switch::Off {
        apply_shared_flags(&loaded, &mut supervisor);
    }
    let relays = Relays::start(&loaded.args, &mut supervisor)?;
    let wants_interface = loaded.args.interface != Switch::Off;
    let interface = start::interface_and_program(loaded, &mut supervisor, &relays)?;

    let mut exit_code = supervisor.run();
    if wants_interface {
        report_to_pod(&supervisor, exit_code);
    }
    let interface = interface.filter(|_| supervisor.has_interface());
    if let Some(interface) = &interface {
        exit_code = interface.finish_saving(&mut supervisor, exit_code);
    }
    supervisor.program().commands.kill_all();
    relays.finish(&mut supervisor);

    let program = supervisor.program();
    program.is_unfinished.store(false, Ordering::Relaxed);
    drop(supervisor);
    Ok(interface.map_or(exit_code, |interface| interface.finish(exit_code)))
}

/// Tells the other processes of the pod how the program has exited.
fn report_to_pod(supervisor: &Supervisor, exit_code: u8) {
    let exit = if supervisor.is_stopping() {
        ProgramExit::Stopped
    } else if exit_code == 0 {
        ProgramExit::Succeeded
    } else if supervisor.was_program_killed() {
        ProgramExit::Killed
    } else {
        ProgramExit::Failed
    };
    if matches!(exit, ProgramExit::Failed | ProgramExit::Killed) {
        memory::report_failed_start(IMAGE.name, Absence::Failed);
    }
    memory::report_program_exit(exit);
}

/// Prints the configuration, and looks for the program if one is given.
fn check(loaded: &Loaded<Args>, check_args: &CheckArgs) -> Result<ExitCode> {
    let args = &loaded.args;
    Config::load(loaded, Target::Nothing)?;
    let warnings = if args.idle {
        combinations::idle_warnings(loaded)
    } else {
        combinations::warnings(loaded, &Target::Nothing)
    };
    for warning in warnings {
        warn(&format!("warning: {warning}"));
    }

    let mut found = Vec::new();
    if let Some(name) = check_args.program.first() {
        let path = spawn::find(name)
            .and_then(spawn::ensure_runnable)
            .map_err(|error| ConfigError::message(Location::Start, error.to_string()))?;
        found.push(format!("program: {}", path.display()));
    }
    let probes = [
        ("startup", &args.startup),
        ("live", &args.live),
        ("ready", &args.ready),
    ];
    for (name, probe) in probes {
        found.extend(probe.iter().map(|probe| format!("{name}: {probe}")));
    }
    for probe in args.wait_for.iter().flatten() {
        found.push(format!("waits for: {probe}"));
    }
    found.push(format!("grace: {}", duration::format(loaded.shared.grace)));
    writeln!(io::stdout(), "ok, {}", found.join(", "))?;
    Ok(ExitCode::SUCCESS)
}

fn tables(text: &str) -> Result<String, docs::MarkerError> {
    let mut endpoints = management::calls::endpoints(dump::CALLS);
    endpoints.extend(management::calls::endpoints(send_signal::CALLS));
    docs::reference_page(
        text,
        &IMAGE,
        &config::command(),
        &endpoints,
        &metrics::declared(),
    )
}

/// A failure of this process has a dedicated exit code, so that it is not mistaken for a failure of the program.
fn exit_code(result: Result<u8>) -> ExitCode {
    let exit_code = result.unwrap_or_else(|error| {
        crate::error(&format!("{error:#}"));
        OWN_FAILURE
    });
    exit_code.into()
}

fn print(message: &Message) -> ExitCode {
    // A closed stream does not change the exit code.
    let _ = match message {
        Message::Stdout(text) => writeln!(io::stdout(), "{text}"),
        Message::Stderr(text) => writeln!(io::stderr(), "{text}"),
        Message::UsageError(problem, help) => writeln!(io::stderr(), "{problem}\n\n{help}"),
    };
    // All three tools exit with 1 after a wrong command line.
    u8::from(matches!(message, Message::UsageError(..))).into()
}

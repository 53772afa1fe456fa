//! The entry point that every image's `main` calls.

use std::io::Write as _;
use std::process::ExitCode;

use lifecycle::termination::{self, Topic};
use lifecycle::{network_loss, signals};
use operator_tools::pod::memory::{self, Absence};
use operator_tools::{ctl, healthcheck, inspect};
use settings::{ConfigError, Image, LoadError};

use crate::command_line::{ImageArgs, Invocation, Loaded, Subcommand};
use crate::runtime::StartError;

/// Loads the configuration, runs the image and reports any error. `load` calls [`crate::load`] with the image's own
/// additions.
///
/// The exit code is 0 after `--help` or a requested stop, 2 for a wrong configuration (a [`ConfigError`] anywhere in
/// the chain of `run`'s error), and 1 for any other error. Otherwise it is the code that `run` returns.
///
/// The subcommands `healthcheck` and `ctl` are handled here. `check` and the image's own subcommands reach `run` in
/// [`Loaded::subcommand`].
pub fn main<A: ImageArgs>(
    image: &Image,
    load: impl FnOnce() -> Result<Invocation<A>, LoadError>,
    run: impl FnOnce(Loaded<A>) -> anyhow::Result<ExitCode>,
) -> ExitCode {
    if let Some(code) = inspect::run_helper(image) {
        return code;
    }
    resolver::use_built_in_sources();
    if std::process::id() == 1 {
        // The kernel discards signals for PID 1 while it has no handler, so keep them pending until then.
        signals::hold();
    }
    match load() {
        Err(error) => {
            termination::set(image.name, Topic::Error, error.failure().as_deref());
            // `load` has marked the known one-off commands. Any other first word may be a mistyped one.
            let is_service = std::env::args_os()
                .nth(1)
                .is_none_or(|first| first.as_encoded_bytes().starts_with(b"-"));
            if error.failure().is_some() && (is_service || std::process::id() == 1) {
                memory::report_failed_start(image.name, Absence::Misconfigured);
            }
            error.report(image.name)
        }
        Ok(Invocation::Healthcheck(Ok(request))) => healthcheck::main(image, &request),
        Ok(Invocation::Healthcheck(Err(error))) => {
            // Docker reserves the exit code 2 of a health check.
            let _ = error.report(image.name);
            ExitCode::FAILURE
        }
        Ok(Invocation::Ctl(request)) => {
            signals::release();
            ctl::main(image, *request)
        }
        Ok(Invocation::Program(loaded)) => {
            if !matches!(loaded.subcommand, Subcommand::Run) {
                // A subcommand may never install signal handlers, so its signals must not stay blocked.
                signals::release();
            }
            let is_service = matches!(loaded.subcommand, Subcommand::Run);
            let code = run_checked(image, *loaded, run).unwrap_or_else(|error| {
                if is_service {
                    let absence = if misconfigured(&error) {
                        Absence::Misconfigured
                    } else {
                        Absence::Failed
                    };
                    memory::report_failed_start(image.name, absence);
                }
                telemetry::logging::log_fatal_error(image.name, &error);
                termination::set(image.name, Topic::Error, Some(&format!("{error:#}")));
                ExitCode::from(if misconfigured(&error) { 2 } else { 1 })
            });
            if code == ExitCode::SUCCESS {
                memory::exit_gracefully();
            }
            telemetry::logging::flush();
            for warning in settings::take_path_warnings() {
                print_warning(image, &warning);
            }
            if code == ExitCode::SUCCESS && network_loss::has_ended_process() {
                // The restart policy `on-failure` needs a code other than 0.
                return ExitCode::FAILURE;
            }
            code
        }
    }
}

/// Calls `run`. For `check`, first prints the warnings and opens the admin token files, which otherwise happens only
/// when management starts.
fn run_checked<A: ImageArgs>(
    image: &Image,
    loaded: Loaded<A>,
    run: impl FnOnce(Loaded<A>) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    if matches!(loaded.subcommand, Subcommand::Check(_)) {
        for warning in &loaded.shared.warnings {
            print_warning(image, warning);
        }
        loaded.shared.check_tokens(&loaded.effective)?;
    }
    run(loaded)
}

fn print_warning(image: &Image, warning: &str) {
    // A closed stream does not change the result of the command.
    let _ = writeln!(std::io::stderr(), "{}: warning: {warning}", image.name);
}

/// Whether the error comes from a wrong configuration. [`StartError::Config`] is matched separately, because it is
/// transparent and so hides its [`ConfigError`] from the error chain.
fn misconfigured(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        let start = cause.downcast_ref::<StartError>();
        cause.is::<ConfigError>() || matches!(start, Some(StartError::Config(_)))
    })
}

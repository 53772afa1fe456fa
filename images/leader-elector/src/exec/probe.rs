//! `leader-elector probe`: passes on a follower, and runs the program's own check on the leader.

mod http;

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use management::secret::redact_text;
use management::settings::ProcessEnvironment;
use management::{blocking, duration, huge_pages};

use super::state_file::{self, DEFAULT_PATH, Role};
use crate::config::ProbeArgs;

/// A new instance gets a free lease within this time. Readiness before that would end a rollout too early.
const FIRST_ATTEMPT: Duration = Duration::from_secs(3);
/// If the next leader fails too, its readiness probe notices that within this time.
const UNREADY_AFTER_FAILURE: Duration = Duration::from_mins(2);

pub(crate) fn main(args: &ProbeArgs) -> ExitCode {
    match probe(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // A fatal error would also become the termination message of the program's container.
            let _ = writeln!(std::io::stderr(), "{}", redact_text(&format!("{error:#}")));
            ExitCode::FAILURE
        }
    }
}

fn probe(args: &ProbeArgs) -> Result<()> {
    let path = args.state_file.as_deref().unwrap_or(DEFAULT_PATH.as_ref());
    ensure!(
        args.state_file.is_some() || !state_file::is_default_file_contested(),
        "an `exec` could not use {DEFAULT_PATH}, as when several run here; give each `exec` and its `probe` their own --state-file"
    );
    let state = state_file::read(path).with_context(|| {
        format!(
            "`leader-elector exec` is not running, or its --state-file is not {}",
            path.display()
        )
    })?;

    ensure!(
        !(args.last_run && state.blocked),
        "the job has missed a due time, because another job leads; give each job its own --lock directory or --election"
    );
    if args.last_run && state.role == Role::Leading {
        ensure!(
            !state.run_failed,
            "the last run of the job has failed; read the log of this container"
        );
        ensure!(
            !state.overdue,
            "the job is still running after its next due time, which was skipped; if it hangs, restart this container"
        );
    }
    match state.role {
        Role::Leading if state.age() >= args.startup => return check(args),
        Role::Waiting if args.ready => ensure!(
            state.age() >= FIRST_ATTEMPT,
            "exec has only just requested the lease"
        ),
        Role::WaitingAfterFailure if args.ready => ensure!(
            state.age() >= UNREADY_AFTER_FAILURE,
            "unready for 2 minutes, because the program has failed or was killed here; read the log of the previous container"
        ),
        Role::Leading | Role::Waiting | Role::WaitingAfterFailure => {}
    }
    ensure!(
        !(args.ready && state.awaits_leader),
        "exec has not seen a living leader yet; if this lasts, run `ctl status` in the leader-elector container"
    );
    Ok(())
}

fn check(args: &ProbeArgs) -> Result<()> {
    if let [program, arguments @ ..] = &args.command[..] {
        let error = huge_pages::with_host_setting(|| Command::new(program).args(arguments).exec());
        return Err(error)
            .with_context(|| format!("the check {} cannot be started", program.display()));
    }

    let checking = async {
        if let Some(address) = &args.tcp {
            tokio::net::TcpStream::connect(address)
                .await
                .with_context(|| format!("connecting to {address} failed"))?;
        }
        match &args.url {
            Some(url) => {
                let headers = args.headers.iter().cloned().collect();
                http::check(url, headers, args.pod_ip(&ProcessEnvironment)?).await
            }
            None => Ok(()),
        }
    };
    let runtime = blocking::runtime(1)?;
    let result = runtime.block_on(async { tokio::time::timeout(args.timeout, checking).await });
    runtime.shutdown_background();
    result.ok().with_context(|| {
        format!(
            "the program did not respond within {}",
            duration::format(args.timeout)
        )
    })?
}

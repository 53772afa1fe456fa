//! Does what must happen before the program starts: waits for other services, and restores the state.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use management::{Handle, Loaded, LoggedReasons, blocking, duration};

use super::state::State;
use crate::config::{Args, combinations};
use crate::program::Program;
use crate::supervisor::{Event, Supervisor};

/// The name of the thread that prepares the start.
pub(super) const THREAD: &str = "prepare";
/// Time between two tries of `--wait-for`, unless `--check-every` can only be meant for it.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Whether the program must wait.
pub(super) fn is_needed(loaded: &Loaded<Args>) -> bool {
    let Loaded { args, shared, .. } = loaded;
    let locks_save_dir = shared.save_dir.is_some() && args.saves();
    !args.wait_for.is_empty() || args.restores_first() || locks_save_dir
}

/// The time between two tries of `--wait-for`. A long time that is meant for the health checks must not delay the
/// start.
fn retry_pause(loaded: &Loaded<Args>) -> Duration {
    let args = &loaded.args;
    let has_other_checks = args.startup.is_some() || args.live.is_some() || args.ready.is_some();
    if combinations::is_set(loaded, "check-every") && !has_other_checks {
        return args.check_every;
    }
    args.check_every.min(RETRY_PAUSE)
}

/// Starts the program. If it must wait, another thread does that, so that the supervisor can act on signals meanwhile.
pub(super) fn start(
    loaded: &Loaded<Args>,
    supervisor: &mut Supervisor,
    state: Option<Arc<State>>,
    handle: Option<Handle>,
) -> io::Result<()> {
    if !is_needed(loaded) {
        supervisor.start();
        return Ok(());
    }

    let args = loaded.args.clone();
    let retry_pause = retry_pause(loaded);
    let events = supervisor.sender();
    let program = Arc::clone(supervisor.program());
    let runtime = if args.wait_for.is_empty() {
        None
    } else {
        Some(blocking::runtime(blocking::THREADS_MAX)?)
    };
    blocking::spawn_thread(THREAD, move || {
        let mut result = Ok(());
        if let Some(runtime) = runtime {
            result = runtime.block_on(wait_for_all(&program, &args, retry_pause, handle.as_ref()));
            // A name server that does not respond must not hold up the start.
            runtime.shutdown_background();
        }
        match result {
            Ok(()) if state.is_none_or(|state| state.prepare_start()) => events.send(Event::Start),
            // The restore has reported its failure, or a shutdown has begun.
            Ok(()) => {}
            Err(error) => events.send(Event::Fail(error.to_string())),
        }
    })?;
    Ok(())
}

/// Waits until each check of `--wait-for` has passed, one after the other.
async fn wait_for_all(
    program: &Program,
    args: &Args,
    retry_pause: Duration,
    handle: Option<&Handle>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + args.wait_timeout;
    for probe in args.wait_for.iter().flatten() {
        let mut logged = LoggedReasons::default();
        while let Err(reason) = program.check(probe, args.check_timeout).await {
            if Instant::now() >= deadline {
                let waited = duration::format(args.wait_timeout);
                bail!(
                    "not starting the program: --wait-for did not pass within {waited}: {reason}"
                );
            }
            if logged.is_new(&reason.to_string()) {
                crate::warn(&format!("waiting before the program is started: {reason}"));
                if let Some(handle) = handle {
                    handle.explain_not_ready(format!("--wait-for has not passed yet: {reason}"));
                }
            }
            let time_left = deadline.saturating_duration_since(Instant::now());
            tokio::time::sleep(retry_pause.min(time_left)).await;
        }
    }
    Ok(())
}

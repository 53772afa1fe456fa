//! Does what must happen before the program starts: waits for other services, and restores the state.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use management::{Handle, LoggedReasons, SharedArgs, duration};

use super::state::State;
use crate::config::Args;
use crate::hook::Hook;
use crate::probe::{Caller, Probe};
use crate::supervisor::{Event, Supervisor};

/// Time between two tries of `--wait-for`.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Whether the program must wait. A socket that cannot be created must be noticed before the program runs.
pub(super) fn is_needed(args: &Args, shared: &SharedArgs) -> bool {
    shared.admin_socket.is_some()
        || !args.wait_for.is_empty()
        || matches!(args.restore, Some(Hook::Command(_)))
}

/// Prepares on a thread of its own, so that the supervisor can act on signals meanwhile.
pub(super) fn start(
    args: &Args,
    supervisor: &Supervisor,
    state: Option<Arc<State>>,
    handle: Option<Handle>,
) -> io::Result<()> {
    let args = args.clone();
    let events = supervisor.sender();
    let caller = Caller {
        program: Arc::clone(supervisor.program()),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let thread = std::thread::Builder::new().name("prepare".to_owned());
    thread.spawn(move || {
        let deadline = Instant::now() + args.wait_timeout;
        let mut waits = args.wait_for.iter().flatten();
        let result = waits.try_for_each(|probe| {
            runtime.block_on(wait_for(&caller, probe, &args, deadline, handle.as_ref()))
        });
        // A name server that does not answer must not hold up the start.
        runtime.shutdown_background();
        match result {
            Ok(()) => {
                state.iter().for_each(State::restore_at_start);
                events.send(Event::Start);
            }
            Err(reason) => events.send(Event::Fail(reason)),
        }
    })?;
    Ok(())
}

async fn wait_for(
    caller: &Caller,
    probe: &Probe,
    args: &Args,
    deadline: Instant,
    handle: Option<&Handle>,
) -> Result<(), String> {
    let mut logged = LoggedReasons::default();
    loop {
        let Err(reason) = caller.check(probe, args.check_timeout).await else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            let waited = duration::format(args.wait_timeout);
            return Err(format!(
                "the program is not started, because --wait-for has not passed within {waited}: {reason}"
            ));
        }
        if logged.is_new(&reason) {
            crate::warn(&format!("waiting before the program is started: {reason}"));
            if let Some(handle) = handle {
                handle.explain_not_ready(format!("--wait-for has not passed yet: {reason}"));
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

//! The thread that delivers notifications. It never delays the queue: failed deliveries are repeated later.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use queue::ask::Ask;
use queue::notify::{Event, EventKind, Notify, Target};
use queue::{Events, Request, ask};
use retry_policy::RetryPolicy;
use tracing::{info, warn};

use super::webhook::{NotifyProxy, post};
use crate::exec::{Ended, ExecTarget, Record, Spawn, Stop, Task};
use crate::protocol::reply::{Pending, ReplyReceiver, ReplyTo};

const LOG_TARGET: &str = "workqueue_worker::notify::deliver";
/// Longest time for a command or a webhook.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Time from `SIGTERM` to `SIGKILL` for a command.
const GRACE: Duration = Duration::from_secs(2);
/// Pauses after failed deliveries.
const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_secs(1),
    pause_max: Duration::from_mins(5),
};
/// How often a command that waits for the end of its items tries to send the notification.
const TRIES: u32 = 3;
/// How many bytes of a command's output are logged if it fails.
const LOG_BYTES: usize = 1024;

/// Sends a request to the queue.
type SendRequest = Box<dyn Fn(Request) -> ReplyReceiver + Send>;

/// Delivers the events of a queue.
pub(crate) struct Notifier {
    send: SendRequest,
    proxy: Option<NotifyProxy>,
    runtime: tokio::runtime::Handle,
    /// Receivers that have failed, by the kind of their events.
    failing: BTreeMap<EventKind, Failing>,
}

struct Failing {
    failures: u32,
    retry_at: Instant,
}

// === impl Notifier ===

impl Notifier {
    pub(crate) fn new(
        send: SendRequest,
        proxy: Option<NotifyProxy>,
        runtime: tokio::runtime::Handle,
    ) -> Self {
        Self {
            send,
            proxy,
            runtime,
            failing: BTreeMap::new(),
        }
    }

    /// Delivers events until the queue ends. A message on `wakeups` signals new events.
    pub(crate) fn run(mut self, wakeups: &Receiver<()>) {
        loop {
            let retries = self.failing.values().map(|failing| failing.retry_at);
            let received = match retries.min() {
                Some(at) => wakeups.recv_timeout(at.saturating_duration_since(Instant::now())),
                None => wakeups.recv().map_err(|_| RecvTimeoutError::Disconnected),
            };
            if received == Err(RecvTimeoutError::Disconnected) {
                return;
            }
            // One read of the events covers all pending wake-ups.
            while wakeups.try_recv().is_ok() {}
            while self.deliver_some() {}
        }
    }

    /// Delivers the next events. Returns whether there may be more to deliver now.
    fn deliver_some(&mut self) -> bool {
        let Ok(Events { notify, events }) = self.ask(ask::Events) else {
            return false;
        };
        let mut delivered = Vec::new();
        for (number, event) in events {
            let kind = event.event;
            let failing = self.failing.get(&kind);
            if failing.is_some_and(|failing| failing.retry_at > Instant::now()) {
                continue;
            }
            match self.deliver(&notify, &event) {
                Ok(()) => {
                    if self.failing.remove(&kind).is_some() {
                        info!(target: LOG_TARGET, event = name(kind), "notifications are delivered again");
                    }
                    delivered.push(number);
                }
                Err(error) => self.postpone(kind, &error),
            }
        }
        let has_delivered = !delivered.is_empty();
        if has_delivered {
            // If the queue does not get this request, the events are delivered again.
            let _ = self.ask(ask::Delivered(delivered));
        }
        has_delivered
    }

    fn ask<A: Ask>(&self, request: A) -> ReplyTo<A> {
        Pending::send(request, &self.send).blocking_reply()
    }

    fn postpone(&mut self, kind: EventKind, error: &anyhow::Error) {
        let failures = self.failing.get(&kind).map_or(0, |it| it.failures);
        if failures == 0 {
            warn!(
                target: LOG_TARGET,
                event = name(kind),
                error = format!("{error:#}"),
                "sending a notification failed; trying again until it succeeds"
            );
        }
        let failing = Failing {
            failures: failures + 1,
            retry_at: Instant::now() + RETRY.pause(failures),
        };
        self.failing.insert(kind, failing);
    }

    fn deliver(&self, notify: &Notify, event: &Event) -> Result<()> {
        match notify.target(event.event) {
            // The receiver was removed from the configuration.
            None => Ok(()),
            Some(target) => self
                .runtime
                .block_on(send(target, event, self.proxy.as_ref())),
        }
    }
}

/// Sends a notification for a process that is about to exit. After a failure, there are two more attempts.
///
/// # Errors
/// All attempts have failed. This is the error of the last one.
pub(crate) async fn send_with_retries(
    target: &Target,
    event: &Event,
    proxy: Option<&NotifyProxy>,
) -> Result<()> {
    let mut backoff = RETRY.backoff();
    for _ in 1..TRIES {
        if send(target, event, proxy).await.is_ok() {
            return Ok(());
        }
        tokio::time::sleep(backoff.next_pause()).await;
    }
    send(target, event, proxy).await
}

async fn send(target: &Target, event: &Event, proxy: Option<&NotifyProxy>) -> Result<()> {
    match target {
        Target::Webhook(url) => post(url, event, proxy, TIMEOUT).await,
        Target::Command(command) => {
            let command = command.clone();
            let event = event.clone();
            let running = tokio::task::spawn_blocking(move || run_command(&command, &event));
            running.await?
        }
    }
}

/// Runs a command that gets the event in environment variables, where no text can become a command.
fn run_command(command: &[String], event: &Event) -> Result<()> {
    let program = command.first().cloned().unwrap_or_default();
    let task = Task {
        spawn: Spawn {
            words: command.iter().map(OsString::from).collect(),
            env: variables(event),
            ..Spawn::default()
        },
        timeout: Some(TIMEOUT),
        grace: GRACE,
    };
    let mut record = Record::default();
    let ended = task
        .run_and_record(&ExecTarget::Here, None, &*Stop::new()?, &mut record)
        .with_context(|| format!("the worker could not run the notification command {program}; check its limits of processes and open files"))?;
    match ended {
        Ended::Exit(0) => Ok(()),
        Ended::Exit(code) => {
            let output = record.log.end(LOG_BYTES);
            bail!(
                "the notification command {program} exited with code {code}: {}",
                output.trim()
            )
        }
        Ended::TimedOut => bail!(
            "the notification command {program} was stopped at its time limit of {} s",
            TIMEOUT.as_secs()
        ),
        Ended::OutOfMemory => {
            bail!("the notification command {program} was killed because it ran out of memory")
        }
        Ended::Away(reason) | Ended::Refused(reason, _) => {
            bail!("the notification command {program} failed: {reason}")
        }
        Ended::Lost | Ended::Stopped => {
            bail!("internal error: the notification command {program} ended without an exit code")
        }
    }
}

/// The name of a kind of event, as the configuration has it.
fn name(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Submission => "submission",
        EventKind::Dead => "dead",
    }
}

fn variables(event: &Event) -> Vec<(String, OsString)> {
    let kind = name(event.event);
    let variables = [
        ("WQ_EVENT", kind.to_owned()),
        ("WQ_TEXT", event.text.clone()),
        ("WQ_RUN", event.run.clone()),
        ("WQ_DONE", event.done.to_string()),
        ("WQ_DEAD", event.dead.to_string()),
        ("WQ_CANCELLED", event.cancelled.to_string()),
        ("WQ_ITEM_ID", event.item.clone()),
        ("WQ_STAGE", event.stage.clone()),
        ("WQ_NAME", event.name.clone()),
        ("WQ_CAUSE", event.cause.clone()),
    ];
    let variables = variables.into_iter().map(|(name, value)| {
        // A variable cannot have a zero byte.
        (name.to_owned(), value.replace('\0', "\u{fffd}").into())
    });
    variables.collect()
}

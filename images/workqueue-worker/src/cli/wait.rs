//! `wait` and `submit --wait`: wait until items have ended, and print what they are waiting for.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use queue::ask::Ask;
use queue::call::Awaited;
use queue::notify::{Event, Target};
use queue::{
    Choice, IDS_MAX, Item, ItemId, KnownItem, State, Status, SubmissionName, UNBLOCK, ask,
};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::inputs::Input;
use super::{FINDING, POLL_INTERVAL, QueueCommand, TIMED_OUT};
use crate::config::WaitArgs;
use crate::failure::{name_of, with_last_line};
use crate::print::explain;
use crate::protocol::outcome::CallOutcome;
use crate::protocol::reply::{AskError, ReplyTo};
use crate::protocol::source::RETRY;
use crate::rerun::requests::{Queue, for_each};
use crate::server::notify::send_with_retries;

/// Time without progress after which the reason for waiting is printed.
const UNEXPLAINED_MAX: Duration = Duration::from_secs(5);
/// How long commands that do not wait for items go on when the queue does not respond any more.
const OUTAGE_MAX: Duration = Duration::from_mins(1);
/// How often the status of the whole queue is read while items are awaited.
const EXPLAIN_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of failed items that are named. `logs` shows all of them.
const NAMED_FAILURES_MAX: usize = 5;

/// Items that a command waits for.
#[derive(Default)]
pub(super) struct AwaitedItems {
    /// All items of these submissions are awaited.
    pub(super) submissions: Vec<SubmissionName>,
    /// Ids of files that were submitted among many others.
    files: Vec<ItemId>,
    /// Some files of this call are missing in the submission, so it stays open. Only the others are
    /// awaited.
    is_incomplete: bool,
    /// The number of finished items of inputs that the call has left out.
    pub(super) done_before: u64,
}

/// Number of awaited items in each state.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) items: CallOutcome,
    pub(super) unrouted: u64,
    /// Name of a submission to which more items may be added.
    open: Option<SubmissionName>,
    /// Whether an edit of the pipeline has cancelled a `reduce` of the first awaited submission.
    lacks_reduce: bool,
    /// Whether unfinished items of the first awaited submission were cancelled.
    is_aborted: bool,
}

// === impl Tally ===

impl Tally {
    /// Whether results are missing although no command has failed.
    pub(super) fn lacks_results(&self) -> bool {
        self.lacks_reduce || self.is_aborted
    }
}

// === impl AwaitedItems ===

impl AwaitedItems {
    pub(super) fn new(awaited: &Awaited, inputs: &[Input]) -> Self {
        Self {
            submissions: awaited.submissions.clone(),
            files: awaited
                .inputs
                .iter()
                .map(|at| inputs[*at].id.clone())
                .collect(),
            is_incomplete: awaited.is_incomplete,
            done_before: 0,
        }
    }
}

// === impl QueueCommand ===

impl QueueCommand {
    pub(super) async fn wait(&self, args: &WaitArgs) -> Result<u8> {
        let run = args.run.clone();
        // A queue that cannot be reached at first is an error. Later the command waits for its return.
        self.client.ask(ask::SubmissionStatus(run.clone())).await?;
        let awaited = AwaitedItems {
            submissions: vec![run],
            ..AwaitedItems::default()
        };
        Ok(match self.wait_for(&awaited, args.timeout, None).await? {
            None => TIMED_OUT,
            Some(tally) if tally.items.dead > 0 || tally.lacks_results() => FINDING,
            Some(_) => 0,
        })
    }

    /// Waits until all awaited items have ended, and prints how many have succeeded. Returns `None` after `limit`.
    pub(super) async fn wait_for(
        &self,
        awaited: &AwaitedItems,
        limit: Option<Duration>,
        target: Option<&Target>,
    ) -> Result<Option<Tally>> {
        let started = Instant::now();
        let mut last_change = Instant::now();
        let mut last_explained = Instant::now();
        let mut progress = management::progress::Progress::new("items ended", 0);
        // Each reason for waiting is printed once, and again if it comes back.
        let mut printed_reasons = Vec::new();
        let mut tally = Tally::default();
        loop {
            let left = limit.map_or(Duration::MAX, |limit| {
                limit.saturating_sub(started.elapsed())
            });
            let Ok(counted) = timeout(left, self.tally(awaited)).await else {
                self.print_tally(&tally)?;
                return Ok(None);
            };
            let previous_left = tally.items.left;
            tally = counted?;
            let ended = tally.items.done + tally.items.dead + tally.items.cancelled;
            if self.policy.shows_submissions() {
                progress.reach(ended as usize, (ended + tally.items.left) as usize);
            }

            let is_complete = tally.open.is_none() || awaited.is_incomplete;
            if tally.items.left == 0 && is_complete {
                if tally.items.dead > 0 {
                    // The exit code reports the failure in any case.
                    let _ = self.name_failed_items(awaited).await;
                }
                if tally.lacks_reduce {
                    explain(
                        "a `reduce` was cancelled, because the pipeline was changed and it would have lacked inputs; \
                         submit the files again, as a new submission",
                    );
                }
                if tally.is_aborted {
                    explain(
                        "unfinished work was cancelled, and so was each `join` or `reduce` that needs it; to get the \
                         results, submit the files again with --wait",
                    );
                }
                self.print_tally(&tally)?;
                if let Some(target) = target {
                    self.notify(target, awaited, &tally).await;
                }
                return Ok(Some(tally));
            }
            if limit.is_some_and(|limit| started.elapsed() > limit) {
                self.print_tally(&tally)?;
                return Ok(None);
            }

            if tally.items.left != previous_left {
                last_change = Instant::now();
            }
            if last_explained.elapsed() > EXPLAIN_EVERY {
                last_explained = Instant::now();
                let is_slow = last_change.elapsed() > UNEXPLAINED_MAX;
                if let Ok(status) = self.client.ask(ask::Status).await {
                    let reasons = reasons(&status, &tally, is_slow);
                    for reason in reasons.iter().filter(|it| !printed_reasons.contains(*it)) {
                        explain(reason);
                    }
                    printed_reasons = reasons;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Prints the first dead-lettered items with the cause of each, and the stages that wait for them.
    async fn name_failed_items(&self, awaited: &AwaitedItems) -> Result<()> {
        let files: BTreeSet<&ItemId> = awaited.files.iter().collect();
        let mut runs: Vec<Option<SubmissionName>> =
            awaited.submissions.iter().cloned().map(Some).collect();
        if !files.is_empty() {
            // These files can belong to any submission.
            runs = vec![None];
        }

        let mut failed = 0;
        let mut stages = BTreeSet::new();
        for run in runs {
            let is_awaited = run.is_some();
            let name = |item: Item| {
                if is_awaited
                    || files.contains(&item.root)
                    || awaited.submissions.contains(&item.run)
                {
                    failed += 1;
                    if failed <= NAMED_FAILURES_MAX {
                        let cause = item.attempts.last().map_or_default(with_last_line);
                        explain(&format!(
                            "{} failed in stage {}: {cause}",
                            name_of(&item),
                            item.stage
                        ));
                    }
                    stages.insert(item.stage);
                }
                Ok(())
            };
            let choice = Choice {
                run,
                state: Some(State::Dead),
                ..Choice::default()
            };
            for_each(self, choice, name).await?;
        }

        let mut remedy = "fix the failed inputs or leave them out, and repeat the command, or set `on_dead: skip`";
        if self.policy.shows_submissions() {
            remedy = UNBLOCK;
            explain("`workqueue-worker logs` shows the output of all failed commands");
        }
        let pipeline = self.client.ask(ask::Pipeline).await?;
        let waiting = stages
            .iter()
            .flat_map(|stage| pipeline.stages_waiting_for(stage));
        for stage in waiting.collect::<BTreeSet<_>>() {
            explain(&format!(
                "stage {stage} waits for dead-lettered items; {remedy}"
            ));
        }
        Ok(())
    }

    /// Sends the notification that `submit --notify` requests.
    async fn notify(&self, target: &Target, awaited: &AwaitedItems, tally: &Tally) {
        let run = awaited
            .submissions
            .first()
            .map_or("", SubmissionName::as_str);
        let items = &tally.items;
        let event = Event::of_submission(run, items.done, items.dead, items.cancelled);
        if let Err(error) = send_with_retries(target, &event, self.notify_proxy.as_ref()).await {
            explain(&format!("sending the notification failed: {error:#}"));
        }
    }

    pub(super) fn print_tally(&self, tally: &Tally) -> Result<()> {
        let mut text = tally.items.to_string();
        let mut value = json!(tally.items);
        let unrouted = tally.unrouted;
        if unrouted > 0 {
            text.push_str(&format!(" unrouted={unrouted}"));
            value["unrouted"] = json!(unrouted);
            explain(&format!(
                "{unrouted} files matched no route of a `split` stage, and were not processed \
                 there; correct them, or add a route such as `rest: \"name=*\"`"
            ));
        }
        self.print_result(&text, &value)
    }

    pub(super) async fn tally(&self, awaited: &AwaitedItems) -> Result<Tally> {
        let mut tally = Tally::default();
        tally.items.done = awaited.done_before;
        for name in &awaited.submissions {
            let request = ask::SubmissionStatus(name.clone());
            let run = self.ask_with_retries(&request).await?;
            tally.items.done += run.done;
            tally.items.dead += run.dead;
            tally.items.cancelled += run.cancelled;
            tally.items.left += run.left;
            tally.unrouted += run.unrouted;
            if awaited.submissions.first() == Some(name) {
                tally.lacks_reduce = run.reduce_cancelled;
                tally.is_aborted = run.aborted > 0;
            }
            if run.open {
                tally.open = Some(name.clone());
            }
        }
        for ids in awaited.files.chunks(IDS_MAX) {
            for item in self.known(ids.to_vec()).await? {
                tally.items.done += item.done;
                tally.items.dead += item.dead;
                tally.items.cancelled += item.cancelled;
                tally.items.left += item.left;
            }
        }
        Ok(tally)
    }

    /// Queries the progress of submitted files.
    pub(super) async fn known(&self, ids: Vec<ItemId>) -> Result<Vec<KnownItem>> {
        Ok(self.ask_with_retries(&ask::Known(ids)).await?.submitted)
    }

    /// Sends a request to a queue that has responded before. If it cannot be reached now, because it is being
    /// restarted, the request is repeated.
    pub(super) async fn ask_with_retries<A: Ask + Clone>(&self, request: &A) -> ReplyTo<A> {
        let limit = (!self.waits).then_some(OUTAGE_MAX);
        let started = Instant::now();
        let mut is_announced = false;
        loop {
            let error = match self.client.ask(request.clone()).await {
                Err(AskError::Unavailable(error)) => error,
                reply => {
                    if is_announced {
                        explain("the queue is reachable again");
                    }
                    return reply;
                }
            };
            if limit.is_some_and(|limit| started.elapsed() > limit) {
                return Err(error.into());
            }
            if !is_announced {
                let since = time_of_day(SystemTime::now());
                explain(&format!(
                    "{error}; not reachable since {since} UTC, waiting for it"
                ));
                is_announced = true;
            }
            sleep(RETRY).await;
        }
    }
}

impl Queue for QueueCommand {
    async fn request<A: Ask + Clone>(&self, request: A) -> ReplyTo<A> {
        self.ask_with_retries(&request).await
    }
}

/// Explains why items do not finish, as far as the queue knows it.
fn reasons(status: &Status, tally: &Tally, is_slow: bool) -> Vec<String> {
    let mut reasons = Vec::new();
    if tally.items.left > 0 {
        for stage in &status.stages {
            reasons.extend(stage.postponements().take(1));
            let waiting = [State::Held, State::Delayed, State::Ready];
            let waiting: u64 = waiting.iter().map(|state| stage.count(*state)).sum();
            if let (Some(reason), true) = (&stage.paused, waiting > 0) {
                let name = &stage.name;
                reasons.push(format!(
                    "stage {name} is paused, and {waiting} of its items wait: {}; when the cause is \
                     corrected, continue with `workqueue-worker resume {name}`",
                    reason.trim()
                ));
            }
        }
    }
    if !is_slow || !reasons.is_empty() {
        return reasons;
    }

    let ready: u64 = status.stages.iter().map(|it| it.count(State::Ready)).sum();
    let leased: u64 = status.stages.iter().map(|it| it.count(State::Leased)).sum();
    if tally.items.left > 0 && ready > 0 && leased == 0 {
        reasons.push(
            "items are ready, but no worker takes them; start one with `workqueue-worker work`"
                .to_owned(),
        );
    }
    if let (Some(name), 0) = (&tally.open, tally.items.left) {
        reasons.push(format!(
            "submission {name} is not complete, because `submit` is still sending files or was \
             interrupted; repeat that command to complete it"
        ));
    }
    reasons
}

/// The time in UTC, as in `17:04:59`.
fn time_of_day(time: SystemTime) -> String {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = since_epoch.as_secs();
    let minutes = seconds / 60;
    let hours = minutes / 60;
    format!("{:02}:{:02}:{:02}", hours % 24, minutes % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::time_of_day;

    #[test]
    fn times_are_in_utc() {
        let time = UNIX_EPOCH + Duration::from_secs(86_400 * 3 + 3600 * 17 + 60 * 4 + 59);
        assert_eq!(time_of_day(time), "17:04:59");
    }
}

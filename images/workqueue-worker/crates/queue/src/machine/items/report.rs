//! Handles the reports of workers: an item is done, has failed, or is handed back.

use std::time::Duration;

use anyhow::Result;
use retry_policy::RetryPolicy;
use timestamps::WallMs;

use super::followers::followers;
use crate::item::{Content, Failure, File, Item, ShapeId, State, Verdict};
use crate::machine::message::{Outcome, Report};
use crate::machine::{Timing, Transaction};
use crate::name::hash;
use crate::pipeline::StagePosition;

/// Pause before an attempt that could not begin is repeated.
const POSTPONED: Duration = Duration::from_secs(5);
/// Number of failed attempts that are stored with an item. The number is small in tests, so that they
/// reach the limit.
const ATTEMPTS_MAX: usize = if cfg!(test) { 1 } else { 5 };

impl Transaction<'_> {
    /// Handles the report of a worker. Returns false if the worker's lease had expired.
    pub(crate) fn report(&mut self, report: Report) -> Result<bool> {
        let Some(lease) = self.leases.take(&report.id, report.epoch) else {
            // The worker repeats its report if the response was lost.
            let done = |item: Item| item.epoch == report.epoch && item.state == State::Done;
            let again = matches!(report.outcome, Outcome::Done(_))
                && self.view().item(&report.id)?.is_some_and(done);
            self.counters.fenced += u64::from(!again);
            return Ok(again);
        };
        let stage = lease.stage;
        let mut item = lease.item;
        item.logs.extend(report.log_key);
        if item.logs.len() > ATTEMPTS_MAX {
            item.logs.remove(0);
        }
        // Items that an early version has leased have no start time.
        if item.started_at > WallMs::ZERO && !matches!(report.outcome, Outcome::Released) {
            let run = Timing::Run(self.now.since(item.started_at));
            self.timings.push((item.stage.clone(), run));
        }
        match report.outcome {
            Outcome::Done(files) => {
                item.usage = report.usage;
                self.publications().confirm(
                    &mut item,
                    &files,
                    &report.change_times,
                    lease.is_publishing,
                )?;
                self.done(stage, item, files)?;
            }
            Outcome::Failed(mut failure) => {
                failure.usage = failure.usage.or(report.usage);
                self.failed(stage, item, failure)?;
            }
            Outcome::Released => {
                self.fleet.set_postponement(&item, report.worker_error);
                self.enqueue(stage, item)?;
            }
        }
        Ok(true)
    }

    /// Gives the outputs of an item to the next stages, and finishes the item.
    fn done(&mut self, stage: StagePosition, mut item: Item, files: Vec<File>) -> Result<()> {
        self.counters.done += 1;
        item.routed_in = self.layout.shapes.current();
        if item.started_at > WallMs::ZERO {
            item.took_ms = self.now.since(item.started_at).as_millis() as u64;
        }
        if item.partial {
            let part = Item {
                files: files.into(),
                id: item.id.clone(),
                partial: false,
                ..item.follower()
            };
            self.gather(stage, part)?;
            return self.finish(stage, item, State::Done);
        }
        self.route_outputs(stage, item, files)
    }

    /// Finishes an item whose command has made these files, now or under other routes.
    pub(crate) fn route_outputs(
        &mut self,
        stage: StagePosition,
        mut item: Item,
        files: Vec<File>,
    ) -> Result<()> {
        let pipeline = &self.layout.pipeline;
        let settings = &pipeline[stage];
        item.wrote_nothing = files.is_empty() && pipeline.uses_outputs_of(settings);
        item.routed.clear();
        let may_drop_files = pipeline
            .after(stage)
            .any(|(_, next)| next.follows(settings) && !next.stores_inputs());
        if may_drop_files
            && files
                .iter()
                .all(|file| matches!(file.content, Content::Path(_)))
        {
            item.routed.clone_from(&files);
        }

        self.routing.begin();
        for follower in followers(self.layout, stage, &mut item, files) {
            self.deliver(follower.stage, follower.item)?;
        }
        if self.routing.has_dropped_file() && self.layout.shapes.has_changed() {
            item.partly_routed_in = Some(self.layout.shapes.current());
            item.routed_in = ShapeId::UNKNOWN;
        }
        if item.published.len() == item.outputs.len() {
            item.published.clear();
        }
        item.unrouted = self.routing.take_unrouted();
        self.finish(stage, item, State::Done)
    }

    /// Handles a failed attempt: the item is retried, or dead-lettered.
    pub(super) fn failed(
        &mut self,
        at: StagePosition,
        mut item: Item,
        mut failure: Failure,
    ) -> Result<()> {
        self.counters.failed += 1;
        failure.at = self.now;
        *self.last_failure = format!("stage {}: {}", item.stage, failure.cause);
        let fleet = &mut self.fleet;
        if failure.verdict == Verdict::Retry
            && failure.had_full_disk()
            && fleet.may_fit_elsewhere(&item, self.now)
        {
            failure.verdict = Verdict::Postponed;
            // The worker with the full disk pauses, so another one gets the item.
            failure.after_ms.get_or_insert(0);
        }
        fleet.note_failure(&item, &failure, self.now);

        let verdict = failure.verdict;
        if verdict == Verdict::Postponed {
            item.turn = self.next_turn(at, &item)?;
        }
        let after = failure.after_ms.map(Duration::from_millis);
        if verdict == Verdict::Misconfigured {
            let reason = format!("{}: {}", failure.cause, failure.log.trim());
            self.stage_record(at).paused.get_or_insert(reason);
        }
        item.attempts.push(failure);
        if item.attempts.len() > ATTEMPTS_MAX {
            item.attempts.remove(0);
        }
        item.failures += u64::from(verdict == Verdict::Retry);
        item.crashes += u64::from(verdict == Verdict::Crash);
        let retry = self.layout.pipeline[at].retry;
        let over = item.failures >= retry.max || item.crashes >= retry.crashes;
        if verdict == Verdict::Dead || over {
            return self.finish(at, item, State::Dead);
        }
        if verdict != Verdict::Misconfigured {
            let policy = RetryPolicy {
                first_pause: Duration::from_millis(retry.base_ms),
                pause_max: Duration::from_millis(retry.cap_ms),
            };
            let earlier_failures = (item.failures + item.crashes).saturating_sub(1);
            let earlier_failures = u32::try_from(earlier_failures).unwrap_or(u32::MAX);
            let pause = match verdict {
                Verdict::Postponed => POSTPONED,
                _ => with_jitter(policy.pause(earlier_failures), &item),
            };
            item.due_at = self.now + after.unwrap_or(pause);
        }
        self.enqueue(at, item)
    }
}

/// Changes a pause by up to a fifth, so that items that failed at the same time are not all retried at the same time.
fn with_jitter(pause: Duration, item: &Item) -> Duration {
    let fifth_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX) / 5;
    let jitter_ms = hash(&format!("{}{}", item.id, item.epoch)) % (2 * fifth_ms + 1);
    pause.saturating_sub(Duration::from_millis(fifth_ms)) + Duration::from_millis(jitter_ms)
}

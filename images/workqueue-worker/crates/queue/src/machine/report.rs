//! Handles the reports of workers: an item is done, has failed, or is handed back.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use retry_policy::RetryPolicy;
use timestamps::WallMs;

use super::order::{place_below, sort_by_name, with_byte_number};
use super::{Content, Failure, File, Item, Outcome, Report, State, Timing, Transaction, Verdict};
use crate::id::{ItemId, RunName};
use crate::item::ShapeId;
use crate::name::hash;
use crate::pipeline::{OnDead, StagePosition};

/// Pause before an attempt that could not begin is repeated.
const POSTPONED: Duration = Duration::from_secs(5);
/// Number of failed attempts that are stored with an item. The number is small in tests, so that they
/// reach the limit.
const ATTEMPTS_MAX: usize = if cfg!(test) { 1 } else { 5 };

/// An item that follows from an output of another one.
struct Follower {
    /// Position of the stage that gets the item.
    stage: StagePosition,
    /// The port from which the output came.
    port: Option<String>,
    item: Item,
}

impl Transaction<'_> {
    /// Handles the report of a worker. Returns false if the worker's lease had expired.
    pub(super) fn report(&mut self, report: Report) -> Result<bool> {
        let Some(lease) = self.queue.leases.take(&report.id, report.epoch) else {
            // The worker repeats its report if the response was lost.
            let done = |item: Item| item.epoch == report.epoch && item.state == State::Done;
            let again = matches!(report.outcome, Outcome::Done(_))
                && self.item(&report.id)?.is_some_and(done);
            self.queue.counters.fenced += u64::from(!again);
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
            self.queue.timings.push((item.stage.clone(), run));
        }
        match report.outcome {
            Outcome::Done(files) => {
                item.usage = report.usage;
                self.end_publishing(&mut item, &files, lease.is_publishing)?;
                self.done(stage, item, files)?;
            }
            Outcome::Failed(mut failure) => {
                failure.usage = failure.usage.or(report.usage);
                self.failed(stage, item, failure)?;
            }
            Outcome::Released => self.enqueue(stage, item)?,
        }
        Ok(true)
    }

    /// Gives the outputs of an item to the next stages, and finishes the item.
    fn done(&mut self, stage: StagePosition, mut item: Item, files: Vec<File>) -> Result<()> {
        self.queue.counters.done += 1;
        item.routed_in = self.queue.shapes.current();
        if item.started_at > WallMs::ZERO {
            item.took_ms = self.now.since(item.started_at).as_millis() as u64;
        }
        if item.partial {
            let part = Item {
                files: files.into(),
                id: item.id.clone(),
                partial: false,
                ..following(&item)
            };
            self.gather(stage, part)?;
            return self.finish(stage, item, State::Done);
        }
        self.route_outputs(stage, item, files)
    }

    /// Finishes an item whose command has made these files, now or under other routes.
    pub(super) fn route_outputs(
        &mut self,
        stage: StagePosition,
        mut item: Item,
        files: Vec<File>,
    ) -> Result<()> {
        let pipeline = &self.queue.pipeline;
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

        self.queue.routing.begin();
        for follower in self.followers(stage, &mut item, files) {
            self.deliver(follower.stage, follower.item)?;
        }
        if self.queue.routing.has_dropped_file() && self.queue.shapes.has_changed() {
            item.partly_routed_in = Some(self.queue.shapes.current());
            item.routed_in = ShapeId::UNKNOWN;
        }
        if item.published.len() == item.outputs.len() {
            item.published.clear();
        }
        item.unrouted = self.queue.routing.take_unrouted();
        self.finish(stage, item, State::Done)
    }

    /// The items that follow from the outputs of an item, with their stages and in their order. Files
    /// that no stage needs stay with the item.
    fn followers(&self, stage: StagePosition, item: &mut Item, files: Vec<File>) -> Vec<Follower> {
        let pipeline = &self.queue.pipeline;
        let mut ports: BTreeMap<Option<String>, Vec<File>> = BTreeMap::new();
        for mut file in files {
            let port = file.name.split_once('/').and_then(|(port, rest)| {
                pipeline.takers(stage, Some(port)).next()?;
                Some((port.to_owned(), rest.to_owned()))
            });
            let port = port.map(|(port, rest)| {
                file.name = rest;
                port
            });
            ports.entry(port).or_default().push(file);
        }

        let mut followers = Vec::new();
        for (port, mut files) in ports {
            let takers: Vec<StagePosition> = pipeline.takers(stage, port.as_deref()).collect();
            if takers.is_empty() {
                item.outputs.extend(files);
                continue;
            }
            sort_by_name(&mut files, |file| &file.name);
            let is_alone = files.len() == 1;
            for file in files {
                let mut next = following(item);
                next.meta.extend(file.meta.clone());
                let name = file.name.clone();
                next.files = vec![file].into();
                for &taker in &takers {
                    let to = &pipeline[taker].name;
                    let way = match (&port, is_alone) {
                        (None, true) => to.as_str().to_owned(),
                        (None, false) => format!("{to}:{name}"),
                        // Another port may have a file of the same name.
                        (Some(port), true) => format!("{to}:{port}"),
                        (Some(port), false) => format!("{to}:{port}/{name}"),
                    };
                    let id = below(&item.id, &way);
                    followers.push(Follower {
                        stage: taker,
                        port: port.clone(),
                        item: Item { id, ..next.clone() },
                    });
                }
            }
        }
        if followers.len() > 1 {
            // Stable, so that the files for each stage stay in their order.
            followers.sort_by_key(|follower| &pipeline[follower.stage].name);
            for (position, follower) in followers.iter_mut().enumerate() {
                follower.item.place = place_below(&item.place, position);
            }
            if pipeline.needs_byte_order(stage, self.queue.stages.gathers(stage)) {
                self.add_byte_numbers(&mut followers);
            }
        }
        followers
    }

    /// Adds to the places of followers their numbers in the order of bytes.
    fn add_byte_numbers(&self, followers: &mut [Follower]) {
        let mut positions: Vec<usize> = (0..followers.len()).collect();
        positions.sort_by_key(|&position| {
            let Follower { stage, port, item } = &followers[position];
            let file_name = item.files.first().map(|file| &file.name);
            (&self.queue.pipeline[*stage].name, port, file_name)
        });
        for (byte_number, position) in positions.into_iter().enumerate() {
            if byte_number != position {
                let item = &mut followers[position].item;
                item.place = with_byte_number(&item.place, byte_number);
            }
        }
    }

    /// Handles a failed attempt: the item is retried, or dead-lettered.
    pub(super) fn failed(
        &mut self,
        at: StagePosition,
        mut item: Item,
        mut failure: Failure,
    ) -> Result<()> {
        self.queue.counters.failed += 1;
        failure.at = self.now;
        self.queue.last_failure = format!("stage {}: {}", item.stage, failure.cause);
        let fleet = &mut self.queue.fleet;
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
        let retry = self.queue.pipeline[at].retry;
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

    /// Puts an item into a final state, and updates its submission and its groups.
    pub(super) fn finish(
        &mut self,
        stage: StagePosition,
        mut item: Item,
        state: State,
    ) -> Result<()> {
        self.queue.fleet.forget_item(&item);
        self.release_key(stage, &mut item)?;
        item.due_at = WallMs::ZERO;
        let now = self.now;
        self.set_state(stage, &mut item, state, now.ticks())?;

        self.change_runs(&item, |run| {
            run.left = run.left.saturating_sub(1);
            run.changed_at = now;
            *run.count(state) += 1;
        })?;

        let is_dead = state == State::Dead;
        self.leave_groups(stage, &item, |on_dead| !is_dead || on_dead != OnDead::Wait)
    }
}

/// A placeholder item for a whole submission, which groups wait for while it is open.
pub(super) fn whole(run: &RunName) -> Item {
    Item {
        run: run.to_owned(),
        root: run.as_str().into(),
        ..Item::default()
    }
}

/// A new item with the properties that it inherits from the item before it.
pub(super) fn following(item: &Item) -> Item {
    Item {
        run: item.run.clone(),
        shared_with: item.shared_with.clone(),
        root: item.root.clone(),
        place: item.place.clone(),
        name: item.name.clone(),
        meta: item.meta.clone(),
        priority: item.priority,
        origin: item.origin.clone(),
        ..Item::default()
    }
}

/// The id of an item that follows from another one, or from a submission.
pub(super) fn below(id: &str, way: &str) -> ItemId {
    (prefix_below(id) + way).into()
}

/// The beginning of all ids that follow from an item or a submission. Longer ids are replaced by a hash, so that
/// they do not grow with each stage.
pub(super) fn prefix_below(id: &str) -> String {
    const ID_BYTES_KEPT: usize = 256;
    match id.len() > ID_BYTES_KEPT {
        true => format!("~{:016x}>", hash(id)),
        false => format!("{id}>"),
    }
}

/// Changes a pause by up to a fifth, so that items that failed at the same time are not all retried at the same time.
fn with_jitter(pause: Duration, item: &Item) -> Duration {
    let fifth_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX) / 5;
    let jitter_ms = hash(&format!("{}{}", item.id, item.epoch)) % (2 * fifth_ms + 1);
    pause.saturating_sub(Duration::from_millis(fifth_ms)) + Duration::from_millis(jitter_ms)
}

//! The queue as a state machine: [`Queue`] handles requests in transactions.
//!
//! The caller passes the time and the records, so a test can replay everything. One transaction saves the results
//! of an item, the items that follow from them, and the joins that wait for them.
//!
//! The machine has four parts, and the comment of each begins with its invariants:
//!
//! - [`items`] moves items through their states, and leases them to workers.
//! - [`collecting`] holds files until their `join` or `reduce` is complete.
//! - [`reruns`] decides which results of a known input still count, and restarts the other items.
//! - [`publications`] decides whether an output may overwrite a file, and knows which results were overwritten.
//!
//! The methods of [`Transaction`] are the transitions of the first two parts. Reruns call these transitions, which
//! never start a rerun. Publications only return decisions. Code that changes nothing gets a [`View`] of the records,
//! or only the [`Layout`] of the stages.

pub mod ask;
mod collecting;
mod events;
mod expiry;
mod fsck;
mod items;
mod layout;
mod message;
mod publications;
mod reruns;
mod status;
mod store;
mod submit;
mod view;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use timestamps::WallMs;

use self::collecting::group::is_collecting;
use self::collecting::recount::adopt_shape;
use self::items::causes::CauseIndex;
use self::items::fleet::Fleet;
use self::items::leases::{Lease, Leases};
use self::items::routing::RoutingNotes;
use self::layout::Layout;
use self::publications::Publications;
use self::reruns::cache::ReduceCache;
use self::reruns::expired_inputs::forget_oldest;
use self::reruns::known::known;
use self::reruns::obsolete::published;
use self::reruns::old_versions::{forget_inputs, forget_replaced};
use self::reruns::requeue::requeue;
use self::store::changed_submissions::ChangedSubmissions;
use self::store::stage_record::StageRecord;
use self::store::summary::Summary;
use self::store::{key, read, write};
use self::view::{MISSING_ITEM, View};
use crate::id::{ItemId, StageName, SubmissionName, WorkerName};
use crate::item::{Epoch, Item, State, SubmissionStatus};
use crate::pipeline::{DepDigests, Kind, Pipeline, StagePosition};
use crate::records::{INCOMPLETE, Records};

pub use ask::Request;
pub use expiry::FORGOTTEN_MAX;
pub use items::fleet::WorkerProfile;
pub use message::{
    Adoption, Again, Beat, Cause, CauseList, Changed, Checked, Choice, Claim, Claimed, Collected,
    Events, Held, Known, KnownItem, Leftover, Leftovers, NamedSubmission, Outcome, OutputPath,
    Overwrite, Page, Pause, PlannedOutput, Published, PublishedFile, PublishedQuery, Receipt,
    Reply, Report, Scale, ScaleQuery, StageStatus, StaleResult, Staleness, Status, Submission,
    SubmissionList, Submitted, UNBLOCK, UnusedEdit, Version,
};
pub use publications::variant::meta_variant;
pub use reruns::known::IDS_MAX;
pub use store::key::{SUMMARY_KEY, is_item};

#[cfg(test)]
mod tests;

/// Error when the queue has the record [`INCOMPLETE`].
pub const IMPORT_UNFINISHED: &str = "an import into this queue was interrupted, so items are missing; repeat the `import`, or begin a new queue";

/// Refusal of a request that only the server can handle.
const QUEUE_MOVED: &str =
    "the queue has just moved to another process, and nothing was removed; repeat the request";
/// The version of a command that ran while its `deps` changed. No stage ever has it.
const MIXED_VERSION: &str = "mixed";

/// The queue of one pipeline, as far as it is kept in memory. The items are in the records.
pub struct Queue {
    layout: Layout,
    summary: Summary,
    /// The summary as it was last written.
    saved: Summary,
    runs: ChangedSubmissions,
    leases: Leases,
    fleet: Fleet,
    routing: RoutingNotes,
    causes: CauseIndex,
    cache: ReduceCache,
    /// Number of the last event for `notify` since the start.
    last_event: u64,
    /// Numbers since the start of the process.
    pub counters: Counters,
    /// The stage and the cause of the last failed attempt.
    pub last_failure: String,
    /// Wait and run times, with the names of their stages. The caller drains this list into its metrics.
    pub timings: Vec<(StageName, Timing)>,
}

/// How long a part of an attempt took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// From the moment when the item was ready until a worker got its lease.
    Wait(Duration),
    /// From the start of the lease until the worker reported success or failure.
    Run(Duration),
}

/// Result of a transaction.
#[derive(Debug, Default)]
pub struct TransactionResult {
    /// The responses to the requests.
    pub replies: Vec<Reply>,
    /// The responses to the claims of waiting workers.
    pub claim_replies: Vec<Reply>,
    /// Number of items in each stage and state.
    pub status: Status,
    /// When the next lease or pause ends.
    pub due: Option<WallMs>,
}

/// Numbers since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Reports of workers whose lease had expired.
    pub fenced: u64,
    /// Leases that have expired.
    pub lost: u64,
    /// Failed attempts.
    pub failed: u64,
    /// Items that are done.
    pub done: u64,
    /// Remembered inputs that were forgotten early, for lack of space.
    pub evicted: u64,
}

/// Borrows the fields of a [`Queue`], with its records and the time, to change items, leases and groups.
pub(crate) struct Transaction<'a> {
    layout: &'a Layout,
    records: &'a mut dyn Records,
    now: WallMs,
    summary: &'a mut Summary,
    saved: &'a mut Summary,
    runs: &'a mut ChangedSubmissions,
    leases: &'a mut Leases,
    fleet: &'a mut Fleet,
    routing: &'a mut RoutingNotes,
    causes: &'a mut CauseIndex,
    cache: &'a mut ReduceCache,
    last_event: &'a mut u64,
    counters: &'a mut Counters,
    last_failure: &'a mut String,
    timings: &'a mut Vec<(StageName, Timing)>,
}

// === impl Queue ===

impl Queue {
    /// Opens a stored queue.
    ///
    /// # Errors
    /// The records cannot be read, or the pipeline lacks a stage that has unfinished items.
    pub fn open(records: &mut dyn Records, pipeline: Pipeline, now: WallMs) -> Result<Self> {
        ensure!(records.get(INCOMPLETE)?.is_none(), IMPORT_UNFINISHED);
        let mut summary: Summary = read(records, SUMMARY_KEY)?.unwrap_or_default();
        let now = summary.advance_to(now);
        let mut queue = Self {
            layout: Layout::open(records, pipeline, &mut summary)?,
            // This process must deliver the events that an earlier one has left.
            last_event: summary.events(),
            summary,
            saved: Summary::default(),
            runs: ChangedSubmissions::default(),
            leases: Leases::default(),
            fleet: Fleet::default(),
            last_failure: String::new(),
            routing: RoutingNotes::default(),
            causes: CauseIndex::default(),
            cache: ReduceCache::default(),
            counters: Counters::default(),
            timings: Vec::new(),
        };

        queue.restart_leases(records, now)?;
        if !queue.layout.pipeline.discards_unfinished {
            queue.refuse_lost_stages()?;
            queue.refuse_lost_groups(records)?;
        }

        let mut transaction = queue.transaction(records, now);
        adopt_shape(&mut transaction)?;
        transaction.recheck_held_items()?;
        queue.save(records)?;
        Ok(queue)
    }

    /// Begins the leases of all items again that workers have. Their last renewals are not stored.
    fn restart_leases(&mut self, records: &dyn Records, now: WallMs) -> Result<()> {
        for stage in self.layout.pipeline.positions() {
            let [from, to] = key::items_in_state(self.layout.number(stage), State::Leased, "");
            for (_, id) in records.scan(&from, &to, usize::MAX)? {
                let id = key::read_id(&id)?;
                let item: Item = read(records, &key::item(&id))?.context(MISSING_ITEM)?;
                self.leases
                    .renew(Lease::new(stage, item), &self.layout.pipeline, now);
            }
        }
        Ok(())
    }

    fn transaction<'a>(&'a mut self, records: &'a mut dyn Records, now: WallMs) -> Transaction<'a> {
        Transaction {
            layout: &self.layout,
            records,
            now,
            summary: &mut self.summary,
            saved: &mut self.saved,
            runs: &mut self.runs,
            leases: &mut self.leases,
            fleet: &mut self.fleet,
            routing: &mut self.routing,
            causes: &mut self.causes,
            cache: &mut self.cache,
            last_event: &mut self.last_event,
            counters: &mut self.counters,
            last_failure: &mut self.last_failure,
            timings: &mut self.timings,
        }
    }

    /// Fails if a removed stage has unfinished items, because these would wait for ever.
    fn refuse_lost_stages(&self) -> Result<()> {
        for (_, record) in self.summary.stages() {
            let name = &record.name;
            let unfinished = record.unfinished();
            let is_removed = self.layout.pipeline.position(name).is_none();
            ensure!(
                !is_removed || unfinished == 0,
                "stage {name} was removed from the pipeline, but has {unfinished} unfinished items; \
                 put the stage back, then let them finish or cancel them with `cancel --stage {name}`"
            );
        }
        Ok(())
    }

    /// Fails if a stage has collected files, but is not a `join` or `reduce` any more. The files would be lost.
    fn refuse_lost_groups(&self, records: &dyn Records) -> Result<()> {
        for (number, record) in self.summary.stages() {
            let name = &record.name;
            let stage = self.layout.pipeline.position(name);
            let kind = stage.map(|stage| &self.layout.pipeline[stage].kind);
            if matches!(kind, Some(Kind::Gather { .. })) {
                continue;
            }
            ensure!(
                !is_collecting(records, number)?,
                "the queue cannot open with this pipeline: \
                 stage {name} is not a `join` or `reduce` any more, but still holds files that it \
                 has collected; change it back until their submissions have ended (`wait RUN` shows \
                 what is left)"
            );
        }
        Ok(())
    }

    /// The pipeline that new items use.
    #[must_use]
    pub fn pipeline(&self) -> &Pipeline {
        &self.layout.pipeline
    }

    /// The workers that were seen lately. Some may have exited since.
    #[must_use]
    pub fn workers(&self) -> &BTreeMap<WorkerName, WorkerProfile> {
        self.fleet.workers()
    }

    /// A number that changes when there are new events to deliver. 0 stands for none.
    #[must_use]
    pub fn last_event(&self) -> u64 {
        self.last_event
    }

    /// The latest time that the queue has seen.
    #[must_use]
    pub fn now(&self) -> WallMs {
        self.summary.now()
    }

    /// Handles requests in one transaction, and then gives items to waiting workers. After an error, the
    /// memory and the records can differ, and the caller must open the queue again.
    ///
    /// # Errors
    /// The records cannot be read or written.
    pub fn transact<'c>(
        &mut self,
        records: &mut dyn Records,
        requests: Vec<Request>,
        waiting: impl IntoIterator<Item = &'c Claim>,
        now: WallMs,
    ) -> Result<TransactionResult> {
        let now = self.summary.advance_to(now);
        self.transaction(records, now).handle_due_items()?;

        // Workers that have postponed items come last, so that the others get to try those items.
        let mut claims: Vec<_> = (waiting.into_iter().enumerate())
            .map(|(position, claim)| (self.fleet.note_claim(claim, now), position, claim))
            .collect();
        claims.sort_by_key(|(postponed_at, ..)| *postponed_at);

        let mut done = TransactionResult::default();
        for request in requests {
            done.replies.push(self.apply(records, request, now)?);
        }
        done.claim_replies
            .resize_with(claims.len(), || Reply::Items(Page::default()));
        for (_, position, claim) in claims {
            if self.has_ready() {
                done.claim_replies[position] =
                    self.apply(records, Request::Claim(claim.clone()), now)?;
            }
        }

        done.status = self.transaction(records, now).status()?;
        done.due = self.next_due(records)?;
        // Everything above changes the summary, so it is written last.
        self.save(records)?;
        Ok(done)
    }

    fn apply(&mut self, records: &mut dyn Records, request: Request, now: WallMs) -> Result<Reply> {
        let mut transaction = self.transaction(records, now);
        if let Request::Requeue(choice) | Request::Cancel(choice) | Request::List(choice) = &request
            && let Some(id) = transaction.view().unknown_item(&choice.ids)?
        {
            return Ok(Reply::Refused(format!("there is no item {id}")));
        }
        // A change that matches nothing would look like a success. A list of an unknown stage is simply empty.
        if let Request::Requeue(choice) | Request::Cancel(choice) = &request
            && let Some(stage) = &choice.stage
            && !transaction.view().knows_stage(stage)
        {
            return Ok(Reply::Refused(transaction.layout.unknown_stage(stage)));
        }
        if let Request::Report(reports) = &request
            && let Some(report) = reports.iter().find(|report| !report.is_valid())
        {
            let id = report.id.escape_debug();
            return Ok(Reply::Refused(format!(
                "item \"{id}\": an output name escapes its directory; use relative names \
                 without `..`"
            )));
        }
        match request {
            Request::Submit(submission) => submit::submit(&mut transaction, submission),
            Request::Claim(claim) if claim.has_other_version(&transaction.layout.pipeline) => {
                Ok(Reply::Pipeline(transaction.layout.pipeline.clone()))
            }
            Request::Claim(claim) => {
                let items = transaction.claim(&claim)?;
                Ok(Reply::Items(Page { items, next: None }))
            }
            Request::Beat(beats) => transaction.beat(beats).map(Reply::Held),
            Request::Report(reports) => {
                let held = reports
                    .into_iter()
                    .map(|report| transaction.report(report))
                    .collect::<Result<_>>()?;
                Ok(Reply::Held(Held {
                    held,
                    own: Vec::new(),
                }))
            }
            Request::Requeue(choice) => requeue(&mut transaction, &choice),
            Request::Cancel(choice) => transaction.cancel(&choice),
            Request::Pause(pause) => Ok(transaction.pause(&pause)),
            Request::List(choice) => transaction.list(&choice),
            Request::Item(id) => Ok(match transaction.view().item(&id)? {
                Some(item) => Reply::Item(Box::new(item)),
                None => Reply::Refused(format!("there is no item {id}")),
            }),
            Request::Status => Ok(Reply::Status(transaction.status()?)),
            Request::Scale(query) => Ok(match transaction.status()?.scale(&query) {
                Ok(scale) => Reply::Scale(scale),
                Err(error) => Reply::Refused(error.to_string()),
            }),
            Request::Pipeline => Ok(Reply::Pipeline(transaction.layout.pipeline.clone())),
            Request::Adopt(pipeline) => self.adopt(records, pipeline, now),
            Request::SubmissionStatus(name) => Ok(match transaction.submission(&name)? {
                Some(run) => Reply::SubmissionStatus(run.clone()),
                None => Reply::Refused(format!("there is no submission {name}")),
            }),
            Request::Causes => transaction.causes().list().map(Reply::Causes),
            Request::Submissions(after) => transaction
                .list_submissions(after.as_ref())
                .map(Reply::Submissions),
            Request::Known(ids) => known(&mut transaction, &ids),
            Request::Published(query) => published(&mut transaction, &query),
            Request::Check => fsck::check(&mut transaction),
            Request::Events => transaction.events(),
            Request::Delivered(numbers) => {
                transaction.delivered(&numbers)?;
                Ok(Reply::Changed(Changed::default()))
            }
            Request::Forget(retention) => expiry::forget_old(&mut transaction, retention),
            Request::ForgetReplaced(retention) => forget_replaced(&mut transaction, retention),
            Request::ForgetInputs(ids) => forget_inputs(&mut transaction, &ids),
            Request::Evict(count) => {
                let changed = forget_oldest(&mut transaction, now, count)?;
                transaction.counters.evicted += changed;
                Ok(Reply::Changed(Changed {
                    changed,
                    next: None,
                }))
            }
            Request::SetDeps(digests) => self.set_deps(records, digests, now),
            Request::Blobs => expiry::blobs(records).map(Reply::Blobs),
            // The server handles these, because it has the blobs and knows the time of retention. They only come here
            // if a server that was passing them on has taken the queue over meanwhile.
            Request::Collect
            | Request::AdoptBlobs(_)
            | Request::Leftovers
            | Request::LeftoversIfAdopted(_) => Ok(Reply::Refused(QUEUE_MOVED.to_owned())),
        }
    }

    /// Notes the content of the stages' `deps`.
    fn set_deps(
        &mut self,
        records: &mut dyn Records,
        digests: DepDigests,
        now: WallMs,
    ) -> Result<Reply> {
        // A running command may have read either content, so its result is outdated even if the edit is undone.
        let has_changed = |stage| self.layout.history.deps().get(stage) != digests.get(stage);
        let running = self.leases.iter().map(|lease| &lease.item);
        let affected: Vec<_> = running
            .filter(|item| has_changed(&item.stage))
            .cloned()
            .collect();

        if *self.layout.history.deps() != digests {
            self.cache.forget_steps();
        }
        self.layout.set_deps(digests);
        for mut item in affected {
            MIXED_VERSION.clone_into(&mut item.made_by);
            self.transaction(records, now).update(&item)?;
        }
        Ok(Reply::Changed(Changed::default()))
    }

    /// Replaces the pipeline. Running commands finish as they began.
    fn adopt(
        &mut self,
        records: &mut dyn Records,
        pipeline: Pipeline,
        now: WallMs,
    ) -> Result<Reply> {
        self.save(records)?;
        let queue = match Self::open(records, pipeline, now) {
            Ok(queue) => queue,
            Err(error) => return Ok(Reply::Refused(format!("{error:#}"))),
        };
        *self = Self {
            counters: self.counters,
            fleet: std::mem::take(&mut self.fleet),
            last_failure: std::mem::take(&mut self.last_failure),
            timings: std::mem::take(&mut self.timings),
            ..queue
        };
        Ok(Reply::Changed(Changed::default()))
    }

    /// Writes the changes that are only in memory.
    fn save(&mut self, records: &mut dyn Records) -> Result<()> {
        self.transaction(records, self.now()).flush()?;
        // An unused queue has only its summary, so that `import` takes it for empty.
        if self.summary.is_used() {
            self.layout.save(records)?;
        }
        Ok(())
    }

    /// When the next lease or pause ends.
    fn next_due(&self, records: &dyn Records) -> Result<Option<WallMs>> {
        let mut due_times = Vec::new();
        due_times.extend(self.leases.next_end());
        for (at, stage) in self.layout.pipeline.iter() {
            let record = self.record(at);
            if record.count(State::Delayed) > 0 {
                let [from, to] = key::items_in_state(self.layout.number(at), State::Delayed, "");
                let next_item = records.scan(&from, &to, 1)?.pop();
                due_times.extend(next_item.map(|(key, _)| WallMs::new(key::order(&key))));
            }

            let may_start = record.count(State::Ready) > 0 && record.paused.is_none();
            if let Some(rate) = stage.rate
                && may_start
            {
                due_times.extend(record.next_start(rate));
            }
        }
        Ok(due_times.into_iter().min())
    }

    /// Whether an item is ready to start.
    fn has_ready(&self) -> bool {
        self.layout
            .stages
            .positions()
            .any(|at| self.record(at).count(State::Ready) > 0)
    }

    fn record(&self, stage: StagePosition) -> &StageRecord {
        self.summary.stage(self.layout.number(stage))
    }

    /// The item with this id, if a worker has it with this epoch.
    #[must_use]
    pub fn leased_item(&self, id: &ItemId, epoch: Epoch) -> Option<&Item> {
        self.leases.item(id, epoch)
    }

    /// Renews all leases, because the queue could not receive heartbeats.
    pub fn extend_all(&mut self, now: WallMs) {
        for lease in self.leases.take_all() {
            self.leases.renew(lease, &self.layout.pipeline, now);
        }
    }
}

/// Whether an item was ever added to the queue with these records, even if it has been removed since.
///
/// # Errors
/// The records cannot be read.
pub fn has_had_items(records: &dyn Records) -> Result<bool> {
    let summary: Option<Summary> = read(records, SUMMARY_KEY)?;
    Ok(summary.is_some_and(|summary| summary.is_used()))
}

// === impl Transaction ===

impl Transaction<'_> {
    fn view(&self) -> View<'_> {
        View {
            layout: self.layout,
            records: self.records,
            summary: self.summary,
            now: self.now,
        }
    }

    fn publications(&mut self) -> Publications<'_> {
        Publications::new(self.layout, self.records, self.summary, self.runs, self.now)
    }

    /// The record of a submission, to change it.
    fn submission(&mut self, name: &SubmissionName) -> Result<Option<&mut SubmissionStatus>> {
        self.runs.get_mut(self.records, name)
    }

    /// Changes the records of all submissions to which an item belongs.
    fn change_submissions(
        &mut self,
        item: &Item,
        change: impl Fn(&mut SubmissionStatus),
    ) -> Result<()> {
        for name in item.submissions() {
            if let Some(run) = self.submission(name)? {
                change(run);
            }
        }
        Ok(())
    }

    fn stage_record(&mut self, stage: StagePosition) -> &mut StageRecord {
        self.summary.stage_mut(self.layout.number(stage))
    }

    /// Writes the submissions and the summary, whose changes are only in memory until then.
    fn flush(&mut self) -> Result<()> {
        for (name, mut run) in self.runs.take_all() {
            self.notify_of_submission(&name, &mut run)?;
            write(self.records, &key::submission(&name), &run)?;
        }

        // A change of the time alone is not written.
        self.saved.advance_to(self.summary.now());
        if self.saved != self.summary {
            self.saved.clone_from(self.summary);
            write(self.records, SUMMARY_KEY, self.summary)?;
        }
        Ok(())
    }
}

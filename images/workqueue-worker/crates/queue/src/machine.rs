//! The queue as a state machine. It handles requests, which change items, submissions and joins.
//!
//! The caller passes the time and the records, so a test can replay everything. One transaction saves the results
//! of an item, the items that follow from them, and the joins that wait for them.
//!
//! An item is in exactly one [`State`]. Each lease of an item has a higher number than the one before, the `epoch`.
//! Workers report with this number, so only the last worker that got an item can finish it. If a worker does not
//! renew a lease in time, another worker gets the item. Renewals are kept in memory only, so all leases begin
//! again after a restart.
//!
//! Keys and priorities take turns by start-time fair queueing (Goyal, Vin and Cheng, 1996): each has a
//! clock that advances with each of its items, and the lowest clock is next. A flood of items with one
//! key cannot delay the others.

mod adoption;
pub mod ask;
mod cache;
mod causes;
mod changed_runs;
mod claim;
mod earlier_outputs;
mod events;
mod expiry;
mod fleet;
mod flow;
mod fsck;
mod gather;
mod history;
mod inheritance;
mod key;
mod known;
mod leases;
mod message;
mod mixed_routes;
mod old_versions;
mod order;
mod output_paths;
mod overwritten_inputs;
mod publications;
mod recount;
mod remembered;
mod replay;
mod report;
mod requeue;
mod reroute;
mod reuse;
mod routing;
mod select;
mod shapes;
mod stage_record;
mod stage_table;
mod status;
mod summary;
mod versions;
mod voids;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use serde::de::DeserializeOwned;
use timestamps::WallMs;

pub use ask::Request;
pub use earlier_outputs::meta_variant;
pub use fleet::WorkerProfile;
pub use key::{SUMMARY_KEY, is_item};
pub use known::IDS_MAX;
pub use message::{
    Again, Beat, Cause, CauseList, Changed, Checked, Choice, Claim, Claimed, Collected, Events,
    Held, Known, KnownItem, Leftover, Leftovers, NamedRun, Outcome, OutputPath, Overwrite, Page,
    Pause, PlannedOutput, Published, PublishedFile, PublishedQuery, Receipt, Reply, Report,
    RunList, Scale, ScaleQuery, StageStatus, StaleResult, Staleness, Status, Submission, Submitted,
    UNBLOCK, UnusedEdit, Version,
};

use self::changed_runs::ChangedRuns;
use self::key::StageNumber;
use self::leases::{Lease, Leases};
use self::routing::RoutingNotes;
use self::stage_record::StageRecord;
use self::stage_table::StageTable;
use self::summary::Summary;
use crate::id::{ItemId, RunName, StageName, WorkerName};
use crate::item::{Content, Epoch, Failure, File, Group, Item, Part, Run, State, Verdict};
use crate::pipeline::{Kind, Pipeline, StagePosition};
use crate::records::{INCOMPLETE, Records};

#[cfg(test)]
mod tests;

/// Error when an index names an item that has no record.
const MISSING_ITEM: &str = "the data of the queue is damaged: an item has no record; `fsck` lists \
                            all damage";

/// Error when the queue has the record [`INCOMPLETE`].
pub const IMPORT_UNFINISHED: &str = "an import into this queue was interrupted, so items are missing; repeat the `import`, or begin a new queue";

/// Longest id of an item in bytes.
const ID_BYTES_MAX: usize = 1024;

/// The queue of one pipeline, as far as it is kept in memory. The items are in the records.
pub struct Queue {
    pipeline: Arc<Pipeline>,
    stages: StageTable,
    shapes: shapes::Shapes,
    history: history::History,
    summary: Summary,
    /// The summary as it was last written.
    saved: Summary,
    runs: ChangedRuns,
    leases: Leases,
    fleet: fleet::Fleet,
    routing: RoutingNotes,
    causes: causes::CauseIndex,
    cache: cache::ReduceCache,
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
}

/// The queue with its records and the time, while it handles requests.
struct Transaction<'a> {
    queue: &'a mut Queue,
    records: &'a mut dyn Records,
    now: WallMs,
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
        let shapes = shapes::Shapes::read(records, &pipeline, summary.shape())?;
        let previous_shape = summary.shape().and_then(|id| shapes.get(id));
        let history = history::History::read(records, &pipeline, previous_shape)?;
        let stages = StageTable::new(&pipeline, history.versions(&pipeline), |name| {
            summary.number_of(name)
        })?;
        let mut queue = Self {
            shapes,
            history,
            pipeline: Arc::new(pipeline),
            stages,
            // This process must deliver the events that an earlier one has left.
            last_event: summary.events(),
            summary,
            saved: Summary::default(),
            runs: ChangedRuns::default(),
            leases: Leases::default(),
            fleet: fleet::Fleet::default(),
            last_failure: String::new(),
            routing: RoutingNotes::default(),
            causes: causes::CauseIndex::default(),
            cache: cache::ReduceCache::default(),
            counters: Counters::default(),
            timings: Vec::new(),
        };

        queue.restart_leases(records, now)?;
        if !queue.pipeline.discards_unfinished {
            queue.refuse_lost_stages()?;
            queue.refuse_lost_groups(records)?;
        }
        queue.add_removed_stages();
        queue.transaction(records, now).adopt_shape()?;
        queue.transaction(records, now).recheck_held_items()?;
        Ok(queue)
    }

    /// Begins the leases of all items again that workers have. Their last renewals are not stored.
    fn restart_leases(&mut self, records: &dyn Records, now: WallMs) -> Result<()> {
        for stage in self.stages.positions() {
            let [from, to] = key::items_in_state(self.stages.number(stage), State::Leased, "");
            for (_, id) in records.scan(&from, &to, usize::MAX)? {
                let id = key::read_id(&id)?;
                let item: Item = read(records, &key::item(&id))?.context(MISSING_ITEM)?;
                self.lease(stage, item, now);
            }
        }
        Ok(())
    }

    fn transaction<'a>(&'a mut self, records: &'a mut dyn Records, now: WallMs) -> Transaction<'a> {
        Transaction {
            queue: self,
            records,
            now,
        }
    }

    /// Fails if a removed stage has unfinished items, because these would wait for ever.
    fn refuse_lost_stages(&self) -> Result<()> {
        for (_, record) in self.summary.stages() {
            let name = &record.name;
            let unfinished = record.unfinished();
            let is_removed = self.pipeline.position(name).is_none();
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
            let stage = self.pipeline.position(name);
            let kind = stage.map(|stage| &self.pipeline[stage].kind);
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
        &self.pipeline
    }

    /// The workers that were seen lately. Some may have exited since.
    #[must_use]
    pub fn workers(&self) -> &BTreeMap<WorkerName, WorkerProfile> {
        self.fleet.workers()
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
            && let Some(id) = transaction.unknown_item(&choice.ids)?
        {
            return Ok(Reply::Refused(format!("there is no item {id}")));
        }
        // A change that matches nothing would look like a success. A list of an unknown stage is simply empty.
        if let Request::Requeue(choice) | Request::Cancel(choice) = &request
            && let Some(stage) = &choice.stage
            && !transaction.knows_stage(stage)
        {
            return Ok(Reply::Refused(transaction.unknown_stage(stage)));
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
            Request::Submit(submission) => transaction.submit(submission),
            Request::Claim(claim) if transaction.queue.has_other_pipeline(&claim) => {
                Ok(Reply::Pipeline(Pipeline::clone(&transaction.queue.pipeline)))
            }
            Request::Claim(claim) => {
                let items = transaction.claim(&claim)?;
                Ok(Reply::Items(Page { items, next: None }))
            }
            Request::Beat(beats) => Ok(Reply::Held(Held {
                held: transaction.beat(beats)?,
            })),
            Request::Report(reports) => {
                let held = reports.into_iter().map(|report| transaction.report(report)).collect::<Result<_>>()?;
                Ok(Reply::Held(Held { held }))
            }
            Request::Requeue(choice) => transaction.requeue(&choice),
            Request::Cancel(choice) => transaction.cancel(&choice),
            Request::Pause(pause) => Ok(transaction.pause(&pause)),
            Request::List(choice) => transaction.list(&choice),
            Request::Item(id) => Ok(match transaction.item(&id)? {
                Some(item) => Reply::Item(Box::new(item)),
                None => Reply::Refused(format!("there is no item {id}")),
            }),
            Request::Status => Ok(Reply::Status(transaction.status()?)),
            Request::Scale(query) => Ok(match transaction.status()?.scale(&query) {
                Ok(scale) => Reply::Scale(scale),
                Err(error) => Reply::Refused(error.to_string()),
            }),
            Request::Pipeline => Ok(Reply::Pipeline(Pipeline::clone(&transaction.queue.pipeline))),
            Request::Adopt(pipeline) => self.adopt(records, pipeline, now),
            Request::Run(name) => Ok(match transaction.run(&name)? {
                Some(run) => Reply::Run(run.clone()),
                None => Reply::Refused(format!("there is no submission {name}")),
            }),
            Request::Causes => transaction.causes().map(Reply::Causes),
            Request::Runs(after) => transaction.runs(after.as_ref()).map(Reply::Runs),
            Request::Known(ids) => transaction.known(&ids),
            Request::Published(query) => transaction.published(&query),
            Request::Check => transaction.check(),
            Request::Events => transaction.events(),
            Request::Delivered(numbers) => {
                transaction.delivered(&numbers)?;
                Ok(Reply::Changed(Changed::default()))
            }
            Request::Forget(retention) => transaction.forget_old(retention),
            Request::ForgetReplaced(retention) => transaction.forget_replaced(retention),
            Request::ForgetInputs(ids) => transaction.forget_inputs(&ids),
            Request::SetDeps(digests) => transaction.set_deps(digests),
            Request::Blobs => transaction.blobs().map(Reply::Blobs),
            // The server handles these, because it has the blobs and knows the time of retention. They only come here
            // if a server that was passing them on has taken the queue over meanwhile.
            Request::Collect | Request::Leftovers => Ok(Reply::Refused(
                "the queue has just moved to another process, and nothing was removed; repeat the request".to_owned(),
            )),
        }
    }

    /// Whether a worker must get the current pipeline before it gets items.
    fn has_other_pipeline(&self, claim: &Claim) -> bool {
        !claim.version.is_empty() && claim.version != self.pipeline.version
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
        for (name, mut run) in self.runs.take_all() {
            self.notify_of_run(records, &name, &mut run)?;
            write(records, &key::run(&name), &run)?;
        }
        // An unused queue has only its summary, so that `import` takes it for empty.
        if self.summary.is_used() {
            self.shapes.save(records)?;
            self.history.save(records)?;
        }
        self.saved.advance_to(self.summary.now());
        // A change of the time alone is not written.
        if self.saved != self.summary {
            self.saved = self.summary.clone();
            write(records, SUMMARY_KEY, &self.summary)?;
        }
        Ok(())
    }

    /// When the next lease or pause ends.
    fn next_due(&self, records: &dyn Records) -> Result<Option<WallMs>> {
        let mut due_times = Vec::new();
        due_times.extend(self.leases.next_end());
        for (at, stage) in self.pipeline.iter() {
            let record = self.record(at);
            if record.count(State::Delayed) > 0 {
                let [from, to] = key::items_in_state(self.stages.number(at), State::Delayed, "");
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
        self.stages
            .positions()
            .any(|at| self.record(at).count(State::Ready) > 0)
    }

    fn record(&self, stage: StagePosition) -> &StageRecord {
        self.summary.stage(self.stages.number(stage))
    }

    /// The item with this id, if a worker has it with this epoch.
    #[must_use]
    pub fn leased_item(&self, id: &ItemId, epoch: Epoch) -> Option<&Item> {
        let item = &self.leases.get(id)?.item;
        (item.epoch == epoch).then_some(item)
    }

    /// Renews all leases, because the queue could not receive heartbeats.
    pub fn extend_all(&mut self, now: WallMs) {
        for lease in self.leases.take_all() {
            self.extend(lease, now);
        }
    }

    /// Begins the lease of an item that a worker has.
    fn lease(&mut self, stage: StagePosition, item: Item, now: WallMs) {
        let lease = Lease {
            stage,
            item,
            progress: String::new(),
            is_publishing: false,
        };
        self.extend(lease, now);
    }

    /// Stores a lease that ends after the time of its stage.
    fn extend(&mut self, lease: Lease, now: WallMs) {
        let until = now + self.pipeline[lease.stage].lease();
        self.leases.insert(lease, until);
    }
}

// === Records ===

/// Whether an item was ever added to the queue with these records, even if it has been removed since.
///
/// # Errors
/// The records cannot be read.
pub fn has_had_items(records: &dyn Records) -> Result<bool> {
    let summary: Option<Summary> = read(records, SUMMARY_KEY)?;
    Ok(summary.is_some_and(|summary| summary.is_used()))
}

/// Whether the stage with this number has a group that holds parts and waits for more.
fn is_collecting(records: &dyn Records, number: StageNumber) -> Result<bool> {
    let [mut from, to] = key::all_parts(number);
    while let Some((part, _)) = records.scan(&from, &to, 1)?.pop() {
        let scope = key::scope_of_group(&part);
        let group: Option<Group> = read(records, &key::group(number, &scope))?;
        if group.is_some_and(|group| group.pending > 0) {
            return Ok(true);
        }
        [_, from] = key::parts(number, &scope);
    }
    Ok(false)
}

fn read<T: DeserializeOwned>(records: &dyn Records, key: &[u8]) -> Result<Option<T>> {
    let mut value = None;
    records.inspect(key, &mut |bytes| {
        value = Some(serde_json::from_slice(bytes))
    })?;
    value.transpose().with_context(|| {
        let key = String::from_utf8_lossy(key);
        format!(
            "the record {key} of the queue is damaged; restore the queue from a backup or an export"
        )
    })
}

fn write(records: &mut dyn Records, key: &[u8], value: &impl Serialize) -> Result<()> {
    records.put(key, &serde_json::to_vec(value)?)
}

impl Transaction<'_> {
    fn item(&self, id: &ItemId) -> Result<Option<Item>> {
        read(self.records, &key::item(id))
    }

    /// The item that an entry of the index names.
    fn indexed_item(&self, id: &[u8]) -> Result<Item> {
        self.item(&key::read_id(id)?)?.context(MISSING_ITEM)
    }

    /// The record of a submission, to change it.
    fn run(&mut self, name: &RunName) -> Result<Option<&mut Run>> {
        self.queue.runs.get_mut(self.records, name)
    }

    /// Changes the records of all submissions to which an item belongs.
    fn change_runs(&mut self, item: &Item, change: impl Fn(&mut Run)) -> Result<()> {
        for name in item.runs() {
            if let Some(run) = self.run(name)? {
                change(run);
            }
        }
        Ok(())
    }

    /// Stores an item whose state and position have not changed.
    fn update(&mut self, item: &Item) -> Result<()> {
        self.queue.cache.forget_item(&item.id);
        if let Some(lease) = self.queue.leases.get_mut(&item.id) {
            lease.item = Item {
                publication: lease.item.publication,
                ..item.clone()
            };
        }
        self.records.put(&key::item(&item.id), &item.to_json()?)
    }

    /// A number that is higher than all earlier ones.
    fn next_sequence(&mut self) -> u64 {
        self.queue.summary.next_sequence()
    }

    fn number(&self, stage: StagePosition) -> StageNumber {
        self.queue.stages.number(stage)
    }

    fn stage_record(&mut self, stage: StagePosition) -> &mut StageRecord {
        self.queue
            .summary
            .stage_mut(self.queue.stages.number(stage))
    }

    /// Position of an item's stage. Returns `None` if the pipeline has no such stage.
    fn stage_of(&self, item: &Item) -> Option<StagePosition> {
        self.queue.pipeline.position(&item.stage)
    }

    /// Position of an item's stage, also if that stage was removed from the pipeline.
    fn position_of(&self, item: &Item) -> Option<StagePosition> {
        self.queue
            .stages
            .positions()
            .find(|&at| *self.stage_name(at) == item.stage)
    }

    fn stage_name(&self, stage: StagePosition) -> &StageName {
        &self.queue.record(stage).name
    }

    /// Removes an item that is finished.
    fn forget(&mut self, stage: StagePosition, item: &Item) -> Result<()> {
        self.queue.cache.forget_item(&item.id);
        if item.state == State::Dead {
            let number = self.number(stage);
            self.queue.causes.remove(number, item);
        }
        self.queue.fleet.forget_item(item);
        self.remember(item)?;
        self.forget_unrouted(item);
        self.records.remove(&key::index(self.number(stage), item))?;
        self.stage_record(stage).remove(item);
        self.records.remove(&key::item(&item.id))
    }

    /// Takes the files of an item that no route has taken out of the numbers of their stages.
    fn forget_unrouted(&mut self, item: &Item) {
        for name in &item.unrouted {
            self.queue.summary.forget_unrouted(name);
        }
    }

    /// Puts an item into a state, at the position `order` among the items in this state.
    fn set_state(
        &mut self,
        stage: StagePosition,
        item: &mut Item,
        state: State,
        order: u64,
    ) -> Result<()> {
        self.queue.cache.forget_item(&item.id);
        let number = self.number(stage);
        if item.changed_at > WallMs::ZERO {
            if item.state == State::Dead {
                self.queue.causes.remove(number, item);
            }
            self.records.remove(&key::index(number, item))?;
            self.stage_record(stage).remove(item);
        } else {
            self.stage_record(stage).forget_version(item);
        }
        // A replay restores a failure that was announced when its attempt ended.
        if state == State::Dead && (item.state == State::Leased || item.worker.is_empty()) {
            self.notify_of_dead(item)?;
        }
        // The pipeline may change while a command runs.
        let has_version = item.state == State::Leased && !item.made_by.is_empty();
        if state == State::Leased || (state == State::Done && !has_version) {
            self.queue
                .stages
                .version(stage)
                .clone_into(&mut item.made_by);
        }
        item.state = state;
        item.order = order;
        item.changed_at = self.now;
        self.stage_record(stage).add(item);
        self.records
            .put(&key::index(number, item), item.id.as_bytes())?;
        self.records.put(&key::item(&item.id), &item.to_json()?)
    }
}

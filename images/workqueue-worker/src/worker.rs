//! Claims items from the queue, and runs their commands, several at the same time.
//!
//! Each item has a lease, which the worker renews while the command runs. A thread runs one command after the
//! other in a directory of its own, and waits in between.
//!
//! A thread needs a slot only while its command runs. So a worker with more items than slots runs the next command
//! while the results of the last ones are written to the disk.

pub(crate) mod attempt;
mod backoff;
mod full_disk;
mod slots;

use std::collections::BTreeMap;
use std::fs::{self, TryLockError};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use management::duration::millis;
use management::outcomes::{Outcomes, Setback};
use management::{Handle, Load, NamedMutex};
use parking_lot::Mutex;
use queue::name::decoded_path;
use queue::pipeline::{Pipeline, Resources, Run, StagePosition};
use queue::{
    Beat, Claim, Claimed, Epoch, Failure, Held, Item, ItemId, Outcome, Report, StageName, Verdict,
    WorkerName, ask,
};
use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle as Runtime;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use self::attempt::{Attempt, AttemptDir, Executors, Finished, GROUP_SIZE, SyncGroups};
use self::backoff::Backoff;
use self::slots::{Slot, Slots};
use crate::exec::memory::MemoryNote;
use crate::exec::persistent::Persistent;
use crate::exec::{ExecTarget, Stop, end_idle_supervisors, supervisor};
use crate::protocol::reply::AskError;
use crate::protocol::source::{RETRY, Source, is_held};
use crate::protocol::worker_name;

/// How long the queue may wait for an item before it responds to a claim.
const WAIT: Duration = Duration::from_secs(20);
/// The wait for a request that offers only some of the slots. A pending request does not include the slots, CPUs and
/// memory that become free meanwhile, and cancelling it could lose a response with items, so it is renewed often.
const PARTLY_BUSY_WAIT: Duration = Duration::from_secs(1);
/// Longest time between two renewals of the leases.
const BEAT_EVERY: Duration = Duration::from_secs(5);
/// Longest text about the progress of a command.
const PROGRESS_CHARS_MAX: usize = 200;
/// How many bytes are read from the end of the file with the progress.
const PROGRESS_BYTES_MAX: u64 = 4096;
/// After an error, the worker looks this often whether it may start further commands.
const BACKOFF_STEP: Duration = Duration::from_millis(250);
/// How often a paused worker tells the queue that it is still there.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);
/// After a command that is shorter than this, a worker may take items ahead. Beside longer commands, the wait for the
/// disk does not matter.
const SHORT_COMMAND: Duration = Duration::from_millis(50);
/// Number of items that a worker may claim beyond its slots. One group of results is then collected while another
/// one is written to the disk.
const ITEMS_AHEAD: u64 = 2 * GROUP_SIZE;

/// Called after each attempt.
pub(crate) type Watcher = Box<dyn Fn(&Item, &Finished) + Send + Sync>;

/// The machine on which a worker runs commands.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    /// How many commands may run at the same time.
    pub(crate) slots: u64,
    /// CPUs and memory for all commands together.
    pub(crate) total: Resources,
    /// Directory with the files of the running commands.
    pub(crate) dir: PathBuf,
    pub(crate) place: ExecTarget,
    /// Names of the stages whose items the worker takes. Empty for all stages.
    pub(crate) stages: Vec<StageName>,
    /// Whether the worker may have more items than slots. That is only right if no other worker could run them.
    pub(crate) takes_items_ahead: bool,
    /// Whether the queue belongs to one call of `make` or `run --each`, and has no other worker.
    pub(crate) is_alone: bool,
    /// Whether results must go to a volume, because the queue would outlive this container and take them for done.
    pub(crate) needs_volume: bool,
}

/// Content of `item.json` while an item waits for a slot. Such an item cannot be the cause of a crash.
#[derive(Deserialize, Serialize)]
struct WaitingItem<I> {
    waiting: I,
}

/// An item, for a thread that runs its command.
struct Work {
    item: Item,
    pipeline: Arc<Pipeline>,
    /// Position of the item's stage in the pipeline.
    stage: StagePosition,
    /// Stops the command.
    stop: Arc<Stop>,
}

/// A thread that waits for an item. The thread exits when this is dropped.
struct IdleThread {
    works: Sender<Work>,
    /// Directory in which the thread runs its commands.
    dir: PathBuf,
}

/// Runs commands until it is stopped.
pub(crate) struct Worker {
    /// Name that no other worker has, and that changes with each start.
    name: WorkerName,
    host: String,
    /// The recent successes and failures of commands.
    pub(crate) attempts: Outcomes,
    source: Arc<dyn Source>,
    /// The latest pipeline. Running commands finish with the one with which they began.
    pipeline: NamedMutex<Arc<Pipeline>>,
    machine: Machine,
    /// Keeps other workers out of the directory. They would report the running commands as crashed.
    _lock: fs::File,
    executors: Executors,
    watcher: Watcher,
    state: NamedMutex<State>,
    idle_threads: Mutex<Vec<IdleThread>>,
    /// Stops of finished items, for the next items. Each new `Stop` would cost three system calls.
    spare_stops: Mutex<Vec<Arc<Stop>>>,
    /// Commands that keep running and wait for an item, by the position of their stage and their slot. Each comes
    /// with the version of its stage.
    processes: Mutex<BTreeMap<(StagePosition, u64), (String, Persistent)>>,
    slots: Slots,
    sync_groups: SyncGroups,
    /// Whether the last command was shorter than [`SHORT_COMMAND`].
    has_short_commands: AtomicBool,
    /// Set for good after an error of the machine, because the threads for items ahead may have caused it.
    has_had_error: AtomicBool,
    /// Set while the worker takes no items because its disk is full.
    waits_for_space: AtomicBool,
    backoff: Mutex<Backoff>,
    /// Wakes the task that claims items, because a command has ended or a pause is over.
    changed: Notify,
}

/// Id of an item, and number of its lease.
type LeaseKey = (ItemId, Epoch);

#[derive(Default)]
struct State {
    running: BTreeMap<LeaseKey, RunningItem>,
    /// CPUs and memory that the running items need.
    used: Resources,
    /// Number of attempts since the start of the worker.
    started: u64,
    /// Number of attempts that are running, or whose files and reports are not finished.
    unfinished: u64,
    /// Number of directories that were created for threads.
    dirs: u64,
    is_paused: bool,
}

struct RunningItem {
    stop: Arc<Stop>,
    needs: Resources,
    dir: PathBuf,
}

// === impl Worker ===

impl Worker {
    /// Starts a worker on the current runtime. Before that, the worker reports the commands that were cut off when
    /// an earlier process was killed.
    pub(crate) fn start(
        source: Arc<dyn Source>,
        pipeline: Pipeline,
        mut machine: Machine,
        watcher: Watcher,
        handle: &Handle,
    ) -> Result<Arc<Self>> {
        // A container may have much less memory than the machine on which it runs.
        machine.total.memory = machine.total.memory.min(management::memory_bytes());
        let dir = &machine.dir;
        let path = dir.display();
        fs::create_dir_all(dir)
            .with_context(|| format!("creating the worker's state directory {path} failed"))?;
        let lock = fs::File::open(dir)?;
        let state = dir.parent().unwrap_or(dir).display();
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                bail!("another worker uses the directory {state}; give each worker its own --state")
            }
            Err(TryLockError::Error(error)) => bail!(
                "locking the directory {state} failed: {error}; set --state to a directory on a file \
                 system that supports flock"
            ),
        }
        supervisor::adopt_orphans()?;
        let http = http_client::Client::new(|builder| builder)?;
        let executors = Executors {
            place: machine.place.clone(),
            meter: Arc::default(),
            http,
            runtime: Runtime::current(),
            is_service: !machine.is_alone,
            needs_volume: machine.needs_volume,
        };

        let worker = Self {
            name: worker_name::unique(),
            host: worker_name::host(),
            attempts: Outcomes::default(),
            waits_for_space: AtomicBool::new(false),
            source,
            pipeline: NamedMutex::new("pipeline", Arc::new(pipeline)),
            slots: Slots::new(machine.slots),
            sync_groups: SyncGroups::default(),
            has_short_commands: AtomicBool::new(false),
            has_had_error: AtomicBool::new(false),
            machine,
            _lock: lock,
            executors,
            watcher,
            state: NamedMutex::new("running items", State::default()),
            idle_threads: Mutex::default(),
            spare_stops: Mutex::default(),
            processes: Mutex::default(),
            backoff: Mutex::default(),
            changed: Notify::new(),
        };
        worker.report_interrupted()?;
        worker.executors.meter.start()?;

        let worker = Arc::new(worker);
        let claiming_worker = Arc::clone(&worker);
        handle.spawn("claim", async move { claiming_worker.claim_items().await });
        let beating_worker = Arc::clone(&worker);
        handle.spawn("beat", async move { beating_worker.renew_leases().await });
        Ok(worker)
    }

    /// The name under which the queue knows this worker.
    pub(crate) fn name(&self) -> &WorkerName {
        &self.name
    }

    /// How many commands may run at the same time.
    pub(crate) fn slots(&self) -> u64 {
        self.machine.slots
    }

    /// The number of running commands, and of all that were started.
    pub(crate) fn load(&self) -> Load {
        let state = self.state.lock();
        Load {
            in_flight: state.unfinished,
            taken: state.started,
        }
    }

    /// Stops starting commands.
    pub(crate) fn pause(&self) {
        self.state.lock().is_paused = true;
        self.changed.notify_one();
    }

    /// Starts commands again.
    pub(crate) fn resume(&self) {
        self.state.lock().is_paused = false;
        self.changed.notify_one();
    }

    /// Stops the running commands, and waits up to `time_limit` until their items are back in the queue.
    pub(crate) fn end(&self, time_limit: Duration) {
        self.pause();
        for running in self.state.lock().running.values() {
            running.stop.request();
        }
        let deadline = Instant::now() + time_limit;
        while self.state.lock().unfinished > 0 && Instant::now() < deadline {
            #[expect(clippy::disallowed_methods, reason = "polls only during shutdown")]
            thread::sleep(Duration::from_millis(5));
        }
        end_idle_supervisors();
    }

    /// Reports the commands that were cut off when an earlier process of this worker was killed. Their items
    /// start again at once, and do not wait until their leases expire.
    fn report_interrupted(&self) -> Result<()> {
        let memory = MemoryNote::read(&self.machine.dir);
        for entry in fs::read_dir(&self.machine.dir)? {
            let entry = entry?;
            let dir = entry.path();
            let description = fs::read(dir.join(attempt::ITEM)).unwrap_or_default();
            if let Ok(item) = serde_json::from_slice::<Item>(&description) {
                self.report_interrupted_item(&item, &dir, memory.is_suspect(&item.id));
            } else if let Ok(WaitingItem { waiting }) = serde_json::from_slice(&description) {
                self.report_interrupted_item(&waiting, &dir, false);
            }
            if let Err(error) = attempt::remove(&entry) {
                warn!(folder = %dir.display(), %error, "removing the files of a finished \
                                                           attempt failed; they stay on the disk");
            }
        }
        Ok(())
    }

    /// Reports an attempt that was cut off. The item loses an attempt only if it may have caused the crash.
    fn report_interrupted_item(&self, item: &Item, dir: &Path, is_suspect: bool) {
        if let Some(results) = self.results_dir(item) {
            attempt::remove_partial(item, &dir.join("out"), &results);
        }
        let outcome = if is_suspect {
            Outcome::Failed(Failure {
                cause: "the worker exited while the command was running".to_owned(),
                verdict: Verdict::Crash,
                ..Failure::default()
            })
        } else {
            Outcome::Released
        };
        let report = Report {
            log_key: attempt::keep_log(item, dir, self.source.as_ref()),
            ..Report::new(item, outcome)
        };

        // If the queue does not get this report, the lease expires.
        let was_running = self
            .source
            .ask(ask::Report(vec![report]))
            .blocking_reply()
            .is_ok_and(|Held { held, .. }| held == [true]);
        if was_running {
            info!(
                item = item.id.as_str(),
                counts_as_crash = is_suspect,
                "found an item whose command was cut off when this worker was killed; the queue tries again"
            );
        }
    }

    /// Directory to which the results of an item are published.
    fn results_dir(&self, item: &Item) -> Option<PathBuf> {
        let pipeline = self.pipeline.lock();
        let stage = &pipeline[pipeline.position(&item.stage)?];
        let dir = stage.run.as_ref()?.publish.as_ref()?;
        Some(decoded_path(dir))
    }

    /// Claims items whenever another command may start.
    async fn claim_items(self: &Arc<Self>) {
        let mut wait = WAIT;
        loop {
            self.extend_pause_while_disk_is_full();
            let slots = self.usable_slots();
            let Some(claim) = self.next_claim(self.items_max(slots), wait) else {
                let is_paused = slots == 0 || self.state.lock().is_paused;
                if is_paused && !self.machine.is_alone {
                    self.announce_pause().await;
                } else if slots < self.machine.slots {
                    let _ = timeout(BACKOFF_STEP, self.changed.notified()).await;
                } else {
                    self.changed.notified().await;
                }
                continue;
            };
            let response = self.source.ask(ask::Claim(claim)).reply().await;
            // After a refused token, only a response makes the worker ready again, so the queue must not hold it back.
            let has_failed = matches!(response, Err(AskError::Unavailable(_)));
            wait = if has_failed { Duration::ZERO } else { WAIT };

            match response {
                Ok(Claimed::Items(items)) => {
                    for item in items {
                        self.start_item(item);
                    }
                }
                Ok(Claimed::Pipeline(pipeline)) => self.adopt(pipeline),
                Err(error @ (AskError::Refused(_) | AskError::Unexpected)) => {
                    warn!(
                        %error,
                        "the queue refused a request for work; trying again in a second"
                    );
                    sleep(RETRY).await;
                }
                Err(AskError::Unavailable(error)) => {
                    warn!(%error, "claiming work from the queue failed; trying again in a second");
                    sleep(RETRY).await;
                }
                Err(AskError::Ending) => sleep(RETRY).await,
            }
        }
    }

    /// Waits for a moment, during which a request for no items keeps this worker in the queue's list.
    async fn announce_pause(&self) {
        let claim = Claim {
            // Otherwise the queue would respond at once after a reload.
            version: String::new(),
            ..self.claim(0, Resources::default(), 2 * ANNOUNCE_EVERY)
        };
        let _request = self.source.ask(ask::Claim(claim));
        let _ = timeout(ANNOUNCE_EVERY, self.changed.notified()).await;
    }

    /// Uses another pipeline for all commands that start from now on.
    fn adopt(&self, pipeline: Pipeline) {
        info!(
            pipeline = pipeline.name,
            version = pipeline.version,
            "received a new pipeline from the queue; running commands finish as they began"
        );
        for stage in &self.machine.stages {
            if pipeline.position(stage).is_none() {
                warn!(
                    stage = stage.as_str(),
                    "the new pipeline lacks a stage that --stage names; this worker gets only items of its other stages"
                );
            }
        }
        *self.pipeline.lock() = Arc::new(pipeline);
        let old_processes = std::mem::take(&mut *self.processes.lock());
        for (_, process) in old_processes.into_values() {
            // Ending a command can take some time.
            self.executors.runtime.spawn_blocking(|| process.end());
        }
    }

    /// Whether the worker takes more items than it has slots, so that no slot waits for the disk.
    fn is_ahead(&self) -> bool {
        self.machine.takes_items_ahead
            && self.has_short_commands.load(Relaxed)
            && !self.has_had_error.load(Relaxed)
    }

    /// How many items the worker may have while it can use this many slots.
    fn items_max(&self, usable_slots: u64) -> u64 {
        usable_slots.saturating_add(if self.is_ahead() { ITEMS_AHEAD } else { 0 })
    }

    /// The next request for items. Returns `None` if no further command may start.
    fn next_claim(&self, items_max: u64, wait: Duration) -> Option<Claim> {
        let state = self.state.lock();
        let free_slots = items_max.saturating_sub(state.running.len() as u64);
        if free_slots == 0 || state.is_paused {
            return None;
        }
        let used = state.used;
        drop(state);

        let wait = if free_slots < self.items_max(self.machine.slots) {
            wait.min(PARTLY_BUSY_WAIT)
        } else {
            wait
        };
        Some(self.claim(free_slots, used, wait))
    }

    /// The request of a thread for the item after this one. The slot of this one counts as free, because its
    /// command has ended. Returns `None` if the worker starts no commands.
    fn claim_after(&self, lease: &LeaseKey) -> Option<Claim> {
        if self.usable_slots() == 0 {
            return None;
        }
        let state = self.state.lock();
        let has_too_many = state.running.len() as u64 > self.items_max(self.machine.slots);
        if state.is_paused || has_too_many {
            return None;
        }
        let mut used = state.used;
        if let Some(ended) = state.running.get(lease) {
            used.cpu -= ended.needs.cpu;
            used.memory -= ended.needs.memory;
        }
        drop(state);
        // The thread does not wait for an item. The task of `claim_items` does that.
        Some(self.claim(1, used, Duration::ZERO))
    }

    /// A request for up to `max` items that fit beside the used resources.
    fn claim(&self, max: u64, used: Resources, wait: Duration) -> Claim {
        let total = self.machine.total;
        Claim {
            worker: self.name.clone(),
            stages: self.machine.stages.clone(),
            version: self.pipeline.lock().version.clone(),
            max,
            free: Resources {
                cpu: total.cpu.saturating_sub(used.cpu),
                memory: total.memory.saturating_sub(used.memory),
            },
            total,
            wait_ms: millis(wait),
            host: Some(self.host.clone()),
        }
    }

    /// Gives an item to a waiting thread, or to a new one.
    fn start_item(self: &Arc<Self>, item: Item) {
        if self.usable_slots() == 0 {
            // The item was in flight when an error began the pause.
            self.release(&item);
        } else if let Err(error) = self.give_to_thread(&item) {
            self.set_error(format!("preparing a command failed: {error}"));
            self.release(&item);
        }
    }

    fn give_to_thread(self: &Arc<Self>, item: &Item) -> io::Result<()> {
        let idle_thread = self.idle_threads.lock().pop();
        let thread = match idle_thread {
            Some(thread) => thread,
            None => self.start_thread()?,
        };
        match self.add_running(item.clone(), thread.dir.clone()) {
            // The thread waits as long as its sender exists, so the channel is open.
            Ok(work) => thread
                .works
                .send(work)
                .map_err(|_| io::ErrorKind::BrokenPipe.into()),
            Err(error) => {
                self.idle_threads.lock().push(thread);
                Err(error)
            }
        }
    }

    /// Adds an item to the running ones.
    fn add_running(&self, item: Item, dir: PathBuf) -> io::Result<Work> {
        let spare_stop = self.spare_stops.lock().pop();
        let stop = spare_stop.map_or_else(Stop::new, Ok)?;
        let pipeline = Arc::clone(&self.pipeline.lock());
        let Some(stage) = pipeline.position(&item.stage) else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let needs = pipeline[stage].needs_of_machine;

        let mut state = self.state.lock();
        state.used.cpu += needs.cpu;
        state.used.memory += needs.memory;
        state.started += 1;
        state.unfinished += 1;
        if state.is_paused {
            // The item was in flight when the worker was stopped.
            stop.request();
        }
        let running = RunningItem {
            stop: Arc::clone(&stop),
            needs,
            dir,
        };
        state.running.insert(lease_key(&item), running);
        Ok(Work {
            item,
            pipeline,
            stage,
            stop,
        })
    }

    /// Removes an item from the running ones.
    fn remove_running(&self, lease: &LeaseKey) {
        let mut state = self.state.lock();
        let Some(ended) = state.running.remove(lease) else {
            return;
        };
        state.used.cpu -= ended.needs.cpu;
        state.used.memory -= ended.needs.memory;
        if (state.running.len() as u64) < self.items_max(self.machine.slots) {
            self.changed.notify_one();
        }
    }

    /// Starts a thread that runs one command after the other in a directory of its own.
    fn start_thread(self: &Arc<Self>) -> io::Result<IdleThread> {
        let mut state = self.state.lock();
        state.dirs += 1;
        let number = state.dirs;
        drop(state);

        let dir = self.machine.dir.join(format!("{}-{number}", self.name));
        let attempt_dir = AttemptDir::create(dir.clone())?;

        let (sender, works) = channel();
        let worker = Arc::clone(self);
        thread::Builder::new()
            .name("attempt".to_owned())
            .spawn(move || worker.run_thread(works, attempt_dir))?;
        Ok(IdleThread { works: sender, dir })
    }

    /// Runs the items that a thread gets, and waits in between.
    fn run_thread(&self, mut works: Receiver<Work>, mut dir: AttemptDir) {
        while let Ok(work) = works.recv() {
            if self.run_items(work, &mut dir).is_err() {
                // This thread exits, and a new one gets an empty directory.
                return;
            }
            let mut idle_threads = self.idle_threads.lock();
            if self.usable_slots() == 0 {
                // The machine may be short of threads or descriptors.
                return;
            }
            let (sender, receiver) = channel();
            works = receiver;
            idle_threads.push(IdleThread {
                works: sender,
                dir: dir.path().to_owned(),
            });
        }
    }

    /// Runs the command of an item, and then those of further items, as long as the queue has some.
    ///
    /// # Errors
    /// The directory could not be emptied, so no other command may run there.
    fn run_items(&self, first: Work, attempt_dir: &mut AttemptDir) -> io::Result<()> {
        let mut next = Some(first);
        while let Some(work) = next {
            let Some(slot) = self.wait_for_slot(&work, attempt_dir) else {
                self.give_back(&work);
                return Ok(());
            };
            let mut report = self.run_item(&work, slot, attempt_dir);
            // The files are removed first, because the queue may need the room on the disk.
            let cleared = attempt_dir.clear();
            self.check_disk_after_cleanup(&mut report.outcome);
            let dir = attempt_dir.path();
            next = self.report(&work.item, dir, ask::Report(vec![report]));
            self.state.lock().unfinished -= 1;
            // After the report, no other thread can stop this item.
            if !work.stop.is_requested() {
                self.spare_stops.lock().push(work.stop);
            }

            if let Err(error) = cleared {
                warn!(folder = %dir.display(), %error, "removing the files of a finished \
                                                           attempt failed; they stay on the disk");
                if let Some(work) = next {
                    self.give_back(&work);
                }
                return Err(error);
            }
        }
        Ok(())
    }

    /// Takes a slot for an item. Returns `None` if its command must not start.
    fn wait_for_slot(&self, work: &Work, dir: &AttemptDir) -> Option<Slot<'_>> {
        let mut has_waited = false;
        let slot = self.slots.take(|| {
            has_waited = true;
            let description = serde_json::to_vec(&WaitingItem {
                waiting: &work.item,
            });
            // Without this file, the item comes back after a crash when its lease expires.
            let _ = dir.write_item(description.unwrap_or_default());
        });
        let is_too_late = has_waited && (self.usable_slots() == 0 || self.state.lock().is_paused);
        (!is_too_late && !work.stop.is_requested()).then_some(slot)
    }

    /// Starts no commands for a while, because this worker cannot run them.
    fn set_error(&self, reason: String) {
        if self.usable_slots() > 0 {
            warn!(
                reason,
                "this worker cannot run commands; trying again in 5 seconds"
            );
        }
        self.has_had_error.store(true, Relaxed);
        self.backoff.lock().fail(reason, Instant::now());

        // Waiting threads may hold the very processes and descriptors that commands lack.
        self.idle_threads.lock().clear();
        self.spare_stops.lock().clear();
        end_idle_supervisors();
    }

    /// Why this worker cannot run commands. `None` if it can.
    pub(crate) fn error(&self) -> Option<String> {
        self.backoff.lock().error(Instant::now()).map(str::to_owned)
    }

    /// How many commands may run at this moment.
    fn usable_slots(&self) -> u64 {
        self.backoff
            .lock()
            .slots(self.machine.slots, Instant::now())
    }

    /// Returns an item whose command was not started.
    fn give_back(&self, work: &Work) {
        self.state.lock().unfinished -= 1;
        self.remove_running(&lease_key(&work.item));
        self.release(&work.item);
    }

    /// Returns an item to the queue, without the loss of an attempt. Each return replaces the cause for which the item
    /// waits, so this one repeats the worker's error.
    fn release(&self, item: &Item) {
        let report = Report {
            worker_error: self.error(),
            ..Report::new(item, Outcome::Released)
        };
        // If the queue does not get this report, the lease expires.
        drop(self.source.ask(ask::Report(vec![report])));
    }

    /// Runs the command of an item, and returns the report for the queue.
    fn run_item(&self, work: &Work, slot: Slot<'_>, dir: &AttemptDir) -> Report {
        let item = &work.item;
        let stage = &work.pipeline[work.stage];
        let default_run = Run::default();
        let attempt = Attempt {
            item,
            stage,
            run: stage.run.as_ref().unwrap_or(&default_run),
            dir,
            executors: &self.executors,
            source: self.source.as_ref(),
            slot: slot.number,
            sync_groups: self.is_ahead().then_some(&self.sync_groups),
        };

        let process = self.take_process(work, slot.number);
        let started = Instant::now();
        let mut finished = attempt.make(&work.stop, process, |process| {
            self.has_short_commands
                .store(started.elapsed() < SHORT_COMMAND, Relaxed);
            if let Some(process) = process {
                self.keep_process(process, work, slot.number);
            }
            drop(slot);
        });
        self.check_disk_after_command(&mut finished.outcome);
        match &finished.outcome {
            Outcome::Done(_) => self.attempts.succeed(),
            Outcome::Failed(failure) => {
                let remedy = "read the commands' output in this worker's log";
                self.attempts
                    .record(Setback::Failed, "an attempt failed", &failure.cause, remedy);
            }
            Outcome::Released => {}
        }
        (self.watcher)(item, &finished);
        if finished.halts_worker.get() {
            self.pause();
        }

        if let Some(error) = &finished.worker_error {
            self.set_error(error.clone());
        }
        let mut outcome = finished.outcome;
        if let Some(reason) = finished.lost_output.into_inner() {
            self.set_error(reason);
            outcome = Outcome::Released;
        }
        Report {
            log_key: finished.log_key,
            usage: finished.usage,
            worker_error: finished.worker_error,
            ..Report::new(item, outcome)
        }
    }

    /// The command that waits in a slot for an item of this stage. It is ended if it has loaded other `deps`.
    fn take_process(&self, work: &Work, slot: u64) -> Option<Persistent> {
        let (version, process) = self.processes.lock().remove(&(work.stage, slot))?;
        if version != work.item.made_by {
            process.end();
            return None;
        }
        Some(process)
    }

    /// Keeps a command for the next item of its stage in its slot. A command that has failed, or that belongs to an old
    /// pipeline, is ended.
    fn keep_process(&self, process: Persistent, work: &Work, slot: u64) {
        let is_current = Arc::ptr_eq(&work.pipeline, &self.pipeline.lock());
        if !process.ready || !is_current {
            process.end();
            return;
        }
        self.processes
            .lock()
            .insert((work.stage, slot), (work.item.made_by.clone(), process));
    }

    /// Sends the report of an item. Returns the next item, if the queue has one.
    fn report(&self, item: &Item, dir: &Path, report: ask::Report) -> Option<Work> {
        let lease = lease_key(item);
        let report_reply = self.source.ask(report.clone());
        // Both requests are sent before a response is read, so the queue handles them in one transaction.
        let claim = self.claim_after(&lease);
        let claim_reply = claim.map(|claim| self.source.ask(ask::Claim(claim)));
        // The queue replies to this request last, so the thread sleeps only once.
        let claimed = claim_reply.and_then(|response| response.blocking_reply().ok());

        if !is_held(item, self.source.as_ref(), &report, report_reply) {
            info!(
                item = item.id.as_str(),
                epoch = item.epoch.get(),
                "the item was cancelled, or its lease had expired; the result was discarded"
            );
        }
        let next = match claimed {
            Some(Claimed::Items(items)) => items.into_iter().next(),
            Some(Claimed::Pipeline(pipeline)) => {
                self.adopt(pipeline);
                None
            }
            None => None,
        };
        let next = next.and_then(|next| self.add_next(next, dir));
        self.remove_running(&lease);
        next
    }

    /// Adds the next item of a thread to the running ones. Returns the item to the queue if that fails.
    fn add_next(&self, item: Item, dir: &Path) -> Option<Work> {
        let added = self.add_running(item.clone(), dir.to_owned());
        if added.is_err() {
            self.release(&item);
        }
        added.ok()
    }

    /// Renews the leases of all running items, and stops the commands of items that were cancelled.
    async fn renew_leases(&self) {
        loop {
            sleep(self.pause_between_beats()).await;
            let beats = self.beats();
            if beats.is_empty() {
                continue;
            }
            let response = self.source.ask(ask::Beat(beats.clone())).reply().await;
            let Ok(Held { held, .. }) = response else {
                // The next renewal follows before the leases expire.
                continue;
            };
            for (beat, is_held) in beats.into_iter().zip(held) {
                let state = self.state.lock();
                let running = state.running.get(&(beat.id, beat.epoch));
                if let Some(running) = running.filter(|_| !is_held) {
                    running.stop.request();
                }
            }
        }
    }

    fn pause_between_beats(&self) -> Duration {
        let pipeline = self.pipeline.lock();
        let leases = pipeline.stages.iter().map(|stage| stage.lease_ms);
        let shortest_lease = Duration::from_millis(leases.min().unwrap_or(u64::MAX));
        (shortest_lease / 3).min(BEAT_EVERY)
    }

    /// The heartbeats of all running items, with the progress of their commands.
    fn beats(&self) -> Vec<Beat> {
        // The lock is not held while files are read.
        let mut dirs = Vec::new();
        for (lease, running) in &self.state.lock().running {
            dirs.push((lease.clone(), running.dir.clone()));
        }
        let mut beats = Vec::with_capacity(dirs.len());
        for ((id, epoch), dir) in dirs {
            beats.push(Beat {
                progress: read_progress(&dir.join("progress")).unwrap_or_default(),
                ..Beat::new(id, epoch)
            });
        }
        beats
    }
}

fn lease_key(item: &Item) -> LeaseKey {
    (item.id.clone(), item.epoch)
}

/// Reads the last line of the file in which a command reports its progress. The command may have put anything in
/// the place of this file, such as a pipe.
fn read_progress(path: &Path) -> io::Result<String> {
    let nonblocking = OFlags::NONBLOCK.bits().cast_signed();
    let mut file = fs::File::options()
        .read(true)
        .custom_flags(nonblocking)
        .open(path)?;
    let metadata = file.metadata()?;
    let length = if metadata.is_file() {
        metadata.len()
    } else {
        0
    };

    let length_read = length.min(PROGRESS_BYTES_MAX);
    file.seek(SeekFrom::Start(length - length_read))?;
    let mut end = Vec::new();
    file.take(length_read).read_to_end(&mut end)?;
    let end = String::from_utf8_lossy(&end);
    let last_line = end.lines().last().unwrap_or_default();
    Ok(last_line.chars().take(PROGRESS_CHARS_MAX).collect())
}

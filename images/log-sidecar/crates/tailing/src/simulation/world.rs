//! The simulated machine and its store: what exists, when the process crashes, and how time passes. What
//! applications do to their logs is in `applications`.

mod applications;
mod archive;
mod disk;
mod inode;
mod outage;
mod plan;
mod record;
mod script;
mod store;
mod volume;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use testing::Rng;

use self::applications::REPORT;
use self::inode::SimInode;
use self::outage::Outage;
use self::plan::{Plan, Purpose};
use self::volume::Volume;
use self::workers::Worker;
use crate::disk::Inode;
use crate::tail::Incident;

pub(super) use self::disk::{SimDisk, SimFile, SimMedium};
pub(super) use self::record::Record;
pub(super) use self::script::{Change, Crash};
pub(super) use self::store::SimStore;

/// Time between two checks of a quiet file.
const CHECK_INTERVAL_MS: u64 = 3_000;
/// A quiet file may be skipped by one check, and a second check confirms that it was overwritten.
const CHECKS_TO_NOTICE: usize = 3;

/// Mistakes that a programmer might make. The simulation must find each of them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Bug {
    /// The ends of files are not compared.
    NoWindow,
    /// Files of which the first and the last kilobyte are equal are taken for the same.
    EndsAlone,
    /// An upload is confirmed before the object is in the store.
    EarlyResponse,
    /// The key of an object has the time of the upload, so that a repeated upload makes a second object.
    TimeInKey,
    /// Lines are uploaded before they are safe on the disk.
    NoSync,
    /// A file counts as closed without any evidence, so that its name alone decides.
    NameAlone,
    /// A request to stop does not shorten the pause between two tries of an upload.
    LongPause,
    /// A full volume is not noticed, so that a failed append looks like a rewrite.
    NeverFull,
}

/// The simulated environment of the process: files, journal, store and clock.
pub(super) struct World(Mutex<State>);

struct State {
    plan: Plan,
    /// Random numbers for the current event of an application, for faults of the store, and for the process.
    rng: Rng,
    faults: Rng,
    choices: Rng,
    /// The time and the kind of each action of an application, and of each crash.
    scenario: Vec<(u64, String)>,
    /// Whether each call of the process counts twice, as if its code had more of them.
    doubles_calls: bool,
    /// The crash that a script has ordered for the next upload.
    upload_crash: Option<Crash>,
    prints_events: bool,
    bug: Option<Bug>,
    now_ms: u64,
    /// How often the process will still crash.
    crashes_left: u32,
    has_crashed: bool,
    /// When the running process started, and when it has checked its files.
    started_ms: u64,
    checks_ms: Vec<u64>,
    /// Whether a part is being uploaded. Reads for an upload do not count as a look at a file.
    is_saving: bool,
    /// There are no more faults, and applications have exited.
    is_calm: bool,

    files: Vec<SimInode>,
    paths: BTreeMap<PathBuf, usize>,
    /// The copy that is being made by `copytruncate`.
    copying: Option<Copying>,
    /// When a file was last emptied after copying.
    emptied_ms: u64,
    record: Record,
    line_count: u64,
    workers: Vec<Worker>,
    volume: Volume,

    /// The patterns of log-sidecar match rotated names too.
    matches_rotated: bool,
    /// A report beside the logs is written anew from time to time.
    has_report: bool,
    /// Applications reserve room behind their lines.
    adds_padding: bool,
    /// Rotated logs are moved into a directory.
    moves_to_dir: bool,
    /// The file system knows no times of birth.
    has_no_birth_times: bool,
    /// Logs have quiet periods, and archives get the time of their log's last write.
    is_like_logrotate: bool,
    /// Applications write nothing before this time.
    quiet_until_ms: u64,
    /// How many files the process may keep open.
    open_max: usize,
    /// The directories in the store name a day.
    has_date_dirs: bool,
    /// Distinguishes the lines of two machines that save to the same place.
    host: char,

    /// The journal of log-sidecar: the synced bytes, and the bytes that a power failure may lose.
    synced_journal: Vec<u8>,
    unsynced_journal: Vec<u8>,
    objects: BTreeMap<String, Bytes>,
    /// Keys of the objects that can be listed, but never read.
    unreadable: BTreeSet<String>,
    /// Uploads that the store carries out later.
    late_uploads: Vec<(String, Bytes)>,
    /// The store has no conditional writes, so that an upload replaces an object.
    replaces_objects: bool,
    outage: Option<Outage>,
    /// When a long comparison of the first bytes of a file ends.
    comparisons: BTreeMap<(usize, u64), u64>,
}

/// A file that is copied, and emptied as soon as its copy is on the disk.
#[derive(Clone, Copy)]
struct Copying {
    file: usize,
    copy: usize,
    begun_ms: u64,
    /// Whether the process had looked at the content before it was copied.
    was_seen: bool,
    /// Whether the process has searched for files since then, and whether it has compared the copy.
    is_found: bool,
    is_compared: bool,
}

// === impl Bug ===

impl Bug {
    pub(super) const ALL: [Self; 8] = [
        Self::NoWindow,
        Self::EndsAlone,
        Self::EarlyResponse,
        Self::TimeInKey,
        Self::NoSync,
        Self::NameAlone,
        Self::LongPause,
        Self::NeverFull,
    ];
}

// === impl World ===

impl World {
    /// A machine whose store has these objects of another machine already.
    pub(super) fn new(
        seed: u64,
        bug: Option<Bug>,
        prints_events: bool,
        host: char,
        objects: BTreeMap<String, Bytes>,
    ) -> Arc<Self> {
        let mut rng = Rng::new(seed);
        let matches_rotated = rng.one_in(2);
        // The world begins up to ten minutes before midnight, so that some runs cross it.
        let now_ms = 12 * 86_400_000 - rng.draw() % 600_000;
        let crashes_left = 1 + u32::try_from(rng.below(4)).unwrap();
        let has_no_birth_times = matches_rotated && rng.one_in(2);
        let replaces_objects = rng.one_in(3);
        let state = State {
            plan: Plan::new(seed),
            faults: rng.clone(),
            choices: rng.clone(),
            rng,
            scenario: Vec::new(),
            doubles_calls: false,
            upload_crash: None,
            prints_events,
            bug,
            now_ms,
            crashes_left,
            has_crashed: false,
            started_ms: now_ms,
            checks_ms: Vec::new(),
            is_saving: false,
            is_calm: false,
            files: Vec::new(),
            paths: BTreeMap::new(),
            copying: None,
            emptied_ms: 0,
            record: Record::default(),
            line_count: 0,
            workers: Vec::new(),
            volume: Volume::default(),
            matches_rotated,
            has_report: !seed.is_multiple_of(3),
            adds_padding: seed.is_multiple_of(4),
            moves_to_dir: seed % 5 < 2,
            has_no_birth_times,
            is_like_logrotate: false,
            quiet_until_ms: 0,
            open_max: usize::MAX,
            has_date_dirs: false,
            host,
            synced_journal: Vec::new(),
            unsynced_journal: Vec::new(),
            objects,
            unreadable: BTreeSet::new(),
            late_uploads: Vec::new(),
            replaces_objects,
            outage: None,
            comparisons: BTreeMap::new(),
        };
        let world = Arc::new(Self(Mutex::new(state)));
        world.restart();
        world
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Prints an event, when a single seed is replayed.
    pub(super) fn print(&self, event: impl FnOnce() -> String) {
        self.state().print(event);
    }

    pub(super) fn crashes_left(&self) -> u32 {
        self.state().crashes_left
    }

    pub(super) fn has_crashed(&self) -> bool {
        self.state().has_crashed
    }

    pub(super) fn host(&self) -> char {
        self.state().host
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.state().now_ms
    }

    /// A random number below `end`.
    pub(super) fn below(&self, end: usize) -> usize {
        self.state().choices.below(end)
    }

    pub(super) fn set_open_max(&self, open_max: usize) {
        let mut state = self.state();
        state.open_max = open_max;
        state.record.lacks_descriptors = true;
    }

    pub(super) fn has_birth_times(&self) -> bool {
        !self.state().has_no_birth_times
    }

    pub(super) fn double_calls(&self) {
        self.state().doubles_calls = true;
    }

    pub(super) fn scenario(&self) -> Vec<(u64, String)> {
        self.state().scenario.clone()
    }

    pub(super) fn act_like_logrotate(&self) {
        self.state().is_like_logrotate = true;
    }

    pub(super) fn use_date_dirs(&self) {
        self.state().has_date_dirs = true;
    }

    pub(super) fn set_saving(&self, is_saving: bool) {
        self.state().is_saving = is_saving;
    }

    /// Lets up to two seconds pass, in which applications go on.
    pub(super) fn pass_time(&self) {
        let mut state = self.state();
        state.begin_turn();
        state.now_ms += state.rng.draw() % 2_000;
        for file in &mut state.files {
            file.checked = file.read.clone();
        }
        if state.is_like_logrotate && state.rng.one_in(30) {
            state.quiet_until_ms = state.now_ms + state.rng.draw() % 60_000;
        }
        if !state.is_calm {
            state.continue_copy();
            state.act(true);
            // Files are deleted here only, where the process has no file open for a moment alone.
            state.delete();
            state.run_workers();
            state.fill_or_free_volume();
        }
    }

    /// Carries out the events of this turn for which the process has made too few calls.
    pub(super) fn end_turn(&self) {
        let mut state = self.state();
        state.plan.end_turn();
        state.run_due_events();
    }

    /// Notes that the process has checked its files, and was free to write the results to its journal.
    pub(super) fn note_check(&self) {
        let mut state = self.state();
        let now_ms = state.now_ms;
        let is_due = |last_ms: &u64| last_ms + CHECK_INTERVAL_MS <= now_ms;
        if !state.has_crashed && state.checks_ms.last().is_none_or(is_due) {
            state.checks_ms.push(now_ms);
        }
    }

    /// Ends all faults and all applications, so that everything can be saved.
    pub(super) fn calm_down(&self) {
        let mut state = self.state();
        state.is_calm = true;
        state.finish_copy();
    }

    /// The journal as a new process finds it.
    pub(super) fn journal(&self) -> Vec<u8> {
        self.state().synced_journal.clone()
    }

    /// All objects of the store, those of late uploads included.
    pub(super) fn objects(&self) -> BTreeMap<String, Bytes> {
        let mut state = self.state();
        state.carry_out_late_uploads();
        state.objects.clone()
    }

    pub(super) fn record(&self) -> Record {
        self.state().record.clone()
    }

    /// Notes the incidents and the losses that a process has counted.
    pub(super) fn note_reports(&self, reports: &[(Option<Incident>, Inode)]) {
        let record = &mut self.state().record;
        for &(incident, inode) in reports {
            match incident {
                Some(Incident::SavedAgain) => {
                    record.counted_duplicates.insert(inode);
                }
                _ => record.note_counted_loss(inode),
            }
        }
    }

    /// Prepares the next life of the process after a crash. Applications write on meanwhile.
    pub(super) fn restart(&self) {
        let mut state = self.state();
        state.begin_turn();
        let now_ms = state.now_ms;
        state.scenario.push((now_ms, "start".to_owned()));
        // Only the process dies, or the power fails. Where the patterns do not match rotated names, a file that
        // the journal has lost could never be found again, so there the power stays.
        let is_power_failure = state.matches_rotated && state.rng.one_in(2);
        let actions = state.rng.below(8);
        state.recover_from_crash(is_power_failure);
        state.crashes_left = state.crashes_left.saturating_sub(1);
        if state.crashes_left > 0 {
            state.plan.plan_crash();
        }

        for _ in 0..actions {
            let rotates = state.matches_rotated;
            state.act(rotates);
        }
    }
}

// === impl State ===

impl State {
    fn print(&self, event: impl FnOnce() -> String) {
        if self.prints_events {
            println!("{} {}", self.now_ms, event());
        }
    }

    fn begin_turn(&mut self) {
        self.plan.begin_turn();
        self.faults = self.plan.numbers_of_turn(Purpose::Faults);
        self.choices = self.plan.numbers_of_turn(Purpose::Process);
        self.begin_event();
    }

    fn begin_event(&mut self) {
        self.rng = self.plan.next_event();
    }

    /// Counts a call of the process, which may crash instead. Applications may act before the call.
    fn step(&mut self) -> io::Result<()> {
        self.plan.count_call();
        if self.doubles_calls {
            self.plan.count_call();
        }
        if !self.has_crashed {
            self.run_due_events();
        }
        if self.has_crashed {
            self.print(|| "crashed".to_owned());
            return Err(io::Error::other("crashed"));
        }
        Ok(())
    }

    fn run_due_events(&mut self) {
        if self.is_calm {
            return;
        }
        self.has_crashed |= self.plan.take_crash();
        while self.plan.take_action() {
            // Where the patterns do not match rotated names, the process must know a file before it is renamed,
            // and a file that is open at this moment may be open for a moment only.
            self.act(self.matches_rotated);
        }
    }

    fn recover_from_crash(&mut self, is_power_failure: bool) {
        self.lose_journal(is_power_failure);
        if is_power_failure {
            self.lose_unsynced_lines();
        }
        // A request takes less time than a process needs to start.
        self.carry_out_late_uploads();

        self.has_crashed = false;
        self.record.note_crash();
        for file in &mut self.files {
            // The process may have crashed before it wrote down what it saw.
            file.was_seen = false;
            file.read = 0..0;
            file.checked = 0..0;
        }
        self.excuse_unrecorded_failed_appends(is_power_failure);
        self.excuse_unrecorded_erasures(is_power_failure);
        for worker in &mut self.workers {
            worker.was_noticed = false;
        }
        if let Some(copying) = &mut self.copying {
            // The new process does not know which files are being copied, so the copy ends soon.
            copying.begun_ms = 0;
        }
    }

    /// Applies a crash to the journal: a power failure loses a part of the unsynced bytes. The last line may be
    /// torn.
    fn lose_journal(&mut self, is_power_failure: bool) {
        let mut kept_bytes = self.unsynced_journal.len();
        if is_power_failure {
            kept_bytes = self.rng.below(kept_bytes + 1);
        }
        self.synced_journal
            .extend_from_slice(&self.unsynced_journal[..kept_bytes]);
        if self.rng.one_in(3) {
            self.synced_journal.extend(b"\0\0torn");
        }
        self.unsynced_journal.clear();
    }

    /// After a crash, excuses the erased lines of which the journal cannot know. Others must be counted as lost.
    fn excuse_unrecorded_erasures(&mut self, is_power_failure: bool) {
        let checks_ms = std::mem::take(&mut self.checks_ms);
        let recorded_until_ms = match checks_ms.iter().nth_back(CHECKS_TO_NOTICE - 1) {
            Some(check_ms) if !is_power_failure => *check_ms,
            _ => 0,
        };
        let started_ms = std::mem::replace(&mut self.started_ms, self.now_ms);
        let is_unrecorded =
            |_: &String, erased_ms: &mut u64| *erased_ms >= recorded_until_ms.max(started_ms);

        let record = &mut self.record;
        let unrecorded = record.endangered.extract_if(.., is_unrecorded);
        record
            .erased_unchecked
            .extend(unrecorded.map(|(line, _)| line));
    }

    /// Applies a power failure to the logs, which lose some of their unsynced lines.
    fn lose_unsynced_lines(&mut self) {
        // A file that is being copied keeps its lines: it could not be distinguished from its copy.
        let copied_file = self.copying.map(|copying| copying.file);
        for (number, file) in self.files.iter_mut().enumerate() {
            if copied_file == Some(number) {
                continue;
            }
            let unsynced = file.text.len() - file.synced;
            let kept_bytes = file.synced + self.rng.below(unsynced + 1);
            let lost_text = file.cut_lines(kept_bytes);
            if self.prints_events && !lost_text.is_empty() {
                println!("file {number} loses {} lines", lost_text.lines().count());
            }
            self.record
                .erased_unchecked
                .extend(lost_text.lines().map(str::to_owned));

            // The file has the time of a write whose lines are gone. So it looks like a report that a job has
            // written again with the same lines.
            if !lost_text.is_empty() && file.text.len() <= file.synced {
                let text = String::from_utf8_lossy(&file.text);
                self.record
                    .ambiguous
                    .extend(text.lines().map(str::to_owned));
            }
        }
    }

    /// Records that the lines of a file from this offset on are about to be destroyed.
    fn erase(&mut self, index: usize, from: usize) {
        let file = &self.files[index];
        let mut offset = from;
        for line in str::from_utf8(&file.text[from..]).unwrap().lines() {
            if file.checked.contains(&offset) {
                self.record.endangered.insert(line.to_owned(), self.now_ms);
            } else {
                self.record.erased_unchecked.insert(line.to_owned());
            }
            offset += line.len() + 1;
        }
    }

    /// Whether the first bytes of a file have been compared. For a long file, that takes a while.
    fn has_compared(&mut self, file: usize, end: u64) -> bool {
        let ends_ms = self.now_ms
            + self
                .plan
                .numbers(Purpose::Comparison, [file as u64, end])
                .draw()
                % 4_000;
        self.now_ms >= *self.comparisons.entry((file, end)).or_insert(ends_ms)
    }

    fn carry_out_late_uploads(&mut self) {
        for (key, object) in std::mem::take(&mut self.late_uploads) {
            if self.replaces_objects || !self.objects.contains_key(&key) {
                self.objects.insert(key, object);
            }
        }
    }

    /// A file that has other bytes than this one, but the same first and last kilobyte of its first `end` bytes.
    fn file_with_same_ends(&mut self, file: usize, end: u64) -> Option<usize> {
        let head_end = end.min(1024);
        let ends = (
            self.files[file].window(head_end),
            self.files[file].window(end),
        );
        (0..self.files.len()).find(|other| {
            let other = &mut self.files[*other];
            ends.1.is_some() && (other.window(head_end), other.window(end)) == ends
        })
    }
}

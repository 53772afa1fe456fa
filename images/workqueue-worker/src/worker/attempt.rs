//! Makes one attempt at an item: prepares its files, runs its command, and saves the outputs.
//!
//! Each attempt has a directory with `in`, `out`, `tmp` and `item.json`, which is emptied for the next attempt.
//! If a worker finds such a directory when it starts, a crash may have cut off an attempt.

mod bucket;
mod container;
mod dir;
mod outputs;
mod partial;
mod publish;
mod sync_group;

use std::cell::{Cell, OnceCell};
use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use command_quoting::NameInProgram;
use management::duration::{self, millis};
use processes::exit_code;
use queue::name::{decoded_path, is_inside, numbered};
use queue::pipeline::{self, ExitMeaning, Kind, Mode, Run, Stage};
use queue::{Beat, Content, Failure, File, Item, ItemId, Outcome, Usage, Verdict, ask};
use rustix::io::Errno;
use serde_json::{Value, json};

pub(crate) use self::dir::{AttemptDir, remove};
pub(crate) use self::outputs::{INLINE_BYTES_MAX, inline, is_as_published};
pub(crate) use self::partial::remove_partial;
pub(crate) use self::publish::same_content;
pub(crate) use self::sync_group::{GROUP_SIZE, SyncGroups};
use crate::clock;
use crate::disk;
use crate::exec::memory::{MeasuredItem, MemoryMeter, MemoryNote};
use crate::exec::persistent::Persistent;
use crate::exec::push::push;
use crate::exec::{Ended, ExecTarget, Exit, Log, NotStarted, Record, Spawn, Stop, Streams, Task};
use crate::protocol::blobs;
use crate::protocol::reply::Unavailable;
use crate::protocol::source::{OutputTaken, Source, is_held};

const LOG_TARGET: &str = "workqueue_worker::attempt";
/// File that describes the item of an attempt. After a crash it shows which attempt was interrupted.
pub(crate) const ITEM: &str = "item.json";
/// Directories of an attempt: its inputs, its outputs, and temporary files of the command.
const DIRS: [&str; 3] = ["in", "out", "tmp"];
/// File to which a command writes the delay before its retry.
const RETRY_AFTER: &str = "retry_after";
/// How many bytes from the end of a command's output are stored with a failed item.
const LOG_TAIL_BYTES: usize = 4 * 1024;
/// `EX_DATAERR` of sysexits.h.
const BAD_DATA: u8 = 65;
/// Exit codes of shells for a program that cannot be run, or that does not exist.
const NOT_RUN: [u8; 2] = [exit_code::NOT_EXECUTABLE, exit_code::NOT_FOUND];
/// File with the whole output of the command, for stages that keep it.
const LOG: &str = "log";
/// Errors of the system that another machine may not have.
const MACHINE_ERRORS: [Errno; 10] = [
    Errno::NOSPC,
    Errno::DQUOT,
    Errno::ROFS,
    Errno::ACCESS,
    Errno::MFILE,
    Errno::NFILE,
    Errno::AGAIN,
    Errno::NOMEM,
    Errno::IO,
    Errno::CONNREFUSED,
];
/// The errors that may concern the files of one item only.
const FILE_ERRORS: [Errno; 4] = [Errno::NOSPC, Errno::DQUOT, Errno::ROFS, Errno::ACCESS];

/// An item, and all that its command needs.
pub(crate) struct Attempt<'a> {
    pub(crate) item: &'a Item,
    pub(crate) stage: &'a Stage,
    pub(crate) run: &'a Run,
    /// Directory that no other attempt uses at the same time.
    pub(crate) dir: &'a AttemptDir,
    pub(crate) executors: &'a Executors,
    pub(crate) source: &'a dyn Source,
    /// Number of the slot in which the command runs, from 0.
    pub(crate) slot: u64,
    /// Set if the results may wait for those of other commands, to be written to the disk together.
    pub(crate) sync_groups: Option<&'a SyncGroups>,
}

/// How commands are run.
pub(crate) struct Executors {
    pub(crate) place: ExecTarget,
    pub(crate) meter: Arc<MemoryMeter>,
    /// Client for stages whose items are sent to a server.
    pub(crate) http: http_client::Client,
    pub(crate) runtime: tokio::runtime::Handle,
    /// Whether the worker runs until it is stopped, and so can wait for new credentials. That of `make` cannot.
    pub(crate) is_service: bool,
    /// Whether an item waits instead of publishing into the container's own file system.
    pub(crate) needs_volume: bool,
}

/// The result of an attempt, and what is known of its command.
pub(crate) struct Finished {
    pub(crate) outcome: Outcome,
    pub(crate) log: Log,
    /// The whole output, if the attempt was made for a directory.
    pub(crate) streams: Option<Streams>,
    /// Key of the blob with the whole output, for stages that keep it.
    pub(crate) log_key: Option<String>,
    /// Exit code of the command. No value if the command was not run to its end.
    pub(crate) code: Option<u8>,
    /// How the process of the command ended, also if it was stopped.
    pub(crate) exit: Option<Exit>,
    pub(crate) usage: Option<Usage>,
    pub(crate) started: SystemTime,
    pub(crate) took: Duration,
    /// Why this worker cannot run commands at all, such as a full disk.
    pub(crate) worker_error: Option<String>,
    /// Set by the watcher if the output of the command could not be passed on. The item then goes back to
    /// the queue, with this as the reason.
    pub(crate) lost_output: OnceCell<String>,
    /// Set by the watcher if no further command may start.
    pub(crate) halts_worker: Cell<bool>,
}

/// Result of an attempt, from which the next state of its item follows.
enum AttemptResult {
    Done(Vec<File>),
    Failed(String, Verdict),
    /// The command was stopped, and the item goes back to the queue.
    Released,
    /// The worker cannot run commands, for this reason. The item goes back to the queue.
    WorkerError(String),
    /// The worker cannot read or write a file. It pauses, and the item waits behind the others.
    FileError(String),
}

/// Error: an input does not fit on the disk.
#[derive(Debug, thiserror::Error)]
#[error("the worker's disk has no room for {} ({bytes} bytes); give a worker more space in --state, or cancel the item", name.display())]
struct NoRoom {
    name: PathBuf,
    bytes: u64,
}

/// Error: the results would be deleted with the worker's container.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} is on no volume, so its results would be deleted with the worker's container; mount a volume there, or start \
     the worker with --publish-in-container",
    .0.display()
)]
struct NoVolume(PathBuf);

/// Error: two collected files would have the same path.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} and {} both have a file {}, with different content; give the files different names, or remove `keep_names`",
    parts[0], parts[1], name.display()
)]
struct NameTaken {
    name: PathBuf,
    parts: [ItemId; 2],
}

// === impl Attempt ===

impl Attempt<'_> {
    /// Runs the command, or gives the item to one that keeps running, and saves the outputs. Between these
    /// steps, `after_command` gets the command that keeps running, if there is one.
    pub(crate) fn make(
        &self,
        stop: &Stop,
        mut process: Option<Persistent>,
        after_command: impl FnOnce(Option<Persistent>),
    ) -> Finished {
        let started = SystemTime::now();
        let clock = Instant::now();
        let mut record = Record::default();

        let result = self.run_command(stop, &mut process, &mut record);
        // A command that keeps running may have sent its result as text.
        let response = process
            .as_mut()
            .and_then(|process| process.text.take())
            .filter(|_| self.run.stdout);
        after_command(process);
        let log_key = if self.run.keep_log {
            keep_log(self.item, self.dir.path(), self.source)
        } else {
            None
        };
        let took = clock.elapsed();
        let code = match result {
            Ok(Ended::Exit(code)) => Some(code),
            _ => None,
        };

        let judgement = match result {
            Ok(ended) => self.judge(ended, response),
            Err(error) => judge_error(&error),
        };
        let mut worker_error = None;
        let outcome = match judgement {
            AttemptResult::Done(files) => Outcome::Done(files),
            AttemptResult::Failed(cause, verdict) => Outcome::Failed(Failure {
                cause,
                verdict,
                log: record.log.end(LOG_TAIL_BYTES),
                took_ms: millis(took),
                after_ms: self.retry_after(),
                ..Failure::default()
            }),
            AttemptResult::Released => Outcome::Released,
            AttemptResult::WorkerError(error) => {
                worker_error = Some(error);
                Outcome::Released
            }
            AttemptResult::FileError(cause) => {
                worker_error = Some(cause.clone());
                Outcome::Failed(Failure {
                    cause,
                    verdict: Verdict::Postponed,
                    took_ms: millis(took),
                    ..Failure::default()
                })
            }
        };
        Finished {
            outcome,
            log: record.log,
            streams: record.streams,
            log_key,
            code,
            exit: record.exit_report.map(|exit_report| exit_report.exit),
            usage: record.exit_report.map(|exit_report| exit_report.usage),
            started,
            took,
            worker_error,
            lost_output: OnceCell::new(),
            halts_worker: Cell::new(false),
        }
    }

    /// Runs the command to its end.
    fn run_command(
        &self,
        stop: &Stop,
        process: &mut Option<Persistent>,
        record: &mut Record,
    ) -> Result<Ended> {
        self.ensure_volume()?;
        let (task, item) = self.prepare(process.is_some())?;
        if !self.confirm_copies() {
            return Ok(Ended::Stopped);
        }
        if self.run.keep_log {
            record.log = Log::whole(fs::File::create(self.dir.path().join(LOG))?);
        }
        // Only `run --each` has a directory of inputs.
        if self.run.inputs.is_some() {
            record.streams = Some(Streams::new(self.dir.path()));
        }

        self.source.note_start(self.item);
        let place = &self.executors.place;
        let measured = MeasuredItem {
            meter: &self.executors.meter,
            id: &self.item.id,
            dir: self.dir.path(),
        };
        match &self.run.mode {
            Mode::Exec => task
                .run_and_record(place, Some(measured), stop, record)
                .with_context(|| place.run_failure()),
            Mode::Http(url) => {
                let retry_after = self.dir.path().join(RETRY_AFTER);
                let request = push(&self.executors.http, url, &task, &item, stop, &retry_after);
                self.executors.runtime.block_on(request)
            }
            Mode::Persistent => {
                let process = match process {
                    Some(process) => process,
                    None => {
                        let started = Persistent::start(place, task.spawn);
                        process.insert(started.with_context(|| place.run_failure())?)
                    }
                };
                process
                    .run_item(&item, measured, task.timeout, stop, &mut record.log)
                    .with_context(|| place.run_failure())
            }
        }
    }

    fn ensure_volume(&self) -> Result<(), NoVolume> {
        let is_checked =
            self.executors.needs_volume && self.run.bucket.is_none() && !self.item.partial;
        match self
            .run
            .publish
            .as_deref()
            .filter(|_| is_checked)
            .map(decoded_path)
        {
            Some(directory) if container::is_ephemeral(&directory) => Err(NoVolume(directory)),
            _ => Ok(()),
        }
    }

    /// Whether the command reads a file in its own place, as that of `run --each` always does. A `join` or `reduce`
    /// needs a directory with exactly its own inputs.
    fn reads_in_place(&self) -> bool {
        self.run.replace
            && !self.run.spares_inputs
            && self.item.files.len() == 1
            && self.stage.kind == Kind::Run
    }

    /// Asks the queue whether the published files that were just copied were still those of this item.
    fn confirm_copies(&self) -> bool {
        let has_copies = !self.run.spares_inputs
            && !self.reads_in_place()
            && self
                .item
                .files
                .iter()
                .any(|file| matches!(file.content, Content::Path(_)));
        if !has_copies {
            return true;
        }
        let beat = ask::Beat(vec![Beat {
            has_read_inputs: true,
            ..Beat::new(self.item.id.clone(), self.item.epoch)
        }]);
        is_held(self.item, self.source, &beat, self.source.ask(beat.clone()))
    }

    /// Saves the outputs of a command that has succeeded, or classifies its failure.
    fn judge(&self, ended: Ended, response: Option<String>) -> AttemptResult {
        let crashed = |cause: &str| AttemptResult::Failed(cause.to_owned(), Verdict::Crash);
        match ended {
            Ended::Stopped => AttemptResult::Released,
            Ended::OutOfMemory => crashed("out of memory"),
            Ended::Lost => {
                let dir = self.dir.path();
                let attempts = dir.parent().unwrap_or(dir);
                if MemoryNote::read(attempts).is_suspect(&self.item.id) {
                    crashed("the container that ran the command exited")
                } else {
                    // Another command has probably filled the memory of the container.
                    AttemptResult::Released
                }
            }
            Ended::Away(cause) => AttemptResult::Failed(cause, Verdict::Postponed),
            Ended::Refused(cause, verdict) => AttemptResult::Failed(cause, verdict),
            Ended::TimedOut => {
                let limit = Duration::from_millis(self.run.timeout_ms.unwrap_or(0));
                let limit = duration::format(limit);
                let cause = format!("stopped after the timeout of {limit}");
                AttemptResult::Failed(cause, Verdict::Retry)
            }
            Ended::Exit(code) => match self.meaning(code) {
                Some((cause, verdict)) => AttemptResult::Failed(cause, verdict),
                None => match outputs::take(self, response) {
                    Ok(files) => AttemptResult::Done(files),
                    Err(error) => judge_output_error(&error),
                },
            },
        }
    }

    /// The cause and the verdict for the exit code of a failed command. `None` if the command has succeeded.
    fn meaning(&self, code: u8) -> Option<(String, Verdict)> {
        let verdict = match (self.run.exit_codes.get(&code), code) {
            (Some(ExitMeaning::Ok), _) | (None, 0) => return None,
            (Some(ExitMeaning::Retry), _) => Verdict::Retry,
            (Some(ExitMeaning::Dead), _) | (None, BAD_DATA) => Verdict::Dead,
            (None, code) if NOT_RUN.contains(&code) => Verdict::Misconfigured,
            _ => Verdict::Retry,
        };
        Some((Failure::exit_cause(code), verdict))
    }

    /// When the command wants its item to be tried again.
    fn retry_after(&self) -> Option<u64> {
        let text = management::read_text(&self.dir.path().join(RETRY_AFTER), 64).ok()?;
        duration::parse(text.trim()).ok().map(millis)
    }

    /// Writes the inputs to the directory. Returns the command, and the description of the item for a command that
    /// keeps running. If that command runs already, its words and variables are not needed.
    fn prepare(&self, is_running: bool) -> Result<(Task, Value)> {
        let [input_dir, output_dir, temporary_dir] = DIRS.map(|name| self.dir.path().join(name));
        self.dir
            .write_item(self.item.to_json()?)
            .context("writing item.json, the description of the item, failed")?;

        let first_input = self.prepare_inputs(&input_dir)?;
        let text = self.input_text(&first_input)?;
        let output = within(&output_dir, output_name(self.item))?;
        let item_paths = ItemPaths {
            item: self.item,
            input: &first_input,
            input_dir: match (self.item.files.len(), first_input.parent()) {
                (1, Some(parent)) if !self.run.keep_names => parent,
                _ => &input_dir,
            },
            output: &output,
            output_dir: &output_dir,
        };

        let mut spawn = Spawn {
            stdin: self.run.stdin.then(|| first_input.clone()),
            stdout: self.run.stdout.then(|| output.clone()),
            ..Spawn::default()
        };
        if !is_running {
            spawn.words = item_paths.command(&self.run.command)?;
            spawn.env = self.environment(&item_paths, &temporary_dir);
        }
        let task = Task {
            spawn,
            timeout: self.run.timeout_ms.map(Duration::from_millis),
            grace: Duration::from_millis(self.run.grace_ms),
        };
        let mut description = item_paths.described();
        if let Some(text) = text {
            description["text"] = text.into();
        }
        Ok((task, description))
    }

    /// Brings all input files to this machine, and returns the path of the first one.
    fn prepare_inputs(&self, dir: &Path) -> Result<PathBuf> {
        if self.run.keep_names {
            return self.prepare_named_inputs(dir);
        }
        let files = &self.item.files;
        let mut first_input = None;
        for (index, file) in files.iter().enumerate() {
            if self.reads_in_place()
                && let Content::Path(original) = &file.content
            {
                return Ok(self.original_path(&file, original));
            }
            let name = if files.len() == 1 {
                file.name.clone()
            } else {
                numbered(&file.name, index + 1, files.len())
            };
            let path = within(dir, &name)?;
            self.write_input(&file, &path)?;
            first_input.get_or_insert(path);
        }
        Ok(first_input.unwrap_or_default())
    }

    /// Does the same as [`Attempt::prepare_inputs`] for a stage with `keep_names`.
    fn prepare_named_inputs(&self, dir: &Path) -> Result<PathBuf> {
        for (index, file) in self.item.files.iter().enumerate() {
            let path = within(dir, &file.name)?;
            if !path.try_exists()? {
                self.write_input(&file, &path)?;
                continue;
            }
            // Two stages may pass on the same file.
            let copy = self.dir.path().join("tmp/duplicate");
            self.write_input(&file, &copy)?;
            if !path.is_file() || !same_content(&path, &copy)? {
                let first = self
                    .item
                    .files
                    .iter()
                    .position(|it| Path::new(&it.name).starts_with(&file.name));
                bail!(NameTaken {
                    name: decoded_path(&file.name),
                    parts: [first.unwrap_or(0), index].map(|index| part_of_file(self.item, index)),
                });
            }
            fs::remove_file(copy)?;
        }
        Ok(dir.join(decoded_path(self.item.input_name())))
    }

    fn write_input(&self, file: &File, path: &Path) -> Result<()> {
        let no_room = || NoRoom {
            name: decoded_path(&file.name),
            bytes: file.size,
        };
        // A download that fills the disk would also fail the commands of the other slots.
        if matches!(file.content, Content::Blob(_)) && disk::lacks_room(self.dir.path(), file.size)
        {
            bail!(no_room());
        }
        match self.copy_input(file, path) {
            Err(error) if has_errno(&error, &[Errno::NOSPC, Errno::DQUOT]) => {
                Err(error.context(no_room()))
            }
            result => result,
        }
    }

    fn copy_input(&self, file: &File, path: &Path) -> Result<()> {
        match &file.content {
            Content::Path(original) => {
                let original = self.original_path(file, original);
                fs::copy(&original, path).with_context(|| {
                    format!(
                        "copying the input {} into the item's working directory failed",
                        original.display()
                    )
                })?;
            }
            // The command gets the text in the description of the item.
            Content::Text(_) if self.gets_text() && self.item.files.len() == 1 => {}
            Content::Text(text) => fs::write(path, text)?,
            Content::Blob(key) => {
                self.source.fetch(key, path)?;
                let size = path.metadata()?.len();
                // The size is optional in a submission.
                let expected = file.size;
                ensure!(
                    expected == 0 || size == expected,
                    "the blob {key} is damaged: it has {size} bytes of {expected}"
                );
            }
        }
        Ok(())
    }

    /// Where an input file is that the queue has not stored. The input directory of `run --each` may have been moved
    /// since the file was submitted.
    fn original_path(&self, file: &File, submitted_path: &str) -> PathBuf {
        match &self.run.inputs {
            Some(dir) => decoded_path(dir).join(decoded_path(&file.name)),
            None => {
                // `make` publishes to relative paths, and a command may change its directory.
                let path = decoded_path(submitted_path);
                std::path::absolute(&path).unwrap_or(path)
            }
        }
    }

    /// Whether a command that keeps running gets the text of its input in the description of the item.
    fn gets_text(&self) -> bool {
        self.run.mode == Mode::Persistent && self.run.stdin
    }

    /// The text of the first input, for a command that gets it in the description of the item.
    fn input_text(&self, first_input: &Path) -> Result<Option<String>> {
        if !self.gets_text() {
            return Ok(None);
        }
        if let Some(file) = self.item.files.only()
            && let Content::Text(text) = &file.content
        {
            return Ok(Some(text.clone()));
        }
        let text = fs::read_to_string(first_input);
        text.context("reading the item's input file as UTF-8 text failed")
            .map(Some)
    }

    /// The variables that describe the item, and those of the stage.
    fn environment(&self, item_paths: &ItemPaths<'_>, temporary: &Path) -> Vec<(String, OsString)> {
        let item = self.item;
        let text = |text: &str| OsString::from(text);
        let number = |number: u64| OsString::from(number.to_string());
        let variables = [
            ("WQ_IN", item_paths.input.into()),
            ("WORK_ITEM_FILE", item_paths.input.into()),
            ("WQ_IN_DIR", item_paths.input_dir.into()),
            ("WQ_OUT", item_paths.output.into()),
            ("WQ_OUT_DIR", item_paths.output_dir.into()),
            ("WQ_ITEM", self.dir.path().join(ITEM).into()),
            ("WQ_PROGRESS", self.dir.path().join("progress").into()),
            ("TMPDIR", temporary.into()),
            ("WQ_ITEM_ID", text(&item.id)),
            ("WQ_IDEMPOTENCY_KEY", text(&item.id)),
            ("WQ_KEY", text(&item.key)),
            ("WQ_RUN", text(&item.run)),
            ("WQ_STAGE", text(&item.stage)),
            ("WQ_ATTEMPT", number(attempt_number(item))),
            ("WQ_MAX_ATTEMPTS", number(self.stage.retry.max)),
            ("WQ_EPOCH", number(item.epoch.get())),
            ("WQ_SLOT", number(self.slot)),
            ("WQ_DEADLINE_MS", number(self.deadline_ms())),
        ];

        let mut env = Vec::with_capacity(variables.len() + self.run.env.len());
        for (name, value) in variables {
            if !value.is_empty() {
                env.push((name.to_owned(), value));
            }
        }
        for (name, value) in &self.run.env {
            env.push((name.clone(), item_paths.fill(value)));
        }
        env
    }

    /// When the timeout of the command ends, in milliseconds since 1970. Returns 0 without a timeout.
    fn deadline_ms(&self) -> u64 {
        let Some(timeout_ms) = self.run.timeout_ms else {
            return 0;
        };
        (clock::now() + Duration::from_millis(timeout_ms)).ticks()
    }
}

/// The id of the part that has contributed the collected file at this index.
fn part_of_file(item: &Item, index: usize) -> ItemId {
    let mut ids = item
        .parts
        .values()
        .flat_map(|part| std::iter::repeat_n(part.id, part.files));
    ids.nth(index).unwrap_or_default()
}

/// Default name of the output: the name of the input. If inputs were gathered, also if there is only one
/// of them, the name of the submitted file.
pub(crate) fn output_name(item: &Item) -> &str {
    match item.files.only() {
        Some(file) if item.parts.is_empty() => &file.name,
        _ => &item.name,
    }
}

/// The number of the next attempt, which begins with 1.
fn attempt_number(item: &Item) -> u64 {
    item.failures + item.crashes + 1
}

fn judge_error(error: &anyhow::Error) -> AttemptResult {
    let text = format!("{error:#}");
    if error.is::<NameInProgram>() || error.is::<NameTaken>() {
        // Another attempt would have the same name.
        AttemptResult::Failed(text, Verdict::Dead)
    } else if error.is::<NoRoom>() || error.is::<NoVolume>() {
        AttemptResult::Failed(text, Verdict::Postponed)
    } else if has_errno(error, &FILE_ERRORS) {
        AttemptResult::FileError(text)
    } else if is_of_machine(error) {
        // Another machine may do better.
        AttemptResult::WorkerError(text)
    } else {
        AttemptResult::Failed(text, Verdict::Retry)
    }
}

fn judge_output_error(error: &anyhow::Error) -> AttemptResult {
    let text = format!("{error:#}");
    if has_errno(error, &FILE_ERRORS) {
        AttemptResult::FileError(text)
    } else if is_of_machine(error) {
        AttemptResult::WorkerError(text)
    } else if error.is::<OutputTaken>() {
        // Another attempt would make the same file.
        AttemptResult::Failed(text, Verdict::Dead)
    } else {
        let cause = format!("saving the outputs failed: {text}");
        if error.is::<publish::Conflict>() {
            AttemptResult::Failed(cause, Verdict::Dead)
        } else {
            AttemptResult::Failed(cause, Verdict::Retry)
        }
    }
}

/// The files of an item, which are the values of placeholders such as `{in}`.
pub(crate) struct ItemPaths<'a> {
    pub(crate) item: &'a Item,
    pub(crate) input: &'a Path,
    pub(crate) input_dir: &'a Path,
    pub(crate) output: &'a Path,
    pub(crate) output_dir: &'a Path,
}

impl ItemPaths<'_> {
    /// Description of the item for a command that keeps running.
    fn described(&self) -> Value {
        let mut meta = self.item.meta.clone();
        queue::exact::hide_spelling(&mut meta);
        json!({
            "id": self.item.id,
            "stage": self.item.stage,
            "attempt": attempt_number(self.item),
            "in": self.input.to_string_lossy(),
            "in_dir": self.input_dir.to_string_lossy(),
            "out": self.output.to_string_lossy(),
            "out_dir": self.output_dir.to_string_lossy(),
            "meta": meta,
        })
    }

    /// Replaces the placeholders of a command.
    pub(crate) fn command(&self, command: &[String]) -> Result<Vec<OsString>, NameInProgram> {
        command_quoting::fill(command, &|name| self.value(name))
    }

    /// The outputs that a command names. Returns `None` if there may be others.
    pub(crate) fn outputs(&self, command: &[String]) -> Option<Vec<PathBuf>> {
        command_quoting::outputs(command, &|name| self.value(name))
    }

    /// The outputs that a command names, also if it adds an extension to their names.
    pub(crate) fn named_outputs(&self, command: &[String]) -> Vec<PathBuf> {
        command_quoting::named_outputs(command, &|name| self.value(name))
    }

    /// Replaces the placeholders in a text that no interpreter reads.
    pub(crate) fn fill(&self, text: &str) -> OsString {
        command_quoting::fill_argument(text, &|name| self.value(name))
    }

    fn value(&self, name: &str) -> Option<OsString> {
        Some(match name {
            "in" => self.input.into(),
            "in_dir" => self.input_dir.into(),
            "out" => self.output.into(),
            "out." => self.output.with_extension("").into(),
            "out_dir" => self.output_dir.into(),
            "id" => self.item.id.as_str().into(),
            "name" => self.input.file_name()?.into(),
            "name." => self.input.file_stem()?.into(),
            name => pipeline::text(&self.item.meta, name.strip_prefix("meta.")?).into(),
        })
    }
}

/// Stores the whole output of a command, if there is a file with it.
pub(crate) fn keep_log(item: &Item, dir: &Path, source: &dyn Source) -> Option<String> {
    let log = dir.join(LOG);
    if !log.exists() {
        return None;
    }
    let key = blobs::log_key(item);
    match blobs::allow_existing(source.store(&log, &key)) {
        Ok(()) => Some(key),
        Err(error) => {
            tracing::warn!(
                target: LOG_TARGET,
                item = item.id.as_str(),
                error = format!("{error:#}"),
                "storing the output of a command failed; this output will be missing in `logs`"
            );
            None
        }
    }
}

/// Path of a file in a directory, from its encoded name. Creates the directories in which the file is.
///
/// # Errors
/// The name leads out of the directory.
pub(crate) fn within(dir: &Path, name: &str) -> Result<PathBuf> {
    if !is_inside(name) {
        bail!("invalid file name {name:?}: expected a relative path that stays in its directory");
    }
    let path = dir.join(decoded_path(name));
    if let Some(parent) = path.parent()
        && parent != dir
        && let Err(error) = fs::create_dir_all(parent)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(error.into());
    }
    Ok(path)
}

fn has_errno(error: &anyhow::Error, numbers: &[Errno]) -> bool {
    error
        .chain()
        .filter_map(|cause| Errno::from_io_error(cause.downcast_ref()?))
        .any(|it| numbers.contains(&it))
}

/// Whether an error comes from the machine and not from the item, such as a full disk, too many processes, or
/// a blob store that does not respond.
fn is_of_machine(error: &anyhow::Error) -> bool {
    if error.is::<Unavailable>() || error.is::<bucket::StoreOutage>() {
        return true;
    }
    error.chain().any(|cause| {
        let Some(error) = cause.downcast_ref::<io::Error>() else {
            return false;
        };
        let number = Errno::from_io_error(error);
        NotStarted::is_cause_of(error) || number.is_some_and(|it| MACHINE_ERRORS.contains(&it))
    })
}

#[cfg(test)]
mod tests;

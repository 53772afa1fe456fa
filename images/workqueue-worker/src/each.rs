//! `run --each IN OUT -- COMMAND`: runs a command for every file of a directory.
//!
//! The queue is in the directory of the outputs, so a second call continues where the first one ended.

mod in_place;
mod joblog;
mod own_edits;
mod owners;
mod plan;
pub(crate) mod previous_calls;
mod row_files;
mod rows;
mod settled;
mod steps;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use queue::call::{Call, CallRequest, Ids, QueueSetup, Repeat};
use queue::name::{decoded_path, encoded_path, hash};
use queue::notify::{Event, Target};
use queue::pipeline::{Pipeline, Retry, Run, Stage};
use queue::{Content, File, Item, Outcome};

use self::in_place::Watched;
use self::joblog::JobLog;
pub(crate) use self::own_edits::OwnEdits;
pub(crate) use self::owners::EachSource;
pub(crate) use self::plan::Planned;
pub(crate) use self::steps::EachSteps;
use crate::config::RunArgs;
use crate::display::Display;
use crate::failure::{is_retried, with_last_line};
use crate::inputs::named_files::{NamedFiles, Rules};
use crate::inputs::rows::Row;
use crate::inputs::walk::FileFilter;
use crate::protocol::outcome::CallOutcome;
use crate::rerun::named::not_written;
use crate::rerun::outputs::OutputCheck;
use crate::server::notify::{NotifyProxy, send_with_retries};
use crate::worker::attempt::{Finished, ItemPaths};
use crate::{frozen, print};

/// The only stage.
const STAGE: &str = "each";

/// A call of `run --each`, with its directories and its command.
pub(crate) struct Each {
    input: PathBuf,
    pub(crate) output: PathBuf,
    filter: FileFilter,
    /// The rows of the input, if that is a list or a table.
    rows: Option<Vec<Row>>,
    command: Vec<String>,
    /// The command in the form that ids cover.
    command_in_ids: String,
    /// The columns that the command uses.
    used_keys: BTreeSet<String>,
    named_files: NamedFiles,
    /// Whether another row can have the name of an earlier one.
    has_numbered_names: bool,
    retry: Retry,
    timeout: Option<Duration>,
    pub(crate) prunes: bool,
    only_missing: bool,
    /// Whether inputs run although they are done.
    again: bool,
    /// Number of files that may be dead-lettered before the run stops.
    pub(crate) halt: Option<u64>,
    pub(crate) dry_run: bool,
    joblog: Option<Mutex<JobLog>>,
    /// Receiver of a notification when the run has ended.
    notify: Option<Target>,
    pub(crate) display: Arc<Display>,
    /// Hashes of the ids of all inputs that were found, also of those that are left out.
    known: Mutex<BTreeSet<u64>>,
    pub(crate) own_edits: OwnEdits,
    watched: Mutex<Watched>,
    /// Whether any change of an input during its command counts as an edit by that command.
    accepts_edits: bool,
    progress: Mutex<Progress>,
    /// Some files or directories could not be read.
    has_unreadable: AtomicBool,
    /// The output of a command could not be passed on, so no more commands are started.
    has_lost_output: AtomicBool,
}

/// The work of this call, without that of earlier calls.
#[derive(Default)]
struct Progress {
    /// Hashes of the ids of the items whose last attempt has ended.
    ran: BTreeSet<u64>,
    dead: u64,
    skipped: usize,
}

// === impl Each ===

impl Each {
    /// Reads the arguments after `run`. Without `--each` there is no value.
    pub(crate) fn new(args: &RunArgs) -> Result<Option<Self>> {
        let [input, output] = args.each.as_slice() else {
            return Ok(None);
        };
        let rows = rows::read(&args.rows, input)?;
        let input = resolved(input)?;
        let output = resolved(output)?;
        ensure!(
            input != output,
            "IN and OUT are the same directory, {}; write the results to another one",
            input.display()
        );
        ensure!(
            !args.command.is_empty(),
            "missing command; add it at the end, as in `-- cp {{in}} {{out}}`"
        );
        let is_file = |text: &str| Path::new(text).exists();
        let command = command_quoting::with_shell(args.command.clone(), is_file);

        let display = Arc::new(Display::default());
        if let Some((theirs, ours)) = command_quoting::missing_placeholder(&command) {
            let ours = match &rows {
                Some(_) if args.rows.lines => "{meta.line}",
                Some(_) => "{meta.COLUMN}",
                None => ours,
            };
            display.message(&format!(
                "the command has the placeholder {theirs} of GNU parallel, which is passed on as it \
                 is; write {ours} instead"
            ));
        }

        let dry_run = args.dry_run;
        let joblog = args
            .joblog
            .as_ref()
            .filter(|_| !dry_run)
            .map(|path| JobLog::open(path).map(Mutex::new));
        let mut each = Self {
            input,
            output,
            filter: FileFilter::new(&args.filter)?,
            rows,
            command_in_ids: frozen::texts(&command),
            command,
            used_keys: BTreeSet::new(),
            named_files: NamedFiles::default(),
            has_numbered_names: args.rows.has_numbered_names(),
            retry: Retry {
                max: args.max_attempts,
                base_ms: 200,
                ..Retry::default()
            },
            timeout: args.timeout.filter(|limit| !limit.is_zero()),
            prunes: args.prune,
            only_missing: args.only_missing,
            again: args.again,
            halt: args.halt,
            dry_run,
            joblog: joblog.transpose()?,
            notify: args.notify.clone(),
            display,
            known: Mutex::default(),
            own_edits: OwnEdits::default(),
            watched: Mutex::default(),
            accepts_edits: args.accept_edits,
            progress: Mutex::default(),
            has_unreadable: AtomicBool::new(false),
            has_lost_output: AtomicBool::new(false),
        };
        each.used_keys = each.pipeline().meta_keys();
        if args.rows.has_table() {
            let rules = Rules {
                compares_times: true,
                sees_all_files: true,
                repeats: args.again,
            };
            each.named_files = NamedFiles::new(&each.pipeline(), rules);
        }
        Ok(Some(each))
    }

    /// The pipeline of the queue, which has one stage.
    pub(crate) fn pipeline(&self) -> Pipeline {
        let run = Run {
            command: self.command.clone(),
            timeout_ms: self.timeout.map(management::duration::millis),
            grace_ms: 10_000,
            publish: Some(encoded_path(&self.output)),
            replace: true,
            inputs: Some(encoded_path(&self.input)),
            ..Run::default()
        };
        let stage = Stage {
            name: STAGE.into(),
            run: Some(run),
            retry: self.retry,
            lease_ms: 30_000,
            ..Stage::default()
        };
        Pipeline::new(STAGE, vec![stage])
    }

    /// The call for so many inputs, as the queue's rules see it. Commands start while later inputs are still read.
    pub(crate) fn call(&self, inputs: usize) -> Call {
        let request = CallRequest {
            inputs,
            is_partial: true,
            waits: true,
            owns_queue: true,
            ids: Ids::StatusAndCommand,
            repeat: if self.again {
                Repeat::Again
            } else {
                Repeat::Nothing
            },
            prunes: self.prunes,
            ..CallRequest::default()
        };
        let queue = QueueSetup {
            pipeline: self.pipeline(),
            ..QueueSetup::default()
        };
        Call { request, queue }
    }

    /// Whether files may be missing because a part of the input cannot be read.
    pub(crate) fn has_unreadable(&self) -> bool {
        self.has_unreadable.load(Ordering::Relaxed)
    }

    /// Whether the run must end, because the output of its commands cannot be passed on.
    pub(crate) fn has_lost_output(&self) -> bool {
        self.has_lost_output.load(Ordering::Relaxed)
    }

    /// Whether an item belongs to the current version of an input.
    fn is_current(&self, item: &Item) -> bool {
        self.known.lock().contains(&hash(&item.id))
    }

    /// Whether the limit of `--halt` is reached.
    pub(crate) fn is_halted(&self) -> bool {
        self.halt
            .is_some_and(|halt| self.progress.lock().dead >= halt)
    }

    /// Whether this call has run the item to its end.
    pub(crate) fn has_run(&self, item: &Item) -> bool {
        self.progress.lock().ran.contains(&hash(&item.id))
    }

    /// Whether the item has used up its attempts after crashes.
    pub(crate) fn keeps_crashing(&self, item: &Item) -> bool {
        item.crashes >= self.retry.crashes
    }

    pub(crate) fn count_skipped(&self, count: usize) {
        self.progress.lock().skipped += count;
    }

    /// Prints how many items ran in this call, and how many were skipped.
    pub(crate) fn print_summary(&self) {
        let progress = self.progress.lock();
        let mut text = format!("{} ran, {} skipped", progress.ran.len(), progress.skipped);
        if progress.skipped > 0 && !self.only_missing {
            text.push_str(" (already done; add --again to run them again)");
        }
        self.display.message(&text);
    }

    /// Calls `use_paths` with the placeholder values of a file, as if its outputs were written to their final paths.
    fn with_paths<T>(
        &self,
        item: &Item,
        path: &Path,
        use_paths: impl FnOnce(&ItemPaths<'_>) -> T,
    ) -> T {
        use_paths(&ItemPaths {
            item,
            input: path,
            input_dir: path.parent().unwrap_or(&self.input),
            output: &self.output.join(decoded_path(item.input_name())),
            output_dir: &self.output,
        })
    }

    /// Sends the notification that `--notify` requests.
    pub(crate) async fn notify(&self, outcome: &CallOutcome, proxy: Option<&NotifyProxy>) {
        let Some(target) = &self.notify else { return };
        let CallOutcome { done, dead, .. } = *outcome;
        let input = self.input.to_string_lossy();
        let mut event = Event::of_submission(&input, done, dead, outcome.cancelled);
        event.text =
            format!("the run for {input} has ended: {done} files done, {dead} dead-lettered");
        if outcome.cancelled > 0 {
            event
                .text
                .push_str(&format!(", {} cancelled", outcome.cancelled));
        }
        let left = outcome.left;
        if left > 0 {
            event.text.push_str(&format!(", {left} not processed"));
        }
        if let Err(error) = send_with_retries(target, &event, proxy).await {
            self.display
                .message(&format!("sending the notification failed: {error:#}"));
        }
    }

    /// Prints the command of a file.
    pub(crate) fn show(&self, planned: &Planned) -> io::Result<()> {
        print::result(self.shown(&self.item(planned)))
    }

    /// The command of a file or a row as one would type it.
    fn shown(&self, item: &Item) -> String {
        let name = decoded_path(item.input_name());
        match item.files.first().map(|file| &file.content) {
            Some(Content::Text(text)) => self.shown_for_row(item, &name, text),
            _ => self.shown_for_file(item, &self.input.join(name)),
        }
    }

    fn shown_for_file(&self, item: &Item, path: &Path) -> String {
        // A command that cannot be filled never runs.
        let words = self.filled(item, path).unwrap_or_default();
        let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
        words.join(" ")
    }

    /// Passes on the output of a command that has ended, and reports its failure.
    pub(crate) fn ended(&self, item: &Item, finished: &Finished) {
        let name = &decoded_path(item.input_name());

        let has_result = match &finished.outcome {
            Outcome::Done(_) => true,
            Outcome::Failed(failure) => !is_retried(item, failure, self.retry),
            Outcome::Released => false,
        };
        if has_result {
            let mut progress = self.progress.lock();
            progress.ran.insert(hash(&item.id));
            progress.dead += u64::from(matches!(finished.outcome, Outcome::Failed(_)));
        }
        finished.halts_worker.set(self.is_halted());

        if let Some(streams) = &finished.streams
            // The next attempt prints the same again.
            && let Err(error) = self.display.pass_on(streams, has_result)
        {
            let reason = format!("writing to the standard output failed: {error}");
            if !self.has_lost_output.swap(true, Ordering::Relaxed) {
                self.display.message(&format!(
                    "{reason}; the run ends, and the next call processes {} again",
                    name.display()
                ));
            }
            let _ = finished.lost_output.set(reason);
            return;
        }

        match &finished.outcome {
            Outcome::Failed(failure) => {
                let name = name.display();
                let cause = with_last_line(failure);
                let next = if has_result { "" } else { "; retrying" };
                self.display
                    .message(&format!("{name} failed: {cause}{next}"));
            }
            Outcome::Done(files) => {
                self.warn_of_missing_outputs(item, name, files);
                self.note_end(item, files);
            }
            Outcome::Released => {}
        }
        self.log_job(item, finished);
    }

    /// Names the outputs that a successful command names in its arguments but has not written.
    fn warn_of_missing_outputs(&self, item: &Item, name: &Path, files: &[File]) {
        let outputs = self.named_outputs(item);
        let written = self.paths_of(files);
        let missing = outputs.missing(&written);
        if let Some(output) = missing.first() {
            self.display
                .message(&not_written(&name.to_string_lossy(), Some(output)));
        }
    }

    fn log_job(&self, item: &Item, finished: &Finished) {
        let Some(joblog) = &self.joblog else { return };
        // A command that was stopped starts again in the next call.
        if matches!(finished.outcome, Outcome::Released) {
            return;
        }
        let command = self.shown(item);
        if let Err(error) = joblog.lock().add(finished, &command) {
            self.display
                .message(&format!("writing to the job log failed: {error}"));
        }
    }

    /// Whether an output of a finished item is missing: one that its command names, or one that it has published.
    pub(crate) fn lacks_output(
        &self,
        planned: &Planned,
        item: &Item,
        check: &mut OutputCheck,
    ) -> bool {
        let named = self.named_outputs(&self.item(planned));
        let written = self.paths_of(&item.outputs);
        !named.missing(&written).is_empty() || check.lacks_output(item, Path::new(""))
    }

    /// Where the outputs of an item are, also if the directory was moved since they were made.
    fn paths_of(&self, files: &[File]) -> Vec<PathBuf> {
        files
            .iter()
            .map(|file| decoded_path(&file.name))
            .map(|name| self.output.join(name))
            .collect()
    }
}

/// A directory without links in its path. One that does not exist yet has none.
fn resolved(dir: &Path) -> io::Result<PathBuf> {
    fs::canonicalize(dir).or_else(|_| absolute(dir))
}

/// A word as a shell would take it.
fn quoted(word: &OsStr) -> String {
    let text = word.to_string_lossy();
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./=:,@%+".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        return text.into_owned();
    }
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '\'' => escaped.push_str(r"'\''"),
            // Scripts have these, and a command substitution would drop a line break.
            '\n' | '\t' => escaped.push(character),
            _ if character.is_control() => {
                for byte in character.to_string().bytes() {
                    escaped.push_str(&format!(r#"'"$(printf '\{byte:03o}')"'"#));
                }
            }
            _ => escaped.push(character),
        }
    }
    format!("'{escaped}'")
}

//! Describes the queue with its stages and workers, for `ctl status`, `ctl config` and the page of the admin port.

use std::path::Path;
use std::time::Duration;

use management::duration;
use management::facts::{Facts, Level, Loss, Table, event_lifetime, rough_duration};
use management::secret::{hide_in_words, redact_value};
use queue::pipeline::{Pipeline, Stage};
use queue::{StageName, StageStatus, State, Status, UNBLOCK, ask};
use serde_json::{Value, json};

use crate::client::Client;
use crate::protocol::reply::AskError;
use crate::server::broker::{Broker, WorkerList};
use crate::storage::blobs::{Blobs, longest_upload_wait};
use crate::worker::Worker;

/// How long the queue may take to list its workers and stages.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A ready item should start at once. After this time, there are too few workers, or none.
const WAITED_LONG: Duration = Duration::from_secs(30);
/// A worker is not listed between two items, so an empty list means nothing for this long after an attempt.
const BETWEEN_ITEMS_MAX: Duration = Duration::from_secs(2);
/// Uploads often wait for a moment when several large ones come together.
const UPLOAD_WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) const REPAIR_QUEUE: &str =
    "check the free space and permissions of --state, and the server of --store";
const REMOVE_CAUSE: &str = "remove the cause; the queue retries by itself";
pub(super) const REPAIR_WORKER: &str =
    "check this worker's disk, limits and access to the blob store; it retries by itself";

const LOST_TRANSACTIONS: Loss = Loss::warning(
    "lost changes",
    "confirmed changes of the queue were lost by Redis",
    "submit the latest inputs again, and give Redis `appendonly yes` with `appendfsync always`",
);

const EVICTED_INPUTS: Loss = Loss::warning(
    "forgotten inputs",
    "finished inputs were forgotten for lack of space, and are processed again if submitted",
    "enlarge the volume of --state or the memory of Redis, or shorten `retention`",
);

/// Adds the facts of the queue. Must be called on a thread for blocking calls of the management interface.
pub(super) fn describe_queue(broker: &Broker, facts: &mut Facts) {
    let query = async {
        let workers = broker.workers().await?;
        let status = broker.ask(ask::Status).await?;
        Ok::<_, AskError>((status, workers))
    };
    let runtime = tokio::runtime::Handle::current();
    let response = runtime.block_on(tokio::time::timeout(RESPONSE_TIMEOUT, query));

    let statistics = broker.statistics();
    let is_progressing = statistics
        .attempt_ended_at
        .is_some_and(|at| at.elapsed() < BETWEEN_ITEMS_MAX);
    match response {
        Ok(Ok((status, workers))) => add_queue(&status, &workers, is_progressing, facts),
        Ok(Err(error)) => facts.report(Level::Trouble, "queue", &error.to_string(), REPAIR_QUEUE),
        Err(_) => facts.report(
            Level::Trouble,
            "queue",
            "does not respond in time",
            REPAIR_QUEUE,
        ),
    }
    broker.attempts().report("attempts", facts);
    facts.count(LOST_TRANSACTIONS, statistics.lost_transactions);
    facts.count(EVICTED_INPUTS, statistics.counters.evicted);
    if statistics
        .full_at
        .is_some_and(|at| at.elapsed() < event_lifetime())
    {
        let cause = "refused, because the queue's disk or the memory of the Redis server is full";
        let remedy =
            "enlarge the volume of --state, raise the server's `maxmemory`, or shorten `retention`";
        facts.report(Level::Trouble, "submissions", cause, remedy);
    }
}

/// Reports that the disk with the queue's state directory is full.
pub(super) fn describe_disk(state: &Path, facts: &mut Facts) {
    if let Some(cause) = crate::disk::shortage(state) {
        let remedy = "free or enlarge the volume of --state, shorten `retention`, or set `blobs` to an object store";
        facts.report(Level::Trouble, "disk", &cause, remedy);
    }
}

/// Reports that the files of items cannot be stored or read.
pub(super) fn describe_blobs(blobs: &Blobs, facts: &mut Facts) {
    blobs.outcomes.report("blob store", facts);
}

/// Reports that an upload of this process waits for the memory that other uploads hold.
pub(super) fn describe_uploads(facts: &mut Facts) {
    let wait_max = management::for_tests::fixed_time("UPLOAD_WAIT_MAX", UPLOAD_WAIT_MAX);
    if let Some(wait) = longest_upload_wait()
        && wait > wait_max
    {
        let cause = format!("one has waited for memory for {}", rough_duration(wait));
        let remedy = "check the connections of clients that send large files, or raise this container's memory limit";
        facts.report(Level::Warning, "uploads", &cause, remedy);
    }
}

/// Reports that a worker cannot reach the queue of another process.
pub(super) fn describe_client(client: &Client, facts: &mut Facts) {
    // A refused token has its own health check.
    if let Some(failure) = client.last_failure()
        && client.token_refusal().is_none()
    {
        facts.report(
            Level::Trouble,
            "queue",
            &failure,
            "start the queue, or correct --url",
        );
    }
}

/// Adds the facts of the worker in this process.
pub(super) fn describe_worker(worker: &Worker, facts: &mut Facts) {
    let name = worker.name();
    if let Some(error) = worker.error() {
        let text = format!("{name} cannot run commands: {error}");
        return facts.report(Level::Trouble, "this worker", &text, REPAIR_WORKER);
    }
    let running = worker.load().in_flight;
    let text = format!("{name}, {running} of {} slots in use", worker.slots());
    facts.note("this worker", &text);
    worker.attempts.report("attempts of this worker", facts);
}

fn add_queue(status: &Status, list: &WorkerList, is_progressing: bool, facts: &mut Facts) {
    facts.set_subject(&status.pipeline);
    let can_start = |stage: &StageStatus| stage.paused.is_none() && stage.count(State::Ready) > 0;
    let postponement = status
        .stages
        .iter()
        .flat_map(StageStatus::postponements)
        .next();
    let known = list
        .workers
        .iter()
        .filter(|it| !it.paused || !it.running.is_empty())
        .count();
    if !list.complete {
        let text = format!("{known} known; further ones may exist");
        facts.note("workers", &text);
    } else if known == 0 && !is_progressing && status.stages.iter().any(can_start) {
        report_lack_of_workers(list, postponement.as_deref(), facts);
    } else {
        facts.note("workers", &known.to_string());
    }
    let failed: u64 = status
        .stages
        .iter()
        .map(|stage| stage.count(State::Dead))
        .sum();
    let level = Level::Trouble.when(failed > 0);
    let remedy = "read their errors with `logs`, then `requeue` or `cancel` them";
    facts.report(level, "dead-lettered items", &failed.to_string(), remedy);
    add_stalled_stages(&status.stages, facts);
    if let Some(cause) = postponement {
        facts.report(Level::Warning, "postponed items", &cause, REMOVE_CAUSE);
    }

    facts.add_table(worker_table(list));
    facts.add_table(stage_table(&status.stages));
}

/// Reports that no worker takes the ready items. A further worker would not help one that has returned an item.
fn report_lack_of_workers(list: &WorkerList, postponement: Option<&str>, facts: &mut Facts) {
    const START_WORKER: &str = "start a worker with `work --url`, or read the workers' own status";
    const ALL_PAUSED: &str = "all paused, although items are ready";

    let (cause, remedy) = match postponement {
        _ if list.workers.is_empty() => ("none, although items are ready".to_owned(), START_WORKER),
        Some(postponement) => (format!("{ALL_PAUSED}; {postponement}"), REMOVE_CAUSE),
        None => (ALL_PAUSED.to_owned(), START_WORKER),
    };
    facts.report(Level::Trouble, "workers", &cause, remedy);
}

/// Reports the first stage that waits for dead-lettered items, the first paused one, and the first that lacks workers.
fn add_stalled_stages(stages: &[StageStatus], facts: &mut Facts) {
    let blocked = stages
        .iter()
        .find_map(|stage| Some(format!("{} {}", stage.name, stage.blockage()?)));
    if let Some(cause) = blocked {
        facts.report(Level::Warning, "blocked stage", &cause, UNBLOCK);
    }

    let paused = stages
        .iter()
        .find_map(|stage| Some((&stage.name, stage.paused.as_ref()?)));
    if let Some((name, reason)) = paused {
        let remedy = "remove the cause, and run `resume`";
        facts.report(
            Level::Warning,
            "paused stage",
            &format!("{name}: {reason}"),
            remedy,
        );
    }

    let waited = |stage: &StageStatus| Duration::from_millis(stage.waited_ms);
    let mut active = stages
        .iter()
        .filter(|stage| stage.paused.is_none() && stage.postponed.is_empty());
    if let Some(stage) = active.find(|stage| waited(stage) > WAITED_LONG) {
        let cause = format!(
            "an item of stage {} has waited for {}",
            stage.name,
            rough_duration(waited(stage))
        );
        facts.report(
            Level::Warning,
            "backlog",
            &cause,
            "add workers for this stage, or raise --jobs",
        );
    }
}

fn worker_table(list: &WorkerList) -> Table {
    let mut table = Table::new("Workers", &["Worker", "Stages"], &["Running", "Free slots"]);
    for worker in &list.workers {
        let running: u64 = worker.running.values().sum();
        let stages: Vec<&str> = worker.running.keys().map(StageName::as_str).collect();
        let stages = if running == 0 {
            "-".to_owned()
        } else {
            stages.join(", ")
        };
        table.add(Level::Ok, &[&worker.name, &stages, &running, &worker.free]);
    }
    table
}

fn stage_table(stages: &[StageStatus]) -> Table {
    let mut table = Table::new(
        "Stages",
        &["Stage", "State"],
        &["Waiting", "Running", "Done", "Dead-lettered"],
    );
    for stage in stages {
        let waiting =
            stage.count(State::Ready) + stage.count(State::Delayed) + stage.count(State::Held);
        let running = stage.count(State::Leased);
        let failed = stage.count(State::Dead);
        let waited = Duration::from_millis(stage.waited_ms);

        let (level, state) = if let Some(reason) = &stage.paused {
            (Level::Warning, format!("paused: {reason}"))
        } else if stage.removed {
            (Level::Trouble, "removed from the pipeline".to_owned())
        } else if failed > 0 {
            (Level::Trouble, "has dead-lettered items".to_owned())
        } else if let Some(blockage) = stage.blockage() {
            (Level::Warning, blockage)
        } else if waited > WAITED_LONG {
            let waited = rough_duration(waited);
            (Level::Warning, format!("an item has waited for {waited}"))
        } else if waiting + running > 0 {
            (Level::Ok, "has work".to_owned())
        } else {
            (Level::Ok, "idle".to_owned())
        };
        let done = stage.count(State::Done);
        table.add(
            level,
            &[&stage.name, &state, &waiting, &running, &done, &failed],
        );
    }
    table
}

/// Describes the stages for `/mgmt/v1/config`. Of the variables of a command, only the names are shown.
pub(super) fn stages_json(pipeline: &Pipeline) -> Value {
    redact_value(pipeline.stages.iter().map(stage_json).collect())
}

fn stage_json(stage: &Stage) -> Value {
    let time = |ms| duration::format(Duration::from_millis(ms));
    let needs: Vec<&str> = stage.needs.iter().map(|need| need.stage.as_str()).collect();
    let mut shown = json!({"name": stage.name, "needs": needs, "kind": stage.kind});
    if let Some(run) = &stage.run {
        shown["run"] = hide_in_words(run.command.iter().map(String::as_str)).into();
        shown["env"] = run.env.keys().map(String::as_str).collect();
        shown["timeout"] = run.timeout_ms.map(time).into();
        shown["publish"] = run.publish.clone().into();
        shown["attempts"] = stage.retry.max.into();
        shown["lease"] = time(stage.lease_ms).into();
    }
    shown
}

#[cfg(test)]
mod tests {
    use queue::pipeline::Run;

    use super::*;

    #[test]
    fn ready_items_without_a_worker_are_trouble_unless_workers_may_be_missing() {
        let stage = StageStatus {
            items: [(State::Ready, 3)].into(),
            ..StageStatus::default()
        };
        let status = Status {
            stages: vec![stage],
            ..Status::default()
        };
        for (complete, is_progressing, level) in [
            (true, false, Level::Trouble),
            (true, true, Level::Ok),
            (false, false, Level::Ok),
        ] {
            let list = WorkerList {
                workers: Vec::new(),
                complete,
            };
            let mut facts = Facts::default();
            add_queue(&status, &list, is_progressing, &mut facts);
            assert_eq!(facts.level, level);
        }
    }

    #[test]
    fn the_settings_of_a_stage_have_no_secrets() {
        let run = Run {
            command: ["upload", "--token", "hunter2"].map(str::to_owned).into(),
            env: [("LOGIN".to_owned(), "hunter2".to_owned())].into(),
            ..Run::default()
        };
        let stage = Stage {
            run: Some(run),
            ..Stage::default()
        };
        let shown = stage_json(&stage);
        assert_eq!(shown["run"], "upload --token ***");
        assert_eq!(shown["env"], json!(["LOGIN"]));
    }
}

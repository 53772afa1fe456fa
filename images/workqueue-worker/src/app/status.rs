//! Describes the queue with its stages and workers, for `ctl status`, `ctl config` and the page of the admin port.

use std::time::Duration;

use management::duration;
use management::facts::{Facts, Level, Table, rough_duration};
use management::secret::{hide_in_words, redact_value};
use queue::pipeline::{Pipeline, Stage};
use queue::{StageStatus, State, Status, ask};
use serde_json::{Value, json};

use crate::protocol::reply::AskError;
use crate::server::broker::{Broker, WorkerList};
use crate::worker::Worker;

/// How long the queue may take to list its workers and stages.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A ready item should start at once. After this time, there are too few workers, or none.
const WAITED_LONG: Duration = Duration::from_secs(30);

/// Adds the facts of the queue. Must be called on a thread for blocking calls of the management interface.
pub(super) fn describe_queue(broker: &Broker, facts: &mut Facts) {
    let query = async {
        let workers = broker.workers().await?;
        let status = broker.ask(ask::Status).await?;
        Ok::<_, AskError>((status, workers))
    };
    let runtime = tokio::runtime::Handle::current();
    match runtime.block_on(tokio::time::timeout(RESPONSE_TIMEOUT, query)) {
        Ok(Ok((status, workers))) => add_queue(&status, &workers, facts),
        Ok(Err(error)) => facts.add(Level::Trouble, "queue", &error.to_string()),
        Err(_) => facts.add(Level::Trouble, "queue", "does not respond in time"),
    }
}

/// Adds the facts of the worker in this process.
pub(super) fn describe_worker(worker: &Worker, facts: &mut Facts) {
    let name = worker.name();
    if let Some(error) = worker.error() {
        let text = format!("{name} cannot run commands: {error}");
        return facts.add(Level::Trouble, "this worker", &text);
    }
    let running = worker.load().in_flight;
    let text = format!("{name}, {running} of {} slots in use", worker.slots());
    facts.add(Level::Ok, "this worker", &text);
}

fn add_queue(status: &Status, list: &WorkerList, facts: &mut Facts) {
    facts.set_subject(&status.pipeline);
    let can_start = |stage: &StageStatus| stage.paused.is_none() && stage.count(State::Ready) > 0;
    let known = list.workers.len();
    if !list.complete {
        let text = format!("{known} known; further ones may exist");
        facts.add(Level::Ok, "workers", &text);
    } else if known == 0 && status.stages.iter().any(can_start) {
        facts.add(Level::Trouble, "workers", "none, although items are ready");
    } else {
        facts.add(Level::Ok, "workers", &known.to_string());
    }
    let stages = status.stages.iter();
    let failed: u64 = stages.map(|stage| stage.count(State::Dead)).sum();
    let level = Level::Trouble.when(failed > 0);
    facts.add(level, "dead-lettered items", &failed.to_string());

    facts.add_table(worker_table(list));
    facts.add_table(stage_table(&status.stages));
}

fn worker_table(list: &WorkerList) -> Table {
    let mut table = Table::new("Workers", &["Worker", "Stages"], &["Running", "Free slots"]);
    for worker in &list.workers {
        let running: u64 = worker.running.values().sum();
        let stages: Vec<&str> = worker.running.keys().map(String::as_str).collect();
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
        } else if failed > 0 {
            (Level::Trouble, "has dead-lettered items".to_owned())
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
        for (complete, level) in [(true, Level::Trouble), (false, Level::Ok)] {
            let list = WorkerList {
                workers: Vec::new(),
                complete,
            };
            let mut facts = Facts::default();
            add_queue(&status, &list, &mut facts);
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

//! Lists the workers of the queue: those that have items, wait for one, or pause.

use std::collections::BTreeMap;

use queue::{Choice, StageName, State, WorkerName, WorkerProfile, ask};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::sync::oneshot;

use super::{Broker, Message};
use crate::protocol::reply::AskError;

/// Running items that are read with one request. Workers get their responses between two requests.
const ITEMS_PER_REQUEST: u64 = 200;
/// Most requests for one list.
const REQUESTS_MAX: usize = 5;

/// The workers of the queue.
#[derive(Default, JsonSchema, Serialize)]
pub(crate) struct WorkerList {
    /// The workers, in the order of their names.
    pub(crate) workers: Vec<WorkerEntry>,
    /// False if workers may be missing: more than 1000 items are running, or another process serves the queue and has
    /// the idle workers.
    pub(crate) complete: bool,
}

/// A worker that has items, waits for one, or pauses.
#[derive(Default, JsonSchema, Serialize)]
pub(crate) struct WorkerEntry {
    /// Name of the worker, as its own `ctl status` shows it.
    pub(crate) name: WorkerName,
    /// Number of items that the worker has, for each stage.
    pub(crate) running: BTreeMap<StageName, u64>,
    /// Number of further items that the worker waits for.
    pub(crate) free: u64,
    /// Host name of the worker's machine or container, if it is known.
    pub(crate) host: Option<String>,
    /// The stages that the worker takes, if they are known. Empty for all stages.
    pub(crate) stages: Option<Vec<StageName>>,
    /// Whether the worker takes no items, after an error or on request. Its own status says why.
    pub(crate) paused: bool,
}

/// The state of the workers, as the queue's thread sees it.
pub(super) struct WaitingWorkers {
    /// The name of each waiting worker, with the number of items that it would take.
    pub(super) claims: Vec<(WorkerName, u64)>,
    pub(super) profiles: BTreeMap<WorkerName, WorkerProfile>,
}

impl Broker {
    /// Lists the workers.
    pub(crate) async fn workers(&self) -> Result<WorkerList, AskError> {
        let mut workers: BTreeMap<WorkerName, WorkerEntry> = BTreeMap::new();
        let (sender, waiting) = oneshot::channel();
        // If the thread has ended, the receiver returns an error.
        let _ = self.messages.send(Message::WaitingWorkers(sender));
        let WaitingWorkers {
            claims,
            mut profiles,
        } = waiting.await.map_err(|_| AskError::Ending)?;
        for (name, free) in claims {
            let worker = workers.entry(name).or_default();
            worker.free = free;
            worker.paused = free == 0;
        }

        let mut after = None;
        for _ in 0..REQUESTS_MAX {
            let choice = Choice {
                state: Some(State::Leased),
                limit: Some(ITEMS_PER_REQUEST),
                brief: Some(true),
                after,
                ..Choice::default()
            };
            let page = self.ask(ask::List(choice)).await?;
            for item in page.items {
                let worker = workers.entry(item.worker).or_default();
                *worker.running.entry(item.stage).or_default() += 1;
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }

        let named = workers.into_iter().map(|(name, entry)| {
            let WorkerProfile { host, stages, .. } = profiles.remove(&name).unwrap_or_default();
            WorkerEntry {
                name,
                host,
                stages,
                ..entry
            }
        });
        Ok(WorkerList {
            workers: named.collect(),
            complete: after.is_none() && !self.is_elsewhere(),
        })
    }
}

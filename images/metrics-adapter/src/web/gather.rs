//! Scrapes all pull inputs for one request.

use std::sync::Arc;

use exposition::source::{INPUT, REPLICA};
use exposition::{Family, Kind, Labels};
use tokio::task::JoinSet;

use crate::config::size;
use crate::memory::BUDGET;
use crate::prometheus::UP;
use crate::pull::{Deadlines, Pulled, Snapshot};
use crate::state::{AppState, Live};

type Results = Vec<(Arc<Pulled>, Snapshot)>;

/// Scrapes all sidecars, inputs and replicas at the same time. Returns the results in that order.
pub(super) async fn scrape(live: &Live, deadlines: Deadlines) -> Results {
    let sidecars = async {
        let Some(sidecars) = &live.sidecars else {
            return Vec::new();
        };
        sidecars.refresh(deadlines).await;
        scrape_each(sidecars.inputs(), deadlines).await
    };
    let configured = concurrently(live.pulled.clone(), |input| async move {
        input.follow_dns(deadlines).await;
        scrape_each(input.members(), deadlines).await
    });
    let (mut results, configured) = tokio::join!(sidecars, configured);
    results.extend(configured);
    results
}

async fn scrape_each(inputs: Vec<Arc<Pulled>>, deadlines: Deadlines) -> Results {
    concurrently(inputs, |input| async move {
        let snapshot = input.scrape(deadlines).await;
        Vec::from_iter(snapshot.map(|snapshot| (input, snapshot)))
    })
    .await
}

async fn concurrently<F>(inputs: Vec<Arc<Pulled>>, scrape: impl Fn(Arc<Pulled>) -> F) -> Results
where
    F: Future<Output = Results> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    for (index, input) in inputs.into_iter().enumerate() {
        let scraping = scrape(input);
        tasks.spawn(async move { (index, scraping.await) });
    }
    // The log has the panic of a task that ended without a result.
    let mut results = Vec::with_capacity(tasks.len());
    while let Some(result) = tasks.join_next().await {
        results.extend(result);
    }
    results.sort_unstable_by_key(|(index, _)| *index);
    results
        .into_iter()
        .flat_map(|(_, results)| results)
        .collect()
}

/// Keeps pulled inputs out of the memory that pushed series need.
pub(super) fn reserve_memory(app: &AppState) {
    let pushed = app
        .ingest
        .as_ref()
        .map_or(0, |it| it.registry().lock().counters().bytes);
    let senders = app.ingest.as_ref().map_or(0, |it| it.sender_bytes());
    BUDGET.set_pushed_bytes(size(pushed) + senders);
}

/// Says which inputs are on this page, and which sidecars respond.
pub(super) fn up(inputs: &[Arc<Pulled>], snapshots: &[Snapshot]) -> [Family; 2] {
    let gauge = |name: &str, help: &str| Family {
        name: name.to_owned(),
        help: help.to_owned(),
        kind: Kind::Gauge,
        samples: Vec::new(),
    };
    let mut all = gauge(UP, "1 if this input's last scrape succeeded, else 0");
    let mut sidecars = gauge(
        "metrics_adapter_sidecar_up",
        "1 if this process of the pod runs and responds, else 0",
    );
    for (input, snapshot) in inputs.iter().zip(snapshots) {
        let config = input.config();
        let mut labels = vec![(INPUT, config.name.clone())];
        labels.extend(config.replica().map(|replica| (REPLICA, replica)));
        let is_up = snapshot.error.is_none();
        let sample = (Labels::new(labels), f64::from(u8::from(is_up)));

        if config.kind.is_sidecar() {
            sidecars.samples.push(sample.clone());
        }
        let needs_token = config.kind.is_sidecar() && is_up && snapshot.slot.is_none();
        if !needs_token {
            all.samples.push(sample);
        }
    }
    [all, sidecars]
}

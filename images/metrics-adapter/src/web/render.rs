//! Renders `/metrics`: metrics of the process, then pushed series, then pulled ones.
//!
//! A response is written in slices with other tasks in between, so that a large one delays neither new lines nor a
//! heartbeat.

use std::borrow::Borrow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use exposition::{Family, Kind, Page};
use statsd::registry::Cursor;

use super::delivery::{Delivery, Rendered};
use super::encoding::Encoding;
use super::gather;
use super::omitted::Omitted;
use super::output::{Gone, Output};
use crate::config::Mode;
use crate::ingest::Revision;
use crate::memory::BUDGET;
use crate::metrics;
use crate::pull::{Deadlines, Pulled, Snapshot, merge};
use crate::state::{AppState, Counters, Live};

/// Series that are written while the registry is locked, which takes about a tenth of a millisecond.
const SLICE_SERIES: usize = 512;
/// Maximum number of names of metrics in the log for which series were left out.
const LOGGED_NAMES_MAX: usize = 64;

/// Writes the response. `names` has the metrics that the client requests, and is empty for all.
pub(super) async fn render<'a>(
    app: &'a AppState,
    live: &Live,
    deadlines: Deadlines,
    encoding: Encoding,
    names: Vec<String>,
    delivery: &mut Delivery<'a>,
) -> Result<Rendered, Gone> {
    let start = Instant::now();
    gather::reserve_memory(app);
    let (inputs, mut snapshots): (Vec<_>, Vec<_>) =
        gather::scrape(live, deadlines).await.into_iter().unzip();
    // The limit on connections also limits how many requests wait here.
    let permit = app.renders.acquire().await.ok();
    let slots: Vec<_> = snapshots.iter().filter_map(|it| it.slot.clone()).collect();
    let turn = if slots.is_empty() {
        None
    } else {
        let turn = BUDGET.turn().await;
        turn.make_room_for_response(&slots, deadlines.expires_at)
            .await;
        Some(turn)
    };
    delivery.rights = Some((permit, turn));

    // statsd_exporter never serves OpenMetrics, so its users' queries have `le="1"`.
    let mut page = Page::new(encoding.format)
        .plain_bounds(app.mode == Mode::Statsd)
        .scraper_normalizes_bounds(encoding.is_prometheus_3)
        .requested(names);
    add_sources(&mut page, &inputs, &mut snapshots, encoding);
    // The first family with a name has it. So no application can hide the metrics of the process, and no pulled input
    // those of an application.
    let has_pages = inputs.iter().any(|it| it.config().kind.is_prometheus());
    if app.mode == Mode::Own || has_pages {
        families(&mut page, &gather::up(&inputs, &snapshots)).await;
    }
    families(&mut page, &metrics::of_exporter(app)).await;
    let before = page.left_out();
    let mut pushed_lines = 0;
    let mut revision = Revision::default();
    let mut output = Output::new(encoding);
    if let Some(ingest) = &app.ingest {
        pushed_lines = ingest.lines();
        let mut cursor = Cursor::default();
        loop {
            let done = {
                let registry = ingest.registry().lock();
                registry.write(&mut page, &mut cursor, SLICE_SERIES, ingest.now())
            };
            if done {
                break;
            }
            if let Some(part) = output.next_part(&mut page).await {
                delivery.send(part).await?;
            }
            tokio::task::yield_now().await;
        }
        revision = ingest.revision();
    }
    let pushed = page.left_out();
    app.counters
        .pushed_left_out
        .fetch_add(pushed - before, Ordering::Relaxed);
    let mut omitted = Omitted::default();
    omitted.add_pushed(page.incomplete());
    pulled_families(app, &mut page, &snapshots, &mut omitted).await;
    source_families(app, &mut page, &mut output, &mut omitted).await;
    omitted.report(app);
    let rest = output.finish(page).await;
    Counters::count(&app.counters.scrapes);
    let micros = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
    app.counters
        .scrape_micros
        .fetch_add(micros, Ordering::Relaxed);
    Ok(Rendered {
        rest,
        pushed_lines,
        revision,
    })
}

/// Borrows the results of all inputs, and adds the pages of Prometheus inputs. An input that was evicted has failed.
fn add_sources(
    page: &mut Page,
    inputs: &[Arc<Pulled>],
    snapshots: &mut [Snapshot],
    encoding: Encoding,
) {
    for (input, snapshot) in inputs.iter().zip(snapshots) {
        let borrowed = match &snapshot.slot {
            Some(slot) if input.config().kind.is_prometheus() => {
                slot.with(|it| page.add_source(&it.page, encoding.reads_quotes))
            }
            _ => snapshot.borrow_families(),
        };
        if let Err(evicted) = borrowed {
            input.report_eviction();
            snapshot.error = Some(evicted.into());
        }
    }
}

/// Writes the families that only Prometheus inputs have. The memory guard has room for their text.
async fn source_families(
    app: &AppState,
    page: &mut Page,
    output: &mut Output,
    omitted: &mut Omitted,
) {
    while page.write_source_family() {
        output.take_in(page).await;
        tokio::task::coop::consume_budget().await;
    }
    let (count, omissions) = page.omitted_from_sources();
    app.counters
        .pulled_left_out
        .fetch_add(count, Ordering::Relaxed);
    for omission in omissions {
        omitted.add(&omission.metric, &omission.input);
    }
}

/// Merges and writes pulled metrics. Conflicts between inputs are counted. So are series that are left out, mostly
/// because another metric has their name.
pub(super) async fn pulled_families(
    app: &AppState,
    page: &mut Page,
    snapshots: &[Snapshot],
    omitted: &mut Omitted,
) {
    let counters = &app.counters;
    let (merged, conflicts) = merge(snapshots);
    counters
        .family_conflicts
        .fetch_add(conflicts.families, Ordering::Relaxed);
    counters
        .series_dropped
        .fetch_add(conflicts.series, Ordering::Relaxed);

    let before = page.left_out();
    let refused = families(page, &merged).await;
    counters
        .pulled_left_out
        .fetch_add(page.left_out() - before, Ordering::Relaxed);
    for name in &refused {
        omitted.add_pulled(name, snapshots);
    }
    if conflicts.series > 0 {
        omitted.add_duplicates(merged.iter().map(AsRef::as_ref), snapshots);
    }
}

/// Writes families, with other tasks in between. Returns names of families that are incomplete.
async fn families<F: Borrow<Family>>(page: &mut Page, families: &[F]) -> Vec<String> {
    let mut series = 0;
    let mut refused = Vec::new();
    for family in families.iter().map(Borrow::borrow) {
        let before = page.left_out();
        match family.kind {
            Kind::Summary => page.summary_part(family, families),
            _ => page.family(family),
        }
        if page.left_out() > before && refused.len() < LOGGED_NAMES_MAX {
            refused.push(family.name.clone());
        }
        series += family.samples.len();
        if series >= SLICE_SERIES {
            series = 0;
            tokio::task::yield_now().await;
        }
    }
    refused
}

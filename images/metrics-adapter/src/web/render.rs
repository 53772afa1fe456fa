//! Renders `/metrics`: metrics of the process, then pushed series, then pulled ones.
//!
//! A response is written in slices with other tasks in between, so that a large one delays neither new lines nor a
//! heartbeat.

use std::borrow::Borrow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use axum::http::{HeaderMap, HeaderValue, header};
use exposition::{Family, Format, Kind, Page};
use statsd::registry::Cursor;

use super::delivery::Delivery;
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

/// Format and compression of a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoding {
    pub(super) format: Format,
    pub(super) gzip: bool,
    /// Whether the client reads quoted UTF-8 names.
    reads_quotes: bool,
    /// Whether the client is Prometheus 3, or negotiates the escaping of names as that version does.
    is_prometheus_3: bool,
}

/// A response to `/metrics`.
pub(super) struct Rendered {
    /// The part of the body that has not been sent.
    pub(super) rest: Vec<u8>,
    /// The number of pushed lines that had arrived before their series were written.
    pub(super) pushed_lines: u64,
    /// The newest revision of those series that the body may have.
    pub(super) revision: Revision,
}

// === impl Encoding ===

impl Encoding {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let mut accept = String::new();
        for value in headers.get_all(header::ACCEPT) {
            if !accept.is_empty() {
                accept.push(',');
            }
            accept.push_str(value.to_str().unwrap_or_default());
        }
        let agent = headers.get(header::USER_AGENT);
        let gzip = takes_gzip(headers.get_all(header::ACCEPT_ENCODING).iter());
        Self {
            format: Format::negotiate(&accept),
            reads_quotes: accept.contains("escaping=allow-utf-8"),
            is_prometheus_3: accept.contains("escaping=")
                || agent.is_some_and(|it| it.as_bytes().starts_with(b"Prometheus/3.")),
            gzip,
        }
    }
}

/// Whether the values of `Accept-Encoding` allow gzip. A value for gzip counts more than one for `*`.
fn takes_gzip<'a>(values: impl Iterator<Item = &'a HeaderValue>) -> bool {
    let mut named = None;
    let mut any = None;
    for item in values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|it| it.split(','))
    {
        let (coding, parameters) = item.split_once(';').unwrap_or((item, ""));
        let quality = parameters.trim().strip_prefix(['q', 'Q']).unwrap_or("=1");
        let quality = quality
            .trim_start()
            .strip_prefix('=')
            .unwrap_or_default()
            .trim();
        let taken = quality.parse::<f64>().is_ok_and(|quality| quality > 0.0);
        match coding.trim() {
            "*" => any = Some(taken),
            coding if coding.eq_ignore_ascii_case("gzip") => named = Some(taken),
            _ => {}
        }
    }
    named.or(any).unwrap_or(false)
}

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

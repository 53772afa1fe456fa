//! Renders `/metrics`: metrics of the process, then pushed series, then pulled ones.
//!
//! A response is written in slices with other tasks in between, so that a large one delays neither new lines nor a
//! heartbeat.

use std::borrow::Borrow;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use axum::http::{HeaderMap, HeaderValue, header};
use exposition::source::INPUT;
use exposition::{Family, Format, Kind, Labels, Page};
use flate2::Compression;
use flate2::write::GzEncoder;
use statsd::registry::Cursor;
use tokio::task::JoinSet;
use tracing::warn;

use crate::config::Mode;
use crate::metrics;
use crate::pull::{Deadlines, Pulled, Snapshot, merge};
use crate::state::{AppState, Counters, Live};

const LOG_TARGET: &str = "metrics_adapter::web::page";

/// Series that are written while the registry is locked, which takes about a tenth of a millisecond.
const SLICE_SERIES: usize = 512;
/// Bytes that are compressed before other tasks have a turn, which takes about a millisecond.
const SLICE_BYTES: usize = 64 * 1024;
/// Bodies with fewer bytes are not compressed.
const GZIP_BYTES_MIN: usize = 1024;
/// Maximum number of names of metrics in the log for which series were left out.
const LOGGED_NAMES_MAX: usize = 64;

/// Format and compression of a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoding {
    pub(super) format: Format,
    pub(super) gzip: bool,
    /// Whether the client reads quoted UTF-8 names.
    reads_quotes: bool,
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
        let gzip = takes_gzip(headers.get_all(header::ACCEPT_ENCODING).iter());
        Self {
            format: Format::negotiate(&accept),
            reads_quotes: accept.contains("escaping=allow-utf-8"),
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

/// Returns the response body. `names` has the metrics that the client requests, and is empty for all.
pub(super) async fn render(
    app: &AppState,
    live: &Live,
    deadlines: Deadlines,
    encoding: Encoding,
    names: Vec<String>,
) -> Vec<u8> {
    let start = Instant::now();
    if let Some(sidecars) = &live.sidecars {
        sidecars.refresh(&live.pulled, app.limits).await;
    }
    let (inputs, snapshots) = pulled(live, deadlines).await;
    // The limit on connections also limits how many requests wait here.
    let _permit = app.renders.acquire().await;
    // statsd_exporter never serves OpenMetrics, so its users' queries have `le="1"`.
    let mut page = Page::new(encoding.format)
        .plain_bounds(app.mode == Mode::Statsd)
        .requested(names);
    // The first family with a name has it. So no application can hide the metrics of the process, and no pulled input
    // those of an application.
    for source in snapshots.iter().flat_map(|snapshot| &snapshot.page) {
        page.add_source(source, encoding.reads_quotes);
    }
    if inputs
        .iter()
        .any(|input| input.config().kind.is_prometheus())
    {
        page.family(&up(&inputs, &snapshots));
    }
    families(&mut page, &metrics::of_exporter(app)).await;
    let before = page.left_out();
    if let Some(ingest) = &app.ingest {
        let mut cursor = Cursor::default();
        loop {
            let done = {
                let registry = ingest.registry().lock();
                registry.write(&mut page, &mut cursor, SLICE_SERIES, ingest.now())
            };
            if done {
                break;
            }
            tokio::task::yield_now().await;
        }
    }
    let pushed = page.left_out();
    app.counters
        .pushed_left_out
        .fetch_add(pushed - before, Ordering::Relaxed);
    pulled_families(app, &mut page, &snapshots).await;
    source_families(app, &mut page).await;
    let body = finish(page, encoding).await;
    Counters::count(&app.counters.scrapes);
    let micros = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
    app.counters
        .scrape_micros
        .fetch_add(micros, Ordering::Relaxed);
    body
}

/// Scrapes all pulled inputs at the same time. Returns the results in the order of the inputs.
async fn pulled(live: &Live, deadlines: Deadlines) -> (Vec<Arc<Pulled>>, Vec<Snapshot>) {
    let inputs = live.inputs();
    let mut scrapes = JoinSet::new();
    for (index, pulled) in inputs.iter().enumerate() {
        let pulled = Arc::clone(pulled);
        scrapes.spawn(async move { (index, pulled.scrape(deadlines).await) });
    }
    // The log has the panic of a task that ended without a result.
    let mut snapshots = Vec::with_capacity(scrapes.len());
    while let Some(snapshot) = scrapes.join_next().await {
        snapshots.extend(snapshot);
    }
    snapshots.sort_unstable_by_key(|(index, _)| *index);
    snapshots
        .into_iter()
        .filter_map(|(index, snapshot)| Some((Arc::clone(&inputs[index]), snapshot?)))
        .collect()
}

/// Says which inputs are on this page. A sidecar that requires a token is neither up nor down.
fn up(inputs: &[Arc<Pulled>], snapshots: &[Snapshot]) -> Family {
    let mut samples = Vec::new();
    for (input, snapshot) in inputs.iter().zip(snapshots) {
        let is_up = snapshot.error.is_none();
        let is_private = is_up && snapshot.page.is_none() && input.config().kind.is_prometheus();
        if !is_private {
            samples.push((
                Labels::new([(INPUT, input.name())]),
                f64::from(u8::from(is_up)),
            ));
        }
    }
    Family {
        name: crate::prometheus::UP.to_owned(),
        help: "1 if this input's last scrape succeeded, else 0".to_owned(),
        kind: Kind::Gauge,
        samples,
    }
}

/// Writes the families that only Prometheus inputs have.
async fn source_families(app: &AppState, page: &mut Page) {
    while page.write_source_family() {
        tokio::task::coop::consume_budget().await;
    }
    let (omitted, names) = page.omitted_from_sources();
    app.counters
        .pulled_left_out
        .fetch_add(omitted, Ordering::Relaxed);
    log_omitted(app, names);
}

/// Merges and writes pulled metrics. Conflicts between inputs are counted. So are series that are left out, mostly
/// because another metric has their name, and each such name is logged once.
pub(super) async fn pulled_families(app: &AppState, page: &mut Page, snapshots: &[Snapshot]) {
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
    log_omitted(app, &refused);
}

fn log_omitted(app: &AppState, names: &[String]) {
    for name in names {
        let mut logged_names = app.logged_names.lock();
        if logged_names.len() < LOGGED_NAMES_MAX && logged_names.insert(name.clone()) {
            warn!(
                target: LOG_TARGET,
                metric = name,
                "omitting series of a pulled metric because of a name conflict or an invalid value"
            );
        }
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

/// Returns the response body. A small one gets the format of gzip too, because the header says so, but is not
/// compressed.
pub(super) async fn finish(page: Page, encoding: Encoding) -> Vec<u8> {
    let body = page.finish();
    if !encoding.gzip {
        return body;
    }
    let level = if body.len() < GZIP_BYTES_MIN {
        Compression::none()
    } else {
        Compression::fast()
    };
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 8 + 64), level);
    for slice in body.chunks(SLICE_BYTES) {
        // Writing to memory cannot fail.
        let _ = encoder.write_all(slice);
        tokio::task::yield_now().await;
    }
    encoder.finish().unwrap_or_default()
}

//! `/probe?target=host:port&module=name`.

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use exposition::{Family, Kind, Labels, Page};

use super::encoding::Encoding;
use super::omitted::Omitted;
use super::output::Output;
use super::render;
use super::{gather, response};
use crate::pull::{Deadlines, ProbeError};
use crate::state::{AppState, Counters, Live};

pub(super) async fn respond(
    app: &AppState,
    live: &Live,
    request: &Parts,
    deadlines: Deadlines,
    encoding: Encoding,
) -> Response {
    let query = response::query(request);
    let parameter = |name: &str| {
        query
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, it)| &**it)
    };
    let module = parameter("module").filter(|module| !module.is_empty());
    let target = parameter("target").unwrap_or_default();
    gather::reserve_memory(app);
    let mut snapshot = match live.probes.probe(target, module, deadlines).await {
        Ok(snapshot) => snapshot,
        Err(error) => {
            let text = format!("{error}\n");
            let status = match error {
                ProbeError::Busy => return response::busy(app, text),
                ProbeError::Forbidden => StatusCode::FORBIDDEN,
                ProbeError::Client(_) => StatusCode::INTERNAL_SERVER_ERROR,
                _ => StatusCode::BAD_REQUEST,
            };
            return (status, text).into_response();
        }
    };
    let good = snapshot.borrow_families().is_ok() && snapshot.error.is_none();
    if let Some(slot) = &snapshot.slot {
        // Few of the targets are probed at the same time, so the others count only with the memory that they keep.
        let _ = slot.with(|it| it.body_bytes = 0);
    }
    let mut page = Page::new(encoding.format);
    let gauge = |name: &str, help: &str, value| Family {
        name: name.to_owned(),
        help: help.to_owned(),
        kind: Kind::Gauge,
        samples: vec![(Labels::default(), value)],
    };
    let seconds = deadlines.now.elapsed().as_secs_f64();
    page.family(&gauge(
        "probe_duration_seconds",
        "Duration of this probe, in seconds",
        seconds,
    ));
    let success = f64::from(u8::from(good));
    page.family(&gauge(
        "probe_success",
        "1 if the target was scraped successfully, else 0",
        success,
    ));
    let mut omitted = Omitted::default();
    render::pulled_families(app, &mut page, &[snapshot], &mut omitted).await;
    omitted.report(app);
    Counters::count(&app.counters.scrapes);
    let body = Output::new(encoding).finish(page).await;
    response::response(app, request, body, encoding)
}

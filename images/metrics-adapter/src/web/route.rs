//! Routes requests by method and path.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

use management::{Problem, refuse_browsers};

use super::encoding::Encoding;
use super::response::busy;
use super::{probe, scrape};
use crate::auth::Verdict;
use crate::config::{Mode, PullLimits};
use crate::http_source::TIMEOUT_HEADER;
use crate::pull::Deadlines;
use crate::state::{AppState, Counters, Live};
use crate::watched_rules::FailedVersion;

pub(super) async fn respond(app: &Arc<AppState>, request: &Parts) -> Response {
    if crate::prometheus::is_own_request(&request.headers) {
        return StatusCode::LOOP_DETECTED.into_response();
    }
    let mut live = app.live();
    let credentials = text(&request.headers, header::AUTHORIZATION.as_str());
    let mut verdict = live.auth.verify(credentials).await;
    // A changed file may list new users, so unauthenticated requests trigger a reload too, but only once per change.
    let failed = match verdict {
        Verdict::Admitted => FailedVersion::Retry,
        Verdict::Refused | Verdict::Busy => FailedVersion::Skip,
    };
    if verdict != Verdict::Busy
        && let Some(watched) = &app.watched
        && watched.reload_if_changed(&app.handle, failed).await
    {
        live = app.live();
        verdict = live.auth.verify(credentials).await;
    }
    match verdict {
        Verdict::Admitted => {}
        Verdict::Refused => {
            Counters::count(&app.counters.unauthorized);
            let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"/\"")];
            let message = "a valid user name and password are required\n";
            return (StatusCode::UNAUTHORIZED, challenge, message).into_response();
        }
        Verdict::Busy => {
            return busy(
                app,
                "too many passwords are being checked at the same time; try again\n",
            );
        }
    }
    let reading = matches!(request.method, Method::GET | Method::HEAD);
    let changing = matches!(request.method, Method::PUT | Method::POST);
    let path = request.uri.path();
    let is_scrape = path == live.web.metrics_path || path == "/probe" && live.probes.is_enabled();
    if is_scrape && reading && app.is_paused.load(Ordering::Relaxed) {
        return Problem::paused().into_response();
    }
    match path {
        _ if path == live.web.metrics_path && reading => {
            let deadlines = deadlines(&app.limits, &request.headers);
            scrape::respond(app, live, request, deadlines).await
        }
        "/-/healthy" | "/-/ready" if reading => health_text(path, app.mode).into_response(),
        "/-/reload" | "/-/quit" if live.web.lifecycle && changing => {
            match refuse_browsers(&request.headers, false) {
                Ok(()) if path == "/-/quit" => quit(app),
                Ok(()) => reload(app).await,
                Err(refusal) => refusal.into_response(),
            }
        }
        "/-/reload" | "/-/quit" if live.web.lifecycle => method_not_allowed("PUT, POST"),
        "/probe" if live.probes.is_enabled() && reading => {
            let deadlines = deadlines(&app.limits, &request.headers);
            let encoding = Encoding::of(&request.headers);
            probe::respond(app, &live, request, deadlines, encoding).await
        }
        "/" if reading => landing(app, &live).into_response(),
        _ if path == live.web.metrics_path => method_not_allowed("GET, HEAD"),
        _ => (StatusCode::NOT_FOUND, "not found\n").into_response(),
    }
}

fn method_not_allowed(allowed: &'static str) -> Response {
    (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, allowed)]).into_response()
}

/// Computes how long a request waits for pull inputs.
fn deadlines(limits: &PullLimits, headers: &HeaderMap) -> Deadlines {
    let now = Instant::now();
    let timeout = text(headers, TIMEOUT_HEADER)
        .and_then(|text| text.trim().parse().ok())
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let wait = match timeout {
        // If the timeout is shorter than the margin, inputs get half of it.
        Some(timeout) => timeout
            .saturating_sub(limits.scrape_margin)
            .max(timeout / 2),
        None => limits.scrape_timeout,
    };
    let wait_max = limits.scrape_timeout_max.max(limits.scrape_timeout);
    Deadlines {
        now,
        expires_at: now + wait.min(wait_max),
        has_scraper_timeout: timeout.is_some(),
    }
}

fn quit(app: &AppState) -> Response {
    app.handle.shutdown();
    "Requesting termination... Goodbye!\n".into_response()
}

async fn reload(app: &AppState) -> Response {
    match app.handle.reload("request", false).await {
        Ok(_) => "the configuration was reloaded\n".into_response(),
        Err(error) => {
            let text = format!(
                "reloading failed, and the previous configuration stays in use: {error:#}\n"
            );
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }
    }
}

fn health_text(path: &str, mode: Mode) -> &'static str {
    match (mode, path) {
        (Mode::Statsd, "/-/healthy") => "Statsd Exporter is Healthy.\n",
        (Mode::Statsd, _) => "Statsd Exporter is Ready.\n",
        (_, "/-/healthy") => "Exporter is healthy.\n",
        _ => "Exporter is ready.\n",
    }
}

fn landing(app: &AppState, live: &Live) -> impl IntoResponse {
    let title = match app.mode {
        Mode::Own => "metrics-adapter",
        Mode::Statsd => "StatsD Exporter",
        Mode::Jmx => "JMX Exporter",
    };
    let path = management::escape_html(&live.web.metrics_path);
    let html = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head><title>{title}</title></head>\n\
         <body><h1>{title}</h1><p><a href=\"{path}\">Metrics</a></p></body>\n</html>\n"
    );
    ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], html)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

//! Answers requests by their method and path.

use std::sync::atomic::Ordering;

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

use management::{Problem, refuse_browsers};

use super::auth::Verdict;
use super::response::{busy, query, response};
use super::{AppState, Counters, Live, page, probe};
use crate::config::Landing;

/// Header with the timeout of the scraper.
const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";

pub(super) async fn answer(site: &AppState, request: &Parts) -> Response {
    let mut live = site.live();
    let credentials = text(&request.headers, header::AUTHORIZATION.as_str());
    let mut verdict = live.auth.verify(credentials).await;
    // A file that has changed may name other users, so that it is read for strangers too; but they
    // cannot make us read it more than once.
    if verdict != Verdict::Busy
        && site
            .process
            .reload_if_changed(verdict == Verdict::Admitted)
            .await
    {
        live = site.live();
        verdict = live.auth.verify(credentials).await;
    }
    match verdict {
        Verdict::Admitted => {}
        Verdict::Refused => {
            Counters::count(&site.counters.unauthorized);
            let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"/\"")];
            return (
                StatusCode::UNAUTHORIZED,
                challenge,
                "a valid user name and password are required\n",
            )
                .into_response();
        }
        Verdict::Busy => {
            return busy(
                site,
                "too many passwords are being checked at the same time; try again\n",
            );
        }
    }
    let reading = matches!(request.method, Method::GET | Method::HEAD);
    let changing = matches!(request.method, Method::PUT | Method::POST);
    let path = request.uri.path();
    let is_scrape = path == live.web.metrics_path || path == "/probe" && live.probes.is_enabled();
    if is_scrape && reading && site.is_paused.load(Ordering::Relaxed) {
        return Problem::paused().into_response();
    }
    match path {
        _ if path == live.web.metrics_path && reading => metrics(site, &live, request).await,
        "/-/healthy" | "/-/ready" if reading => health_text(path, live.web.landing).into_response(),
        "/-/reload" | "/-/quit" if live.web.lifecycle && changing => {
            match refuse_browsers(&request.headers, false) {
                Ok(()) => change(site, path == "/-/quit").await,
                Err(refusal) => refusal.into_response(),
            }
        }
        "/-/reload" | "/-/quit" if live.web.lifecycle => (
            StatusCode::METHOD_NOT_ALLOWED,
            [(header::ALLOW, "PUT, POST")],
        )
            .into_response(),
        "/probe" if live.probes.is_enabled() && reading => {
            let deadlines = site.deadlines(text(&request.headers, TIMEOUT_HEADER));
            let encoding = page::PageEncoding::of(&request.headers);
            probe::answer(site, &live, request, deadlines, encoding).await
        }
        "/" if reading => landing(&live).into_response(),
        _ if path == live.web.metrics_path => (
            StatusCode::METHOD_NOT_ALLOWED,
            [(header::ALLOW, "GET, HEAD")],
        )
            .into_response(),
        _ => (StatusCode::NOT_FOUND, "not found\n").into_response(),
    }
}

async fn metrics(site: &AppState, live: &Live, request: &Parts) -> Response {
    let deadlines = site.deadlines(text(&request.headers, TIMEOUT_HEADER));
    let encoding = page::PageEncoding::of(&request.headers);
    let asked = query(request)
        .into_iter()
        .filter(|(key, _)| key == "name[]");
    let asked = asked.map(|(_, name)| name).collect();
    let body = page::render(site, live, deadlines, encoding, asked).await;
    response(site, request, body, encoding)
}

async fn change(site: &AppState, quit: bool) -> Response {
    if quit {
        site.process.quit();
        return "Requesting termination... Goodbye!\n".into_response();
    }
    match site.process.reload().await {
        Ok(()) => "the configuration was reloaded\n".into_response(),
        Err(error) => {
            let text =
                format!("reloading failed, and the previous configuration stays in use: {error}\n");
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }
    }
}

fn health_text(path: &str, landing: Landing) -> &'static str {
    match (landing, path) {
        (Landing::Statsd, "/-/healthy") => "Statsd Exporter is Healthy.\n",
        (Landing::Statsd, _) => "Statsd Exporter is Ready.\n",
        (_, "/-/healthy") => "Exporter is healthy.\n",
        _ => "Exporter is ready.\n",
    }
}

fn landing(live: &Live) -> impl IntoResponse {
    let title = match live.web.landing {
        Landing::Own => "metrics-adapter",
        Landing::Statsd => "StatsD Exporter",
        Landing::Jmx => "JMX Exporter",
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

//! Shows and changes the log level.

use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method};
use clap::Args;
use http_server::Problem;
use http_server::security::is_json;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use settings::duration;
use telemetry::logging;
use telemetry::logging::Logging;

use crate::client::text::or_dash;
use crate::client::{Ctl, Failure};
use crate::log_readers::LogReaders;
use crate::parts::Part;
use crate::tools::{json_body, json_response};

/// The word that `level` takes instead of a filter, to return to the configured one.
const RESET: &str = "reset";

/// The response of `/mgmt/v1/log-level`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(in crate::tools) struct LogLevel {
    /// The filter in use.
    filter: String,
    configured: String,
    /// The time until the configured filter returns, such as `9.5s`.
    expires_in: Option<String>,
}

/// The body of `PUT /mgmt/v1/log-level`.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct LevelChange {
    filter: String,
    /// The time after which the configured filter returns, such as `10m`.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    lifetime: Option<String>,
}

pub(super) async fn level(State(readers): Part<LogReaders>) -> Json<Value> {
    json_response(&log_level(&readers.logging))
}

pub(super) async fn set_level(
    State(readers): Part<LogReaders>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Value>, Problem> {
    // `curl -d` calls every body a form.
    let change = if is_json(&headers) || body.trim_ascii_start().starts_with(b"{") {
        json_body(&body, r#"{"filter":"debug","for":"10m"}"#)?
    } else {
        LevelChange {
            filter: String::from_utf8_lossy(&body).trim().to_owned(),
            lifetime: None,
        }
    };
    let lifetime = change
        .lifetime
        .as_deref()
        .map(duration::parse)
        .transpose()
        .map_err(|error| Problem::bad_request(format!("for: {error}")))?;
    readers
        .logging
        .set_level(&change.filter, lifetime)
        .map_err(|error| Problem::bad_request(error.to_string()))?;
    Ok(json_response(&log_level(&readers.logging)))
}

pub(super) async fn reset_level(State(readers): Part<LogReaders>) -> Result<Json<Value>, Problem> {
    readers
        .logging
        .reset_level()
        .map_err(|error| Problem::conflict(error.to_string()))?;
    Ok(json_response(&log_level(&readers.logging)))
}

pub(in crate::tools) fn log_level(logs: &Logging) -> LogLevel {
    let (filter, left) = logs.level();
    LogLevel {
        filter,
        configured: logs.configured_level().to_owned(),
        expires_in: left.map(|left| format!("{:.1}s", left.as_secs_f64())),
    }
}

/// Show or change the log level. `reset` restores the configured level
#[derive(Args, Debug)]
pub(crate) struct LevelArgs {
    /// A level such as debug, or a filter such as info,hyper=warn
    #[arg(value_name = "FILTER", value_parser = filter)]
    filter: Option<String>,
    /// Return to the configured level after this time, such as 10m
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse, requires = "filter")]
    time: Option<Duration>,
}

fn filter(text: &str) -> Result<String, logging::InvalidFilter> {
    let parts: Vec<&str> = text.split(',').map(str::trim).collect();
    let text = parts.join(",");
    if text != RESET {
        logging::parse_filter(&text)?;
    }
    Ok(text)
}

pub(in crate::tools) async fn run_level(ctl: &Ctl<'_>, args: LevelArgs) -> Result<(), Failure> {
    let LevelArgs { filter, time } = args;
    let (method, body) = match filter.as_deref() {
        None => (Method::GET, None),
        Some(RESET) => (Method::DELETE, None),
        Some(filter) => {
            let lifetime = time.map(duration::format);
            let filter = with_default_level(ctl, filter).await?;
            (Method::PUT, Some(json!(LevelChange { filter, lifetime })))
        }
    };
    let response = ctl.client.json(method, "log-level", body).await?;
    ctl.print(response, level_text)
}

/// Puts the configured filter in front of a filter such as `hyper=debug`, which alone would turn off all other lines.
async fn with_default_level(ctl: &Ctl<'_>, filter: &str) -> Result<String, Failure> {
    if filter.split(',').any(|part| !part.contains('=')) {
        return Ok(filter.to_owned());
    }
    let level = ctl.get("log-level").await?;
    let level: LogLevel = serde_json::from_value(level).unwrap_or_default();
    let configured = if level.configured.is_empty() {
        "info"
    } else {
        &level.configured
    };
    Ok(format!("{configured},{filter}"))
}

pub(in crate::tools) fn level_text(level: &LogLevel) -> String {
    let filter = or_dash(&level.filter);
    match &level.expires_in {
        Some(time) => format!(
            "{filter}; returns to {} in {time}",
            or_dash(&level.configured)
        ),
        None => filter.to_owned(),
    }
}

//! The tools that every image has. The module of a tool has its admin calls, its commands of `ctl` and its section of
//! the web UI. To add a tool, write such a module and name it in [`TOOLS`] and its commands in [`ToolCommand`].
//! `locks` is a short example.
//!
//! `ctl` may be newer or older than the process, so the types that both use follow these rules:
//!
//! - A response has `#[serde(default)]`, ignores unknown members, and has texts instead of enums that may grow. The
//!   scripts of the web UI read the same members, so a member is never renamed.
//! - The server refuses unknown members in a request body. So `ctl` leaves out a member that has no value.

use axum::Json;
use http_server::{AdminCall, Endpoint, Problem};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::parts::ApiParts;

mod command;

mod charts;
mod config;
mod index;
mod lifecycle;
mod locks;
mod log;
mod login;
mod network;
pub(crate) mod pod;
mod profile;
mod quit;
pub(crate) mod reload;
mod replicate;
mod state;
mod status;
mod support_bundle;
mod threads;

pub(crate) use command::ToolCommand;

/// All tools, in the order in which the list of endpoints shows them.
pub(crate) const TOOLS: &[Tool] = &[
    index::TOOL,
    status::TOOL,
    pod::TOOL,
    config::TOOL,
    charts::TOOL,
    log::TOOL,
    threads::TOOL,
    profile::TOOL,
    locks::TOOL,
    network::TOOL,
    lifecycle::TOOL,
    state::TOOL,
    replicate::TOOL,
    login::TOOL,
    quit::TOOL,
];

type Call = AdminCall<ApiParts>;

/// The admin calls and web UI script of one tool for operators.
pub(crate) struct Tool {
    pub(crate) calls: &'static [Call],
    /// The paths whose calls may take longer than the usual time limit.
    pub(crate) slow_paths: &'static [&'static str],
    /// The names that `/mgmt/v1/info` lists in every image.
    capabilities: &'static [&'static str],
    /// The file name and the text of a script that adds a section to the web UI.
    pub(crate) section: Option<(&'static str, &'static str)>,
}

impl Tool {
    const EMPTY: Self = Self {
        calls: &[],
        slow_paths: &[],
        capabilities: &[],
        section: None,
    };
}

/// The endpoints that the admin port serves beside the probes.
pub fn admin_endpoints() -> Vec<Endpoint> {
    TOOLS
        .iter()
        .flat_map(|tool| tool.calls)
        .map(Call::endpoint)
        .collect()
}

/// The file name and the text of each script that adds a section to the web UI.
pub(crate) fn sections() -> Vec<(&'static str, &'static str)> {
    TOOLS.iter().filter_map(|tool| tool.section).collect()
}

/// The capabilities of every image, in alphabetical order.
fn capabilities() -> Vec<&'static str> {
    let mut names = Vec::new();
    for tool in TOOLS {
        names.extend_from_slice(tool.capabilities);
    }
    names.sort_unstable();
    names
}

/// Turns a typed response into JSON, with its members in alphabetical order.
fn json_response(response: &impl Serialize) -> Json<Value> {
    Json(json!(response))
}

/// Reads the JSON body of a request. An empty body counts as `{}`. `example` shows a valid body in the error.
fn json_body<T: DeserializeOwned>(body: &[u8], example: &str) -> Result<T, Problem> {
    let body = match body.trim_ascii() {
        b"" => b"{}",
        body => body,
    };
    serde_json::from_slice(body).map_err(|error| {
        Problem::bad_request(format!("expected a body such as {example}: {error}"))
    })
}

//! Shows the traffic of listeners and upstream servers, and what the kernel measures of their connections.

use axum::extract::{Extension, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::on;
use http_server::Scope::Read;
use http_server::{Problem, Slot};
use telemetry::traffic::{NetworkReport, TrafficReport};

use super::{Call, Tool};
use crate::client::text::{count, milliseconds, row, table};
use crate::client::{Ctl, Failure};
use crate::network_endpoint::NetworkEndpoint;
use crate::parts::Part;

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::get(
        "/mgmt/v1/network",
        Read,
        "Traffic, errors, round-trip times and retransmissions per listener and upstream",
        |method| on(method, network_counters),
    )],
    capabilities: &["network"],
    section: Some(("network.js", include_str!("network.js"))),
    ..Tool::EMPTY
};

async fn network_counters(
    State(network): Part<NetworkEndpoint>,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let body = network.respond(slot).await?;
    Ok(([(CONTENT_TYPE, "application/json")], body))
}

pub(super) async fn run_network(ctl: &Ctl<'_>) -> Result<(), Failure> {
    ctl.show("network", network_text).await
}

fn network_text(network: &NetworkReport) -> String {
    let mut traffic = vec![row([
        "KIND",
        "NAME",
        "ADDRESS",
        "OPEN",
        "CONNECTIONS",
        "BYTES IN",
        "BYTES OUT",
        "MESSAGES IN",
        "MESSAGES OUT",
        "ERRORS",
    ])];
    for TrafficReport { traffic: entry, .. } in &network.traffic {
        traffic.push(vec![
            entry.kind.as_str().to_owned(),
            entry.name.clone(),
            entry.address.clone(),
            entry.open.to_string(),
            entry.connections.to_string(),
            entry.bytes_in.to_string(),
            entry.bytes_out.to_string(),
            entry.messages_in.to_string(),
            entry.messages_out.to_string(),
            entry.errors.to_string(),
        ]);
    }

    let mut tcp = vec![row([
        "KIND",
        "ADDRESS",
        "OPEN",
        "ROUND TRIP",
        "SLOWEST",
        "RETRANSMISSIONS",
    ])];
    for group in &network.tcp {
        tcp.push(vec![
            group.kind.clone(),
            group.address.clone(),
            group.connections.to_string(),
            milliseconds(group.rtt_us_median),
            milliseconds(group.rtt_us_max),
            group.retransmits.to_string(),
        ]);
    }
    let tcp = network.tcp_error.clone().unwrap_or_else(|| table(&tcp));

    let host = &network.host;
    format!(
        "Since the start:\n{}\n\nOpen TCP connections, as the kernel measures them:\n{tcp}\n\n\
         In the whole network namespace, {} of {} TCP segments were retransmitted, and a listen queue overflowed {} times.",
        if traffic.len() > 1 {
            table(&traffic)
        } else {
            "this image counts no traffic of its own".to_owned()
        },
        count(host.retransmits),
        count(host.segments_sent),
        count(host.listen_overflows),
    )
}

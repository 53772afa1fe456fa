//! Tests reading the log and changing its level over HTTP.

use testing::wait::until;

use crate::support::{Lines, builder, get, send, shared, start};

const JSON: &[(&str, &str)] = &[("Content-Type", "application/json")];

#[test]
fn tail_and_filter_choose_lines() {
    let builder = builder(&shared());
    let log = builder.dispatch();
    let (handle, _signals) = start(builder);
    tracing::dispatcher::with_default(&log, || {
        for number in 0..5 {
            tracing::info!(target: "test", number, "counted");
        }
        tracing::warn!(target: "test", "warned");
    });
    let response = get(handle.admin_addr(), "/mgmt/v1/logs?tail=2&filter=test=info");
    assert_eq!(
        response.header("content-type").unwrap(),
        "application/x-ndjson"
    );
    let lines: Vec<serde_json::Value> = response
        .text()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(lines[0]["number"], 4);
    assert_eq!(lines[1]["message"], "warned");
    let response = get(handle.admin_addr(), "/mgmt/v1/logs?filter=warn");
    assert_eq!(response.text().lines().count(), 1);
    for bad in ["filter=a=loud", "follow=maybe", "tail=x"] {
        assert_eq!(
            get(handle.admin_addr(), &format!("/mgmt/v1/logs?{bad}")).status,
            400,
            "{bad}"
        );
    }
}

#[test]
fn followers_get_new_lines_and_the_ninth_is_refused() {
    let builder = builder(&shared());
    let log = builder.dispatch();
    let (handle, _signals) = start(builder);
    let addr = handle.admin_addr();
    let open = |accept| {
        let (status, lines) = Lines::open(addr, "follow=1&tail=0&filter=test=info", accept);
        assert_eq!(status, 200);
        lines
    };
    let mut streams: Vec<Lines> = (0..7).map(|_| open("*/*")).collect();
    let mut events = open("text/event-stream");
    tracing::dispatcher::with_default(&log, || tracing::info!(target: "test", "news"));
    assert!(events.next().starts_with("data: {"));
    for stream in &mut streams {
        assert!(stream.next().contains("\"news\""));
    }
    let refused = get(addr, "/mgmt/v1/logs?follow=1");
    assert_eq!(refused.status, 429);
    assert_eq!(refused.header("retry-after").unwrap(), "5");
    assert_eq!(
        get(addr, "/mgmt/v1/logs").status,
        200,
        "reading once is no stream"
    );
    drop(streams);
    until("a place is free", || {
        Lines::open(addr, "follow=1", "*/*").0 == 200
    });
}

#[test]
fn a_slow_log_client_gets_the_number_of_dropped_lines() {
    let builder = builder(&shared());
    let log = builder.dispatch();
    let (handle, _signals) = start(builder);
    let (_, mut lines) = Lines::open(handle.admin_addr(), "follow=1&tail=0", "*/*");
    // These lines are more than the ring and the socket buffers of both sides can hold.
    let padding = "x".repeat(16 * 1024);
    tracing::dispatcher::with_default(&log, || {
        for number in 0..2_000 {
            tracing::info!(number, padding, "long");
        }
    });

    // The server may fall behind the writer several times before the socket is full, and reports each gap by itself.
    // So only the sum of the notices is independent of the speed of the threads.
    let mut next_number = 0;
    let mut dropped_in_gap = 0;
    let mut dropped = 0;
    while next_number < 2_000 {
        let line: serde_json::Value = serde_json::from_str(&lines.next()).unwrap();
        if let Some(count) = line["dropped"].as_u64() {
            dropped_in_gap += count;
            dropped += count;
        } else if let Some(number) = line["number"].as_u64() {
            // A gap may also include lines that the process has logged itself.
            assert!(
                dropped_in_gap >= number - next_number,
                "lines {next_number}..{number} are missing, but only {dropped_in_gap} were reported"
            );
            next_number = number + 1;
            dropped_in_gap = 0;
        }
    }
    assert!(dropped > 100, "{dropped}");

    let page = get(handle.probe_addr(), "/metrics").text();
    let metric = format!("\nmgmt_log_dropped_total {dropped}\n");
    assert!(page.contains(&metric), "{page}");
}

#[test]
fn the_level_is_set_for_a_time_and_reset() {
    let builder = builder(&shared());
    let log = builder.dispatch();
    let (handle, signals) = start(builder);
    let addr = handle.admin_addr();
    let level = || get(addr, "/mgmt/v1/log-level").json();
    let debugged = || {
        tracing::dispatcher::with_default(&log, || tracing::debug!(target: "test", "seen"));
        !get(addr, "/mgmt/v1/logs?filter=test=debug")
            .text()
            .is_empty()
    };
    assert_eq!(level()["filter"], "info");
    assert!(!debugged());
    let set = |body: &str| send(addr, "PUT", "/mgmt/v1/log-level", JSON, body);
    let response = set(r#"{"filter":"debug","for":"10m"}"#);
    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(response.json()["filter"], "debug");
    assert!(response.json()["expires_in"].is_string());
    assert!(debugged());
    assert_eq!(set(r#"{"filter":"trace","for":"50ms"}"#).status, 200);
    until("reverted", || {
        level()["filter"] == "info" && level()["expires_in"].is_null()
    });
    let text = send(
        addr,
        "PUT",
        "/mgmt/v1/log-level",
        &[("X-Mgmt", "1")],
        "warn,test=debug\n",
    );
    assert_eq!(text.json()["filter"], "warn,test=debug");
    let reset = send(addr, "DELETE", "/mgmt/v1/log-level", &[("X-Mgmt", "1")], "");
    assert_eq!(reset.json()["filter"], "info");
    for bad in [
        r#"{"filter":"loud"}"#,
        r#"{"filter":"debug","for":"5"}"#,
        r#"{"filter":"debug","for":"25h"}"#,
        r#"{"filter":"debug","until":"x"}"#,
        "{",
    ] {
        let response = set(bad);
        assert_eq!(response.status, 400, "{bad}");
        assert_eq!(
            response.header("content-type").unwrap(),
            "application/problem+json"
        );
    }
    signals.send(management::Signal::Ttin).unwrap();
    until("raised", || level()["filter"] == "debug");
    signals.send(management::Signal::Ttou).unwrap();
    signals.send(management::Signal::Ttou).unwrap();
    until("lowered", || level()["filter"] == "warn");
}

#[test]
fn changes_are_audited() {
    let (handle, _signals) = start(builder(&shared()));
    let addr = handle.admin_addr();
    send(
        addr,
        "PUT",
        "/mgmt/v1/log-level",
        JSON,
        r#"{"filter":"info,x=warn"}"#,
    );
    send(addr, "POST", "/mgmt/v1/lifecycle/undrain", &[], "");
    until("audited", || {
        let page = get(addr, "/mgmt/v1/logs?filter=management::audit=info").text();
        let statuses: Vec<u64> = page
            .lines()
            .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap())
            .filter_map(|line| line["status"].as_u64())
            .collect();
        statuses == [200, 415]
    });
}

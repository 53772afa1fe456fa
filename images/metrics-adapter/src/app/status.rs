//! Describes the inputs and the targets, for `ctl status` and the web UI.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use management::facts::{Facts, Level, Table, event_lifetime, rough_size};

use super::{losses, otlp_status};
use crate::ingest::{Ingest, ListenerCounters, RelayCounters};
use crate::pull::Pulled;
use crate::state::AppState;

const REPAIR_LINES: &str =
    "pass the line to `check --explain`, and correct the client, the mapping or the limits";

/// Adds the results of the last scrapes and the counters of the sockets. No input is scraped for this.
pub(super) fn describe(app: &AppState, facts: &mut Facts) {
    let live = app.live();
    let configured = live.inputs();
    let inputs: Vec<_> = configured.iter().flat_map(Pulled::members).collect();
    facts.note("metrics endpoint", &app.listener.addr().to_string());
    add_scraped("Pulled inputs", &inputs, Duration::MAX, facts);
    // A target that is not probed any more may have been removed on purpose.
    let targets = live.probes.sessions();
    add_scraped("Targets", &targets, event_lifetime(), facts);

    if live.sidecars.as_ref().is_some_and(|it| it.is_alone()) {
        let remedy = "let the sidecars share this container's network, or remove --pod-metrics";
        facts.report(
            Level::Warning,
            "pod",
            "--pod-metrics finds no other process",
            remedy,
        );
    }

    let mut has_data = inputs
        .iter()
        .chain(&targets)
        .any(|input| input.has_data() && !input.config().kind.is_sidecar());
    if let Some(ingest) = &app.ingest {
        let listeners = ingest.listener_counters();
        let counters = ingest.counters();
        let registry = ingest.registry().lock().counters();
        // Series may have expired since, or may come from a saved state.
        has_data |= counters
            .events
            .iter()
            .chain(&registry.series)
            .any(|count| *count > 0);
        if has_data && live.expects_pushes && listeners.iter().all(|it| it.bytes.get() == 0) {
            let remedy = "check the address in the application, and restart it if the adapter's address has changed; or remove the input";
            facts.report(
                Level::Warning,
                "data",
                "no statsd or Graphite line has arrived",
                remedy,
            );
        }
        losses::count_pushed(&listeners, &registry, facts);
        add_listeners(&listeners, facts);
        if listeners
            .iter()
            .any(|listener| is_rejecting(listener, facts))
        {
            add_rejection(ingest, facts);
        }
        add_relays(&ingest.relay_counters(), facts);
        if let Some(server) = &app.otlp {
            otlp_status::describe(server, &ingest.points_report(), facts);
        }
    }
    losses::count_pulled(configured.iter().chain(&targets), app, facts);
    if !has_data {
        let remedy = "check that the application sends to an input's address, or that the adapter is scraped and its rules match";
        facts.report(Level::Warning, "data", "no input has any data", remedy);
    }
}

fn add_scraped(title: &str, inputs: &[Arc<Pulled>], failure_lifetime: Duration, facts: &mut Facts) {
    let mut table = Table::new(
        title,
        &["Name", "State", "Address"],
        &["Scrapes", "Failures", "Timeouts"],
    );
    // The finding names the first input of its level, which should be one that is still down.
    let mut inputs = inputs.to_vec();
    inputs.sort_by_key(|input| input.is_up() != Some(false));
    for input in &inputs {
        let problem = input.outcomes().assess();
        let (level, state) = match input.last_result() {
            None => (Level::Warning, "not scraped yet".to_owned()),
            Some(Ok(())) => match problem {
                Some(problem) => (problem.level, format!("up, but {problem}")),
                None => (Level::Ok, "up".to_owned()),
            },
            Some(Err(error)) if input.is_idle_for(failure_lifetime) => (
                Level::Ok,
                format!("not scraped recently; was down: {error}"),
            ),
            Some(Err(error)) => (
                problem.map_or(Level::Trouble, |it| it.level),
                format!("down: {error}"),
            ),
        };
        let counters = input.counters();
        table.add(
            level,
            &[
                &input.config().title(),
                &state,
                &input.config().kind.address(),
                &counters.scrapes.load(Relaxed),
                &counters.failures.load(Relaxed),
                &counters.timeouts.load(Relaxed),
            ],
        );
    }
    let worst = inputs
        .iter()
        .zip(&table.rows)
        .min_by_key(|(_, row)| row.level);
    let remedy = match worst.and_then(|(input, _)| Some((input, input.last_result()?))) {
        Some((input, Err(failure))) => input.remedy(&failure),
        Some((input, Ok(()))) => input.config().kind.remedy(),
        None => "let Prometheus scrape the metrics endpoint; inputs are read only then",
    };
    add_with_summary(table, remedy, facts);
}

fn add_listeners(listeners: &[ListenerCounters], facts: &mut Facts) {
    let mut table = Table::new(
        "Pushed inputs",
        &["Input", "State", "Address"],
        &["Received", "Rejected lines"],
    );
    for listener in listeners {
        let is_dropping = facts.has_grown(
            &counter_name("drops", listener),
            listener.kernel_drops.get(),
        );
        let (level, state) = match listener.kernel_drops.get() {
            _ if is_rejecting(listener, facts) => (Level::Warning, "rejecting lines".to_owned()),
            0 if listener.bytes.get() == 0 => (Level::Ok, "nothing received yet".to_owned()),
            0 => (Level::Ok, "receiving".to_owned()),
            drops => (
                Level::Warning.when(is_dropping),
                format!("datagrams dropped by the kernel: {drops}"),
            ),
        };
        let name = format!(
            "{} over {}",
            listener.protocol.as_str(),
            listener.transport.as_str()
        );
        table.add(
            level,
            &[
                &name,
                &state,
                &listener.address,
                &rough_size(listener.bytes.get()),
                &listener.rejected_lines.get(),
            ],
        );
    }
    let remedy = if listeners
        .iter()
        .any(|listener| is_rejecting(listener, facts))
    {
        REPAIR_LINES
    } else {
        "give the adapter more CPU or a larger receive buffer, or send over TCP"
    };
    add_with_summary(table, remedy, facts);
}

fn counter_name(what: &str, listener: &ListenerCounters) -> String {
    format!(
        "{what} at {} {}",
        listener.transport.as_str(),
        listener.address
    )
}

fn is_rejecting(listener: &ListenerCounters, facts: &Facts) -> bool {
    facts.has_grown(
        &counter_name("rejections", listener),
        listener.rejected_lines.get(),
    )
}

fn add_rejection(ingest: &Ingest, facts: &mut Facts) {
    if let Some(rejection) = ingest.last_rejection() {
        let text = format!("{} ({})", rejection.line(), rejection.reason);
        facts.report(Level::Warning, "rejected line", &text, REPAIR_LINES);
    }
}

fn add_relays(relays: &[RelayCounters], facts: &mut Facts) {
    let mut table = Table::new(
        "Relays",
        &["Target", "State"],
        &["Lines", "Dropped lines", "Errors"],
    );
    for relay in relays {
        let is_dropping = facts.has_grown(
            &format!("drops of {}", relay.target),
            relay.dropped_lines.get(),
        );
        let (level, state) = if !relay.is_connected() && relay.errors.get() > 0 {
            (Level::Trouble, "unreachable")
        } else if is_dropping {
            (Level::Warning, "dropped lines")
        } else if relay.is_connected() {
            (Level::Ok, "connected")
        } else {
            (Level::Ok, "not used yet")
        };
        table.add(
            level,
            &[
                &relay.target,
                &state,
                &relay.lines.get(),
                &relay.dropped_lines.get(),
                &relay.errors.get(),
            ],
        );
    }
    add_with_summary(
        table,
        "check the address in `relay`, and that its server keeps up",
        facts,
    );
}

/// Adds a table, and a fact that counts its rows and names the first one with the most urgent level.
fn add_with_summary(table: Table, remedy: &str, facts: &mut Facts) {
    let name = table.title.to_ascii_lowercase();
    let all = table.rows.len();
    match table.rows.iter().min_by_key(|row| row.level) {
        None => {}
        Some(row) if row.level == Level::Ok => facts.note(&name, &all.to_string()),
        Some(row) => {
            let count = table.count(row.level);
            let state = if row.level == Level::Trouble {
                "failing"
            } else {
                "with warnings"
            };
            let cause = format!(
                "{count} of {all} {state}; {}: {}",
                row.cells[0], row.cells[1]
            );
            facts.report(row.level, &name, &cause, remedy);
        }
    }
    facts.add_table(table);
}

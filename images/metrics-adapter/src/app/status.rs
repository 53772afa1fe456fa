//! Describes the inputs and the targets, for `ctl status` and the web UI.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use management::facts::{Facts, Level, Table, rough_size};

use crate::ingest::{Ingest, ListenerCounters, RelayCounters};
use crate::pull::Pulled;
use crate::state::AppState;

/// Adds the results of the last scrapes and the counters of the sockets. No input is scraped for this.
pub(super) fn describe(app: &AppState, facts: &mut Facts) {
    let live = app.live();
    facts.add(
        Level::Ok,
        "metrics endpoint",
        &app.listener.addr().to_string(),
    );
    add_scraped("Pulled inputs", &live.pulled, facts);
    add_scraped("Targets", &live.probes.sessions(), facts);
    if let Some(ingest) = &app.ingest {
        let listeners = ingest.listener_counters();
        add_listeners(&listeners, facts);
        if listeners.iter().any(ListenerCounters::is_rejecting) {
            add_rejection(ingest, facts);
        }
        add_relays(&ingest.relay_counters(), facts);
    }
}

fn add_scraped(title: &str, inputs: &[Arc<Pulled>], facts: &mut Facts) {
    let mut table = Table::new(
        title,
        &["Name", "State", "Address"],
        &["Scrapes", "Failures", "Timeouts"],
    );
    for input in inputs {
        let (level, state) = match input.last_result() {
            None => (Level::Ok, "not scraped yet".to_owned()),
            Some(Ok(())) => (Level::Ok, "up".to_owned()),
            Some(Err(error)) => (Level::Trouble, format!("down: {error}")),
        };
        let counters = input.counters();
        table.add(
            level,
            &[
                &input.name(),
                &state,
                &input.config().kind.address(),
                &counters.scrapes.load(Relaxed),
                &counters.failures.load(Relaxed),
                &counters.timeouts.load(Relaxed),
            ],
        );
    }
    add_with_summary(table, facts);
}

fn add_listeners(listeners: &[ListenerCounters], facts: &mut Facts) {
    let mut table = Table::new(
        "Pushed inputs",
        &["Input", "State", "Address"],
        &["Received", "Rejected lines"],
    );
    for listener in listeners {
        let (level, state) = match listener.kernel_drops.get() {
            _ if listener.is_rejecting() => (Level::Warning, "rejecting lines".to_owned()),
            0 if listener.bytes.get() == 0 => (Level::Ok, "nothing received yet".to_owned()),
            0 => (Level::Ok, "receiving".to_owned()),
            drops => (
                Level::Warning,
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
    add_with_summary(table, facts);
}

fn add_rejection(ingest: &Ingest, facts: &mut Facts) {
    if let Some(rejection) = ingest.last_rejection() {
        let text = format!("{} ({})", rejection.line(), rejection.reason);
        facts.add(Level::Warning, "rejected line", &text);
    }
}

fn add_relays(relays: &[RelayCounters], facts: &mut Facts) {
    let mut table = Table::new(
        "Relays",
        &["Target", "State"],
        &["Lines", "Dropped lines", "Errors"],
    );
    for relay in relays {
        let (level, state) = if !relay.is_connected() && relay.errors.get() > 0 {
            (Level::Trouble, "unreachable")
        } else if relay.dropped_lines.get() > 0 {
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
    add_with_summary(table, facts);
}

/// Adds a table, and a fact that counts its rows.
fn add_with_summary(table: Table, facts: &mut Facts) {
    let name = table.title.to_ascii_lowercase();
    let all = table.rows.len();
    let failing = table.count(Level::Trouble);
    if failing > 0 {
        facts.add(
            Level::Trouble,
            &name,
            &format!("{failing} of {all} failing"),
        );
    } else if all > 0 {
        facts.add(Level::Ok, &name, &all.to_string());
    }
    facts.add_table(table);
}

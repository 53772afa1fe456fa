//! Turns the answers of the admin interface into text for people.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;

/// How many functions `profile` lists.
const FUNCTIONS_SHOWN: usize = 20;

/// Replaces the characters with which a text could control a terminal. Line breaks and tabs stay.
pub(super) fn printable(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            safe.extend(character.escape_default());
        } else {
            safe.push(character);
        }
    }
    safe
}

pub(super) fn status(status: &Value) -> String {
    let info = &status["info"];
    let uptime = Duration::from_secs(info["uptime_s"].as_u64().unwrap_or(0));
    let mut rows = vec![
        row([
            "image",
            &format!("{} {}", text(&info["image"]), text(&info["version"])),
        ]),
        row([
            "process",
            &format!("{}, started {} ago", info["pid"], coarse(uptime)),
        ]),
        row(["state", &lifecycle(&status["lifecycle"])]),
        row(["live", &health(&status["live"])]),
        row(["ready", &health(&status["ready"])]),
    ];
    for (name, check) in members(&status["ready"]["checks"]) {
        let result = match (check["status"].as_str(), check["critical"].as_bool()) {
            (Some("pass"), _) => "passes".to_owned(),
            (Some("fail"), Some(true)) => format!("fails: {}", text(&check["error"])),
            (Some("fail"), _) => format!("fails (not critical): {}", text(&check["error"])),
            _ => "has no result yet".to_owned(),
        };
        rows.push(row([&format!("check {name}"), &result]));
    }
    rows.push(row([
        "work under way",
        &text(&status["lifecycle"]["in_flight"]),
    ]));
    rows.push(row(["log level", &log_level(&status["log_level"])]));
    rows.push(row(["page", &format!("http://{}/", text(&info["admin"]))]));
    table(&rows)
}

fn health(probe: &Value) -> String {
    let errors: Vec<String> = items(&probe["errors"]).map(text).collect();
    if probe["status"].is_null() {
        "unknown".to_owned()
    } else if probe["status"] != "fail" {
        "yes".to_owned()
    } else if errors.is_empty() {
        "no".to_owned()
    } else {
        format!("no: {}", errors.join("; "))
    }
}

pub(super) fn lifecycle(lifecycle: &Value) -> String {
    let state = text(&lifecycle["state"]);
    if let Some(seconds) = lifecycle["resumes_in_s"].as_f64() {
        return format!("{state}; resumes by itself in {seconds:.0}s");
    }
    match lifecycle["ends_within_s"].as_f64() {
        Some(seconds) => format!("{state}; the process ends within {seconds:.1}s"),
        None => state,
    }
}

pub(super) fn log_level(level: &Value) -> String {
    let filter = text(&level["filter"]);
    match level["expires_in"].as_str() {
        Some(time) => format!(
            "{filter}; returns to {} in {time}",
            text(&level["configured"])
        ),
        None => filter,
    }
}

pub(super) fn config(config: &Value) -> String {
    let mut rows = vec![row(["SETTING", "SET BY", "VALUE"])];
    for (name, entry) in members(&config["values"]) {
        let value = match (entry["secret"].as_bool(), entry["set"].as_bool()) {
            (Some(true), Some(true)) => "(hidden)".to_owned(),
            _ => text(&entry["value"]),
        };
        let source = match entry["line"].as_u64() {
            Some(line) => format!("{}:{line}", text(&config["file"])),
            None => text(&entry["source"]),
        };
        rows.push(row([name, &source, &value]));
    }
    table(&rows)
}

/// A line of the log as the process would write it in plain text.
pub(super) fn log_line(line: &str) -> String {
    let Ok(Value::Object(mut fields)) = serde_json::from_str(line) else {
        return printable(line);
    };
    if let (1, Some(count)) = (fields.len(), fields.get("dropped")) {
        return format!("({count} lines are missing here, because they were read too slowly)");
    }
    let mut take = |name| fields.remove(name).as_ref().map(text).unwrap_or_default();
    let head = format!(
        "{} {:>5} {}: {}",
        take("timestamp"),
        take("level"),
        take("target"),
        take("message")
    );
    let fields = fields.iter().map(|(name, value)| format!("{name}={value}"));
    let words: Vec<String> = [head].into_iter().chain(fields).collect();
    // A line break in a message must not look like the start of another line of the log.
    printable(&words.join(" ")).replace('\n', "\n    ")
}

pub(super) fn threads(threads: &Value) -> String {
    match serde_json::from_value::<Vec<_>>(threads.clone()) {
        Ok(threads) => crate::inspect::text::threads(&threads),
        Err(_) => threads.to_string(),
    }
}

/// The functions in which the most CPU time was spent.
pub(super) fn profile(profile: &Value) -> String {
    // For each function: the time in the function itself, and the time including the functions that it calls.
    let mut functions: BTreeMap<&str, (f64, f64)> = BTreeMap::new();
    let mut total_ns = 0.0;
    for stack in items(&profile["stacks"]) {
        let cpu_ns = stack["cpu_ns"].as_f64().unwrap_or(0.0);
        total_ns += cpu_ns;
        let frames: Vec<&str> = items(&stack["frames"]).filter_map(Value::as_str).collect();
        if let Some(innermost) = frames.first() {
            functions.entry(innermost).or_default().0 += cpu_ns;
        }
        // A function that calls itself counts once.
        for function in BTreeSet::from_iter(frames) {
            functions.entry(function).or_default().1 += cpu_ns;
        }
    }

    let mut busiest: Vec<_> = functions
        .into_iter()
        .filter(|(_, (own, _))| *own > 0.0)
        .collect();
    busiest.sort_by(|(_, (a, _)), (_, (b, _))| b.total_cmp(a));
    let percent = |cpu_ns: f64| format!("{:5.1} %", 100.0 * cpu_ns / total_ns);
    let mut rows = vec![row(["OWN TIME", "WITH CALLEES", "FUNCTION"])];
    for (name, (own, with_calls)) in busiest.into_iter().take(FUNCTIONS_SHOWN) {
        rows.push(row([&percent(own), &percent(with_calls), name]));
    }
    format!(
        "The process used {:.2}s of CPU time in {:.1}s.\n\n{}\n\nFor a flame graph, add -o profile.html.",
        total_ns / 1e9,
        profile["duration_s"].as_f64().unwrap_or(0.0),
        table(&rows)
    )
}

pub(super) fn locks(locks: &Value) -> String {
    let mut rows = vec![row([
        "LOCK",
        "TAKEN",
        "WAITS",
        "TIME WAITED",
        "LONGEST WAIT",
        "WAITING NOW",
    ])];
    for lock in items(&locks["locks"]) {
        rows.push(vec![
            text(&lock["name"]),
            text(&lock["acquisitions"]),
            text(&lock["waits"]),
            milliseconds(&lock["wait_us"]),
            milliseconds(&lock["wait_us_max"]),
            text(&lock["waiting"]),
        ]);
    }
    table(&rows)
}

pub(super) fn network(network: &Value) -> String {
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
    for entry in items(&network["traffic"]) {
        let columns = [
            "kind",
            "name",
            "address",
            "open",
            "connections",
            "bytes_in",
            "bytes_out",
            "messages_in",
            "messages_out",
            "errors",
        ];
        traffic.push(columns.map(|column| text(&entry[column])).into());
    }

    let mut tcp = vec![row([
        "KIND",
        "ADDRESS",
        "OPEN",
        "ROUND TRIP",
        "SLOWEST",
        "RETRANSMISSIONS",
    ])];
    for group in items(&network["tcp"]) {
        tcp.push(vec![
            text(&group["kind"]),
            text(&group["address"]),
            text(&group["connections"]),
            milliseconds(&group["rtt_us_median"]),
            milliseconds(&group["rtt_us_max"]),
            text(&group["retransmits"]),
        ]);
    }
    let tcp = network["tcp_error"]
        .as_str()
        .map_or_else(|| table(&tcp), str::to_owned);

    let host = &network["host"];
    format!(
        "Since the start:\n{}\n\nOpen TCP connections, as the kernel measures them:\n{tcp}\n\n\
         In the whole network namespace, {} of {} TCP segments were retransmitted, and a listen queue overflowed {} times.",
        if traffic.len() > 1 {
            table(&traffic)
        } else {
            "this image counts no traffic of its own".to_owned()
        },
        text(&host["retransmits"]),
        text(&host["segments_sent"]),
        text(&host["listen_overflows"]),
    )
}

pub(super) fn state(state: &Value) -> String {
    let describe = |file: &Value| match file["saved"].as_str() {
        Some(time) => format!(
            "the state of {time}, version {}, {} bytes",
            file["version"], file["bytes"]
        ),
        None => "no state so far".to_owned(),
    };
    let mut rows = vec![
        row(["version", &text(&state["version"])]),
        row([
            "file",
            state["file"]
                .as_str()
                .unwrap_or("none, because --save-dir is not set"),
        ]),
        row(["last saved", &describe(&state["saved"])]),
        row(["last restored", &describe(&state["restored"])]),
    ];
    rows.extend(state["error"].as_str().map(|error| row(["error", error])));
    table(&rows)
}

pub(super) fn replicas(answer: &Value) -> String {
    let verb = if answer["dry_run"] == true {
        "would ask"
    } else {
        "asked"
    };
    let noun = if answer["to"] == 1 {
        "replica"
    } else {
        "replicas"
    };
    let before = answer["from"]
        .as_u64()
        .map(|from| format!(" instead of {from}"));
    format!(
        "{verb} {} for {} {noun}{}",
        text(&answer["executor"]),
        answer["to"],
        before.unwrap_or_default()
    )
}

/// A value without quotes. A missing value is a dash.
fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => "-".to_owned(),
        other => other.to_string(),
    }
}

fn milliseconds(microseconds: &Value) -> String {
    format!("{:.3} ms", microseconds.as_f64().unwrap_or(0.0) / 1000.0)
}

/// A duration in its two largest units.
fn coarse(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..60 => format!("{seconds}s"),
        seconds @ 60..3600 => format!("{}m{}s", seconds / 60, seconds % 60),
        seconds @ 3600..86_400 => format!("{}h{}m", seconds / 3600, seconds / 60 % 60),
        seconds => format!("{}d{}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).into()
}

/// Aligns rows that have the same number of cells.
fn table(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let columns = rows.first().map_or(0, Vec::len);
    // The last column is not filled up, because its cells may be very long.
    let widths: Vec<usize> = (0..columns.saturating_sub(1))
        .filter_map(width)
        .chain([0])
        .collect();
    let line = |row: &Vec<String>| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:width$}", width = (*width).min(200)));
        cells.collect::<Vec<_>>().join("  ")
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_log_line_cannot_control_the_terminal_or_fake_another_line() {
        let line = json!({"timestamp": "T", "level": "WARN", "target": "app", "message": "a\u{1b}[2J\nb", "key": "c d"});
        assert_eq!(
            log_line(&line.to_string()),
            "T  WARN app: a\\u{1b}[2J\n    b key=\"c d\""
        );
    }

    #[test]
    fn a_function_that_calls_itself_counts_once() {
        let stacks = json!([{"frames": ["f", "f", "main"], "cpu_ns": 3e8}, {"frames": ["main"], "cpu_ns": 1e8}]);
        let text = profile(&json!({"duration_s": 1, "stacks": stacks}));
        assert!(
            text.contains(" 75.0 %    75.0 %       f\n 25.0 %   100.0 %       main"),
            "{text}"
        );
    }
}

//! The list of everything that an image offers on its command line, over HTTP and as metrics.
//!
//! Tests compare this list with the stored one, so that nothing that users rely on disappears.

use std::collections::BTreeSet;

use clap::{Arg, Command};
use http_server::Endpoint;
use operator_tools::api::{PROBES, admin_endpoints};
use settings::{Image, settable};
use telemetry::Metric;

/// Lists what an image offers, with one line for each subcommand, flag, possible value of a flag, variable, route and
/// metric.
#[must_use]
pub fn offered(
    image: &Image,
    command: &Command,
    endpoints: &[Endpoint],
    metrics: &[Metric],
) -> String {
    let mut lines = BTreeSet::new();
    add_command(&mut lines, "", command);

    for long in settable(command).filter_map(Arg::get_long) {
        lines.insert(format!("variable {}", image.variable(long)));
    }
    for Endpoint { method, path, .. } in PROBES.iter().chain(&admin_endpoints()).chain(endpoints) {
        lines.insert(format!("route {method} {path}"));
    }
    for metric in crate::metrics().iter().chain(metrics) {
        let labels = metric.labels.join(",");
        lines.insert(format!(
            "metric {} {{{labels}}} {}",
            metric.name, metric.kind
        ));
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

/// Adds the flags of a command, and all its subcommands with their flags.
fn add_command(lines: &mut BTreeSet<String>, path: &str, command: &Command) {
    for arg in command.get_arguments() {
        add_argument(lines, path, arg);
    }
    for subcommand in command.get_subcommands() {
        for name in std::iter::once(subcommand.get_name()).chain(subcommand.get_all_aliases()) {
            let path = format!("{path} {name}");
            lines.insert(format!("command{path}"));
            add_command(lines, &path, subcommand);
        }
    }
}

fn add_argument(lines: &mut BTreeSet<String>, path: &str, arg: &Arg) {
    let value = if arg.get_action().takes_values() {
        " VALUE"
    } else {
        ""
    };
    let longs = arg.get_long_and_visible_aliases().unwrap_or_default();
    let hidden = arg.get_all_aliases().unwrap_or_default();
    let shorts = arg.get_short_and_visible_aliases().unwrap_or_default();

    let mut names: BTreeSet<String> = longs
        .into_iter()
        .chain(hidden)
        .map(|long| format!("--{long}"))
        .collect();
    names.extend(shorts.into_iter().map(|short| format!("-{short}")));
    if names.is_empty() {
        names.insert(arg.get_id().as_str().to_uppercase());
    }

    for name in names {
        lines.insert(format!("flag{path} {name}{value}"));
        for possible in arg.get_possible_values() {
            for word in possible.get_name_and_aliases() {
                lines.insert(format!("value{path} {name}={word}"));
            }
        }
    }
}

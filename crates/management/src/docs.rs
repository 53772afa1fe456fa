//! Generates the tables of the reference pages from the code that they describe.
//!
//! Each image writes its tables into its page with [`splice`]. A test fails if that would change the page, so the
//! tables cannot become outdated.

use std::fmt::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Command;
use http_server::Endpoint;
use settings::{Image, settable};
use telemetry::Metric;

use crate::command_line::bare_command;
pub use crate::runtime::PLACEHOLDER_IMAGE;

#[cfg(test)]
mod tests;

const FLAG_COLUMNS: [&str; 3] = ["Flag", "Default", "Meaning"];

/// The error for a page that lacks the markers of a table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the page has no place for the table `{0}`: add the lines <!-- generated:{0} --> and \
     <!-- /generated:{0} -->"
)]
pub struct MarkerError(String);

/// The arguments of an image's hidden subcommand `docs README [--check]`. [`run`] executes it.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct DocsArgs {
    #[arg(value_name = "readme")]
    readme: PathBuf,
    #[arg(long, num_args = 0)]
    check: bool,
}

/// Updates the tables of a page with `splice_all`. With `--check`, only checks that they are up to date.
///
/// # Errors
/// The page cannot be read or written, or lacks a marker. With `--check`, an outdated table is an error too.
pub fn run(
    args: &DocsArgs,
    splice_all: impl Fn(&str) -> Result<String, MarkerError>,
) -> anyhow::Result<ExitCode> {
    let path = &args.readme;
    let text = std::fs::read_to_string(path)
        .with_context(|| format!("cannot read the page {}", path.display()))?;
    let fresh = splice_all(&text)?;
    if fresh == text {
        return Ok(ExitCode::SUCCESS);
    }
    if args.check {
        anyhow::bail!(
            "the tables in {} are out of date; run `cargo xtask docs`",
            path.display()
        );
    }
    std::fs::write(path, fresh)
        .with_context(|| format!("cannot write the page {}", path.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Updates the tables that the reference page of every image has: its own flags, endpoints and metrics.
///
/// # Errors
/// The text lacks a marker.
pub fn reference_page(
    text: &str,
    image: &Image,
    command: &Command,
    endpoints: &[Endpoint],
    metrics: &[Metric],
) -> Result<String, MarkerError> {
    // A shared flag is listed only if the image gives it another default or meaning.
    let shared_flags = flag_rows(&bare_command(image));
    let mut own_flags = flag_rows(command);
    own_flags.retain(|row| !shared_flags.contains(row));
    let text = splice(text, "flags", &table(&FLAG_COLUMNS, own_flags.into_iter()))?;

    // The page for all images lists the reload. An image without further endpoints needs no table.
    let mut own_endpoints = endpoints.to_vec();
    own_endpoints.retain(|endpoint| endpoint.path != crate::RELOAD.path);
    let text = match splice(&text, "endpoints", &endpoints_table(&own_endpoints)) {
        Err(_) if own_endpoints.is_empty() => text,
        spliced => spliced?,
    };

    splice(&text, "metrics", &metrics_table(metrics))
}

/// Renders a table of all visible long flags, with short form, default and meaning.
#[must_use]
pub fn flags_table(command: &Command) -> String {
    table(&FLAG_COLUMNS, flag_rows(command).into_iter())
}

fn flag_rows(command: &Command) -> Vec<Vec<String>> {
    settable(command)
        .filter(|arg| !arg.is_hide_set())
        .map(|arg| {
            let long = arg.get_long().unwrap_or_default();
            let short = arg
                .get_short()
                .map_or_default(|short| format!("`-{short}`, "));
            let value = match (arg.get_action().takes_values(), arg.get_value_names()) {
                (true, Some([name, ..])) => format!(" {name}"),
                (true, _) => format!(" {}", arg.get_id().as_str().to_uppercase()),
                (false, _) => String::new(),
            };
            let defaults: Vec<_> = arg
                .get_default_values()
                .iter()
                .map(|value| value.to_string_lossy())
                .collect();
            let default = if arg.get_action().takes_values() && !defaults.is_empty() {
                format!("`{}`", defaults.join(","))
            } else {
                String::new()
            };
            let help = arg.get_help().map_or_default(ToString::to_string);
            vec![format!("{short}`--{long}{value}`"), default, help]
        })
        .collect()
}

/// Renders a table of endpoints, with method, path and meaning.
#[must_use]
pub fn endpoints_table(endpoints: &[Endpoint]) -> String {
    if endpoints.is_empty() {
        return "None.\n".to_owned();
    }
    // The probes need no token, and so have no scope.
    let has_scopes = endpoints.iter().any(|endpoint| endpoint.scope.is_some());
    let rows = endpoints.iter().map(|endpoint| {
        let mut row = vec![endpoint.method.to_owned(), format!("`{}`", endpoint.path)];
        row.extend(endpoint.scope.map(|scope| scope.to_string()));
        row.push(endpoint.about.to_owned());
        row
    });
    if has_scopes {
        table(&["Method", "Path", "Scope", "Meaning"], rows)
    } else {
        table(&["Method", "Path", "Meaning"], rows)
    }
}

/// Renders a table of metrics, with kind, labels and meaning.
#[must_use]
pub fn metrics_table(metrics: &[Metric]) -> String {
    let rows = metrics.iter().map(|metric| {
        let labels: Vec<String> = metric
            .labels
            .iter()
            .map(|name| format!("`{name}`"))
            .collect();
        let name = format!("`{}`", metric.name);
        vec![
            name,
            metric.kind.to_owned(),
            labels.join(", "),
            metric.help.to_owned(),
        ]
    });
    table(&["Metric", "Kind", "Labels", "Meaning"], rows)
}

/// Puts a table between `<!-- generated:NAME -->` and `<!-- /generated:NAME -->`.
///
/// # Errors
/// The text lacks the markers, or has them in the wrong order.
pub fn splice(text: &str, marker: &str, table: &str) -> Result<String, MarkerError> {
    let missing = || MarkerError(marker.to_owned());
    let open = format!("<!-- generated:{marker} -->");
    let close = format!("<!-- /generated:{marker} -->");
    let (head, rest) = text.split_once(&open).ok_or_else(missing)?;
    let (_, tail) = rest.split_once(&close).ok_or_else(missing)?;
    Ok(format!("{head}{open}\n{}\n{close}{tail}", table.trim_end()))
}

/// Renders a Markdown table.
#[must_use]
pub fn table(head: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut text = format!(
        "| {} |\n|{}\n",
        head.join(" | "),
        " --- |".repeat(head.len())
    );
    for row in rows {
        let cells: Vec<String> = row.iter().map(|cell| cell.replace('|', "\\|")).collect();
        // Writing to a string cannot fail.
        let _ = writeln!(text, "| {} |", cells.join(" | "));
    }
    text
}

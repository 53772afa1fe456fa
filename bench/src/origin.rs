//! Finds out where the figures of a run come from: commit, date, hardware and versions of peers.

use std::path::Path;
use std::process::Command;

use crate::supplied::SuppliedPeers;
use crate::{Image, machine, root};

/// The files from which the images and the benchmarks are built, as pathspecs of git.
const SOURCES: [&str; 7] = [
    "images",
    "crates",
    "bench",
    ".cargo",
    "Cargo.toml",
    "Cargo.lock",
    ":!*.md",
];
const UNKNOWN_VERSION: &str = "(version unknown)";

/// The circumstances of a run.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) commit: String,
    pub(crate) date: String,
    pub(crate) hardware: String,
    /// Names and versions of the other programs.
    pub(crate) versions: Vec<String>,
}

impl Origin {
    /// Describes a run of these images that starts at this moment.
    pub(crate) fn read(images: &[&Image], supplied: &SuppliedPeers) -> Self {
        let mut versions = Vec::new();
        for image in images {
            for (program, flag) in image.programs.iter().filter(|(_, flag)| !flag.is_empty()) {
                let path = machine::find(program).unwrap_or_default();
                versions.push(format!("{program} {}", printed_version(&path, flag)));
            }
            for package in image.packages {
                versions.push(package.replace("==", " "));
            }
        }
        if let Some(path) = &supplied.statsd_exporter {
            versions.push(format!(
                "statsd_exporter {}",
                printed_version(path, "--version")
            ));
        }
        if let Some(jar) = &supplied.jmx_agent {
            let name = jar.file_name().unwrap_or_default().to_string_lossy();
            let version = version_in(&name).unwrap_or(UNKNOWN_VERSION);
            versions.push(format!("jmx_exporter {version}"));
        }
        if let Some(path) = &supplied.fluent_bit {
            versions.push(format!("fluent-bit {}", printed_version(path, "--version")));
        }
        versions.sort();
        versions.dedup();

        Self {
            commit: commit(),
            date: output_of("date", &["--utc", "+%F"]).unwrap_or_default(),
            hardware: machine::describe(),
            versions,
        }
    }

    /// Formats a list in Markdown. Facts that the text `known` states already are left out.
    pub(crate) fn list(&self, known: &str) -> String {
        let mut text = String::new();
        for (name, value) in [
            ("Commit", &self.commit),
            ("Date", &self.date),
            ("Hardware", &self.hardware),
        ] {
            let line = format!("- {name}: {value}\n");
            if !known.contains(&line) {
                text += &line;
            }
        }

        let mut versions = self.versions.clone();
        versions.retain(|version| !known.contains(version));
        if !versions.is_empty() {
            text += &format!("- Other programs: {}\n", versions.join(", "));
        }
        text
    }
}

fn commit() -> String {
    let Some(hash) = output_of("git", &["rev-parse", "--short=10", "HEAD"]) else {
        return "unknown, because the sources are outside a git repository".to_owned();
    };
    let status = [&["status", "--porcelain", "--"][..], &SOURCES].concat();
    if output_of("git", &status).is_some_and(|changes| changes.is_empty()) {
        format!("`{hash}`")
    } else {
        format!("`{hash}`, with changed sources")
    }
}

/// Runs a program in the repository, and returns what it has printed if it succeeds.
fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    let output = command.args(arguments).current_dir(root()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}

fn printed_version(program: &Path, flag: &str) -> String {
    let output = Command::new(program).arg(flag).output().ok();
    let bytes = output.map(|output| [output.stdout, output.stderr].concat());
    let text = String::from_utf8_lossy(bytes.as_deref().unwrap_or_default());
    version_in(&text).unwrap_or(UNKNOWN_VERSION).to_owned()
}

/// The first number with a dot in a text, or the first date such as 20221122, which GNU parallel
/// has as its version.
fn version_in(text: &str) -> Option<&str> {
    text.split(|character: char| !character.is_ascii_digit() && character != '.')
        .map(|number| number.trim_matches('.'))
        .find(|number| number.contains('.') || number.len() == "20221122".len())
}

#[cfg(test)]
mod tests {
    use super::version_in;

    #[test]
    fn versions_are_found_in_the_output_of_programs() {
        for (output, version) in [
            ("This is nutcracker-0.5.0", Some("0.5.0")),
            ("GNU parallel 20221122\n(C) 2007-2022", Some("20221122")),
            ("Default: 10.\ncollectd 5.12.0.git, http", Some("5.12.0")),
            ("Redis server v=7.0.15 sha=00000000:0", Some("7.0.15")),
            ("jmx_prometheus_javaagent-1.0.1.jar", Some("1.0.1")),
            ("unknown option", None),
        ] {
            assert_eq!(version_in(output), version);
        }
    }
}

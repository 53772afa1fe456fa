//! Compares the manual's table of ports with the defaults of an image.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::Subject;
use crate::child;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operate/README.md");

/// The table of ports has exactly the default addresses that `--help` shows.
///
/// # Panics
/// An address is missing from the table, or differs.
pub fn default_ports_are_in_the_manual(subject: &Subject) {
    let help = child::command(&subject.program, &["--help"])
        .output()
        .unwrap();
    let help = String::from_utf8([help.stdout, help.stderr].concat()).unwrap();
    // The description of a flag is on the lines below its name.
    let help = help.replace("\n          ", " ");
    let mut defaults = BTreeSet::new();
    let mut host = "";
    let mut port = None;
    for line in help.lines() {
        let Some((usage, rest)) = line.split_once("[default: ") else {
            continue;
        };
        let value = rest.split(' ').next().unwrap().trim_end_matches(']');
        if is_address(value) {
            defaults.insert(value.to_owned());
        } else if usage.contains("-addr <") {
            host = value;
        } else if usage.contains("-port <") {
            port = Some(value);
        }
    }
    if let (Ok(host), Some(Ok(port))) = (host.parse(), port.map(str::parse)) {
        defaults.insert(SocketAddr::new(host, port).to_string());
    }

    let row_start = format!("| {} |", subject.program.file_name().unwrap().display());
    let page = std::fs::read_to_string(PAGE).unwrap();
    let listed: BTreeSet<String> = page
        .lines()
        .filter_map(|line| line.strip_prefix(&row_start)?.split('`').nth(1))
        .filter(|value| is_address(value))
        .map(str::to_owned)
        .collect();
    assert!(defaults.len() >= 2, "{help}");
    assert_eq!(listed, defaults, "correct the table of ports in {PAGE}");
}

fn is_address(text: &str) -> bool {
    !text.contains('/')
        && text
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}

//! Every printed setup has a lease that outlasts a stall of five seconds, or says that it is a demonstration.

mod etcd;

use std::fs;
use std::path::{Path, PathBuf};

/// Leaves `exec` 7.5 seconds for a renewal, and a client 8.5.
const TTL_SECONDS_MIN: u64 = 15;
/// A text with one of these configures a sidecar whose default TTL is too short.
const SETUP_MARKS: [&str; 8] = [
    "--backend",
    "--election=",
    "--peers",
    "\npeers:",
    "peers-dns:",
    "peers-template:",
    "LEADER_ELECTOR_PEERS",
    "raft: true",
];

/// The files with this extension below these directories of the repository, with their text.
fn files(directories: &[&str], extension: &str) -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut pending: Vec<PathBuf> = directories.iter().map(|it| root.join(it)).collect();
    let mut found = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(path.read_dir().unwrap().map(|it| it.unwrap().path()));
        } else if path.extension().is_some_and(|it| it == extension) {
            let text = fs::read_to_string(&path).unwrap();
            found.push((path, text));
        }
    }
    found
}

fn is_setup(text: &str) -> bool {
    SETUP_MARKS.iter().any(|mark| text.contains(mark))
}

/// Whether a text sets a long TTL as a flag, key or variable.
fn has_long_ttl(text: &str) -> bool {
    let text = text.to_lowercase();
    text.split("ttl").skip(1).any(|rest| {
        let value = rest.trim_start_matches([' ', '=', ':', ',', '"']);
        let seconds = value.split_once('s').map(|(number, _)| number.parse());
        matches!(seconds, Some(Ok(TTL_SECONDS_MIN..)))
    })
}

#[test]
fn each_block_and_recipe_sets_a_long_ttl_or_is_a_demonstration() {
    // Each setup, with the text that explains it.
    let mut setups = Vec::new();
    for (path, page) in files(&["docs", "images/leader-elector/README.md"], "md") {
        let parts: Vec<&str> = page.split("```").collect();
        for &[text, code] in parts.as_chunks().0 {
            setups.push((path.clone(), code.to_owned(), text.to_owned()));
        }
    }
    let recipes = [
        "compose",
        "kubernetes/leader-election",
        "tests/e2e/applications",
    ];
    for (path, recipe) in files(&recipes, "yml") {
        // The fragments keep the defaults of the binary.
        if !path.to_string_lossy().contains("compose/sidecars/") {
            setups.push((path, recipe.clone(), recipe));
        }
    }
    setups.retain(|(_, setup, _)| is_setup(setup));
    assert!(setups.len() >= 12, "only {} setups", setups.len());

    setups.retain(|(_, setup, explanation)| {
        !has_long_ttl(setup) && !explanation.contains("demonstration")
    });
    let paths: Vec<_> = setups.iter().map(|(path, ..)| path).collect();
    assert!(paths.is_empty(), "the TTL is too short in {paths:#?}");
}

//! Sibling modules do not import each other in a cycle, at any depth of any crate.
//!
//! A module and its descendants count as one. A child may use its parent, as with `impl` blocks in several files.

mod imports;

use std::collections::{BTreeMap, BTreeSet};

use self::imports::Modules;
use crate::{files, read};

/// For each module, the siblings that it uses. Modules are named by their paths, such as `tail::log`.
type Graph = BTreeMap<String, BTreeSet<String>>;

#[test]
fn no_crate_has_a_cycle_of_sibling_modules() {
    let files = files();
    let manifests = files.iter();
    let crates = manifests.filter_map(|path| path.strip_suffix("/Cargo.toml"));

    let mut found = Vec::new();
    for root in crates.map(|dir| format!("{dir}/src/")) {
        for cycle in cycles(&sources(&files, &root)) {
            found.push(format!("{root}: {cycle}"));
        }
    }
    assert!(
        found.is_empty(),
        "move what the modules share into a module of its own:\n{}",
        found.join("\n")
    );
}

#[test]
fn a_cycle_that_is_planted_in_a_real_crate_is_found() {
    let files = files();
    for (root, file, import, module) in [
        (
            "images/ambassador-proxy/crates/routing/src/",
            "memory/budget.rs",
            "use crate::events::Core;",
            "memory",
        ),
        (
            "images/log-sidecar/src/",
            "disk/hole.rs",
            "use super::local::Local;",
            "disk::hole",
        ),
        (
            "xtask/src/",
            "candidate.rs",
            "use crate::release::Args;",
            "candidate",
        ),
    ] {
        let mut sources = sources(&files, root);
        let (_, text) = sources.iter_mut().find(|it| it.0 == file).unwrap();
        text.insert_str(0, import);

        let cycles = cycles(&sources);
        assert!(cycles.iter().any(|it| it.contains(module)), "{cycles:?}");
    }
}

#[test]
fn a_cycle_is_found_through_children_groups_and_re_exports() {
    let mut sources = vec![
        ("lib.rs", "pub use top::{Other, Thing};".to_owned()),
        ("top.rs", "pub use self::c::Item as Thing;".to_owned()),
        ("top/a.rs", "use super::b::Part;".to_owned()),
        ("top/b.rs", "// use super::a;".to_owned()),
        ("top/b/x.rs", "use crate::{d::{a, e}, Thing};".to_owned()),
        ("top/c.rs", "use super::Other;".to_owned()),
        ("d.rs", String::new()),
    ];
    assert_eq!(cycles(&sources), [""; 0]);

    sources.push(("top/c/y.rs", "fn run() { super::super::a::run() }".into()));
    assert_eq!(cycles(&sources), ["top::a -> top::b -> top::c -> top::a"]);
}

/// The source files below `root` without tests, each with its path from there and its text.
fn sources<'f>(files: &'f [String], root: &str) -> Vec<(&'f str, String)> {
    let is_test = |file: &str| file.contains("tests") || file.contains("simulation");
    files
        .iter()
        .filter_map(|path| Some((path.strip_prefix(root)?, path)))
        .filter(|(file, _)| file.ends_with(".rs") && *file != "main.rs" && !is_test(file))
        .map(|(file, path)| (file, read(path)))
        .collect()
}

/// Describes cycles of a crate. Each group of modules that depend on each other has at least one.
fn cycles(sources: &[(&str, String)]) -> Vec<String> {
    let mut graph = Graph::new();
    for (user, used) in Modules::parse(sources).uses() {
        let mut segments = user.iter().zip(&used);
        if let Some(depth) = segments.position(|(one, other)| one != other) {
            let siblings = graph.entry(user[..=depth].join("::")).or_default();
            siblings.insert(used[..=depth].join("::"));
        }
    }

    let mut visited = BTreeSet::new();
    let mut cycles = Vec::new();
    for module in graph.keys() {
        visit(&graph, module, &mut Vec::new(), &mut visited, &mut cycles);
    }
    cycles
}

/// Searches depth first, and adds a cycle for each import that leads back into `path`.
fn visit<'g>(
    graph: &'g Graph,
    module: &'g str,
    path: &mut Vec<&'g str>,
    visited: &mut BTreeSet<&'g str>,
    cycles: &mut Vec<String>,
) {
    if let Some(start) = path.iter().position(|earlier| *earlier == module) {
        cycles.push([&path[start..], &[module]].concat().join(" -> "));
    }
    if !visited.insert(module) {
        return;
    }

    path.push(module);
    for used in graph.get(module).into_iter().flatten() {
        visit(graph, used, path, visited, cycles);
    }
    path.pop();
}

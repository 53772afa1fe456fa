//! The top-level modules of a library do not import each other in a cycle. A module and its children count as one.

use std::collections::{BTreeMap, BTreeSet};

use crate::{files, read};

/// For each top-level module, the top-level modules that it uses.
type Imports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn no_library_has_a_cycle_of_modules() {
    let files = files();
    let libraries = files
        .iter()
        .filter_map(|path| path.strip_prefix("crates/")?.strip_suffix("/src/lib.rs"));

    let mut cycles = Vec::new();
    for library in libraries {
        let folder = format!("crates/{library}/src/");
        let sources: Vec<(&str, String)> = files
            .iter()
            .filter_map(|path| Some((path.strip_prefix(&folder)?, path)))
            .filter(|(file, _)| file.ends_with(".rs") && !is_test(file))
            .map(|(file, path)| (file, read(path)))
            .collect();

        if let Some(cycle) = find_cycle(&imports(&sources)) {
            cycles.push(format!("{library}: {}", cycle.join(" -> ")));
        }
    }
    assert!(
        cycles.is_empty(),
        "move what the modules share into a module of its own: {cycles:#?}"
    );
}

#[test]
fn no_layer_of_a_core_has_a_cycle_of_modules() {
    let files = files();
    let routing = ["client", "connection", "events", "memory", "redis", "state"];
    let layers = routing.map(|layer| ("routing", layer));
    for (library, layer) in layers.into_iter().chain([("tailing", "tail")]) {
        // A layer is checked like a library. Its paths that begin with `crate::` lead to other layers.
        let folder = format!("crates/{library}/src/{layer}/");
        let as_library = |path| {
            let text = read(path).replace(&format!("crate::{layer}::"), "super::");
            text.replace("crate::", "")
        };
        let mut sources: Vec<(&str, String)> = files
            .iter()
            .filter_map(|path| Some((path.strip_prefix(&folder)?, path)))
            .filter(|(file, _)| file.ends_with(".rs") && !is_test(file))
            .map(|(file, path)| (file, as_library(path)))
            .collect();
        assert!(!sources.is_empty(), "{layer}");
        sources.push(("lib.rs", String::new()));
        assert_eq!(find_cycle(&imports(&sources)), None, "{layer}");
    }
}

#[test]
fn a_cycle_is_found_through_children_groups_and_the_root() {
    let mut sources = vec![
        ("lib.rs", "pub use c::{Other, Thing};".to_owned()),
        ("a.rs", "use super::b::Part;".to_owned()),
        ("b.rs", "// use crate::a;".to_owned()),
        ("b/child.rs", "use crate::{d::{a, e}, Thing};".to_owned()),
        ("c.rs", String::new()),
        ("d.rs", String::new()),
    ];
    assert_eq!(find_cycle(&imports(&sources)), None);

    sources.push(("c/child.rs", "fn run() { crate::a::run() }".to_owned()));
    assert_eq!(
        find_cycle(&imports(&sources)).unwrap(),
        ["a", "b", "c", "a"]
    );
}

fn is_test(file: &str) -> bool {
    file.contains("tests") || file.contains("simulation")
}

/// Reads the imports of source files, which are given with their path below `src` and their text.
fn imports(sources: &[(&str, String)]) -> Imports {
    let top_module = |file: &str| file.split(['/', '.']).next().unwrap_or(file).to_owned();
    let (roots, others): (Vec<_>, Vec<_>) = sources.iter().partition(|(file, _)| *file == "lib.rs");
    let modules: BTreeSet<String> = others.iter().map(|(file, _)| top_module(file)).collect();

    // `crate::NAME` means a module, or an item that the root takes from one.
    let mut owners = reexports(&code(&roots[0].1), &modules);
    owners.extend(modules.iter().map(|name| (name.clone(), name.clone())));

    let mut imports = Imports::new();
    for (file, text) in others {
        let code = code(text);
        let mut names = names_after("crate::", &code);
        if !file.contains('/') {
            names.extend(names_after("super::", &code));
        }

        let module = top_module(file);
        let used = names.into_iter().filter_map(|name| owners.get(name));
        let used: Vec<String> = used.filter(|other| **other != module).cloned().collect();
        imports.entry(module).or_default().extend(used);
    }
    imports
}

/// The text of a file without its comments and tests.
fn code(text: &str) -> String {
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    let lines: Vec<&str> = lines
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect();
    lines.join("\n")
}

/// For each name that the root of a crate imports from one of its modules, that module.
fn reexports(root: &str, modules: &BTreeSet<String>) -> BTreeMap<String, String> {
    let mut owners = BTreeMap::new();
    for statement in root.split(';') {
        let Some((_, path)) = statement.split_once("use ") else {
            continue;
        };
        let mut words = words(path).skip_while(|word| ["crate", "self"].contains(word));
        if let Some(module) = words.next().filter(|word| modules.contains(*word)) {
            owners.extend(words.map(|name| (name.to_owned(), module.to_owned())));
        }
    }
    owners
}

/// The first name of each path that follows `prefix`. `crate::{a::b, c}` gives `a` and `c`.
fn names_after<'c>(prefix: &str, code: &'c str) -> Vec<&'c str> {
    let mut names = Vec::new();
    for rest in code.split(prefix).skip(1) {
        names.extend(words(rest).next());
        if !rest.starts_with('{') {
            continue;
        }

        let mut depth = 0;
        for (at, character) in rest.char_indices() {
            match character {
                '{' => depth += 1,
                '}' if depth == 1 => break,
                '}' => depth -= 1,
                ',' if depth == 1 && !rest[at + 1..].trim_start().starts_with('}') => {
                    names.extend(words(&rest[at..]).next());
                }
                _ => {}
            }
        }
    }
    names
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
        .filter(|word| !word.is_empty())
}

/// Returns the modules of a cycle, with the first one repeated at the end.
fn find_cycle(imports: &Imports) -> Option<Vec<&str>> {
    let mut visited = BTreeSet::new();
    imports
        .keys()
        .find_map(|module| visit(imports, module, &mut Vec::new(), &mut visited))
}

fn visit<'i>(
    imports: &'i Imports,
    module: &'i str,
    path: &mut Vec<&'i str>,
    visited: &mut BTreeSet<&'i str>,
) -> Option<Vec<&'i str>> {
    if let Some(start) = path.iter().position(|earlier| *earlier == module) {
        return Some([&path[start..], &[module]].concat());
    }
    if !visited.insert(module) {
        return None;
    }

    path.push(module);
    let cycle = imports[module]
        .iter()
        .find_map(|used| visit(imports, used, path, visited));
    path.pop();
    cycle
}

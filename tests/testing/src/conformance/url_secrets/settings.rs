//! Finds the settings of an image that may take a URL, in its help and in the schema of its file.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::child;

/// Returns flags as `--flag` or `command/--flag`, and keys as `parent.key`.
pub(super) fn with_urls(program: &Path, schemas: &Path) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    add_flags(program, None, &mut found);

    let schema = schemas
        .join(program.file_name().unwrap())
        .with_extension("schema.json");
    if let Ok(text) = std::fs::read_to_string(schema) {
        let schema = serde_json::from_str(&text).unwrap();
        add_keys(&schema, &schema, &[], &mut found);
    }
    found
}

fn suggests_url(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    ["url", "://", "webhook", "endpoint", "<hook>", "<check>"]
        .iter()
        .any(|sign| text.contains(sign))
}

fn add_flags(program: &Path, command: Option<&str>, found: &mut BTreeSet<String>) {
    let help = child::command(program, command.as_slice())
        .arg("--help")
        .output()
        .unwrap();
    let help = String::from_utf8([help.stdout, help.stderr].concat()).unwrap();
    // The description of a flag is on the lines below its name.
    let help = help.replace("\n          ", " ");

    let mut subcommands = Vec::new();
    let mut is_in_commands = false;
    for line in help.lines() {
        let mut words = line.split_whitespace();
        if !line.starts_with(' ') {
            is_in_commands = line.to_lowercase().ends_with("commands:");
        } else if is_in_commands && command.is_none() {
            subcommands.extend(words.next());
        } else if line.trim_start().starts_with('-')
            && suggests_url(line)
            && let Some(flag) = words.find(|word| word.starts_with("--"))
            && !found.contains(flag)
        {
            found.insert(command.map_or_else(|| flag.to_owned(), |it| format!("{it}/{flag}")));
        }
    }
    for subcommand in subcommands {
        add_flags(program, Some(subcommand), found);
    }
}

fn add_keys(schema: &Value, node: &Value, path: &[&str], found: &mut BTreeSet<String>) {
    for (key, value) in node["properties"].as_object().into_iter().flatten() {
        let path = [path, &[key.as_str()]].concat();
        let is_flag = path.len() == 1 && found.contains(&format!("--{key}"));
        if !is_flag && suggests_url(&format!("{key} {}", value["description"])) {
            found.insert(path.join("."));
        }
        add_keys(schema, value, &path, found);
    }

    let reference = node["$ref"]
        .as_str()
        .and_then(|it| schema.pointer(&it[1..]));
    let members = ["items", "additionalProperties"]
        .into_iter()
        .filter_map(|it| node.get(it));
    let variants = ["allOf", "anyOf", "oneOf"]
        .into_iter()
        .filter_map(|it| node[it].as_array());
    for inner in variants.flatten().chain(members).chain(reference) {
        add_keys(schema, inner, path, found);
    }
}

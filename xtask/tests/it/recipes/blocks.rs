//! Checks the Compose blocks of the manual without starting them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::pages::blocks;
use super::{assert_lifecycle, services_in};
use crate::{files, images, read};

const GUIDE: &str = "docs/compose.md";

#[test]
fn blocks_refer_only_to_services_volumes_and_fragments_that_exist() {
    for (page, file) in compose_files() {
        for (name, service) in services(&file) {
            if let Some(path) = service["extends"]["file"].as_str() {
                let path = path.strip_prefix("patterns/").expect(&page);
                let extended = service["extends"]["service"].as_str().expect(&page);
                assert!(services_in(path).contains_key(extended), "{page}: {name}");
            }

            let dependencies: Vec<&str> = match &service["depends_on"] {
                Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
                Value::Object(map) => map.keys().map(String::as_str).collect(),
                _ => Vec::new(),
            };
            for dependency in dependencies {
                let exists = file["services"][dependency].is_object();
                assert!(exists, "{page}: {name} depends on the unknown {dependency}");
            }

            for mount in service["volumes"].as_array().into_iter().flatten() {
                let (source, _) = mount
                    .as_str()
                    .and_then(|it| it.split_once(':'))
                    .expect(&page);
                let exists = source.starts_with('.') || file["volumes"].get(source).is_some();
                assert!(exists, "{page}: {name} mounts the unknown {mount}");
            }
        }
    }
}

#[test]
fn services_of_blocks_stop_in_order_and_recover_from_a_lost_network() {
    for (page, file) in compose_files() {
        assert_lifecycle(&page, &services(&file));
    }
}

/// A pod's block fails when a reader combines it with ordinary services.
#[test]
fn the_paragraph_before_the_block_of_a_pod_says_so() {
    for page in pages() {
        let text = read(&page);
        for block in blocks(&page).iter().filter(|it| it.contains("service:pod")) {
            let (before, _) = text
                .split_once(&format!("\n\n```yaml\n{block}"))
                .expect(&page);
            let paragraph = before.rsplit("\n\n").next().unwrap_or_default();
            assert!(
                paragraph.contains("[a pod]("),
                "{page}: the paragraph before this block needs a link [a pod]:\n{block}"
            );
        }
    }
}

#[test]
fn the_steps_of_the_guide_lead_to_its_short_complete_file() {
    let complete = steps_of_the_guide().pop().expect("a step");
    assert!(
        blocks(GUIDE).contains(&complete),
        "the steps give:\n{complete}"
    );
    assert!(complete.lines().count() <= 35);
    assert!(!complete.contains("./"), "it needs no other file");
}

/// The guide's first file, and that file after each `diff` block.
fn steps_of_the_guide() -> Vec<String> {
    let mut steps = vec![blocks(GUIDE).remove(0)];
    for rest in read(GUIDE).split("```diff\n").skip(1) {
        let (diff, _) = rest.split_once("```").expect("the end of the block");
        let mut lines: Vec<&str> = steps[steps.len() - 1].lines().collect();
        let mut position = 0;
        for (mark, line) in diff.lines().map(|line| line.split_at(1)) {
            if mark == "+" {
                lines.insert(position, line);
            } else {
                position += lines[position..]
                    .iter()
                    .position(|it| *it == line)
                    .expect(line);
            }
            if mark == "-" {
                lines.remove(position);
            } else {
                position += 1;
            }
        }
        steps.push(lines.join("\n") + "\n");
    }
    steps
}

#[test]
fn the_manual_lists_every_fragment() {
    let page = read("docs/fragments.md");
    for path in files().iter().filter(|path| path.ends_with(".yml")) {
        if let Some(name) = path.strip_prefix("compose/sidecars/") {
            assert!(page.contains(name), "{name}");
        }
    }
}

#[test]
fn no_fragment_has_a_volume() {
    for image in images() {
        let services = services_in(&format!("compose/sidecars/{image}.yml"));
        assert_eq!(services[&image].get("volumes"), None, "{image}");
    }
}

fn services(file: &Value) -> BTreeMap<String, Value> {
    serde_json::from_value(file["services"].clone()).expect("a map of services")
}

fn is_compose(block: &str) -> bool {
    block.lines().any(|line| line == "services:")
}

fn pages() -> Vec<String> {
    let mut pages = files();
    pages.retain(|path| path.starts_with("docs/") && path.ends_with(".md"));
    pages.extend(images().iter().map(|it| format!("images/{it}/README.md")));
    pages
}

/// Each Compose block with its page.
fn compose_files() -> Vec<(String, Value)> {
    let mut found = Vec::new();
    for page in pages() {
        // The guide's other files are not complete by themselves.
        let blocks = if page == GUIDE {
            steps_of_the_guide()
        } else {
            blocks(&page)
        };
        for block in blocks {
            if is_compose(&block) {
                let block = block.replace("!reset ", "");
                found.push((page.clone(), serde_saphyr::from_str(&block).expect(&page)));
            }
        }
    }
    assert!(!found.is_empty());
    found
}

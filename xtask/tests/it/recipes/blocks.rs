//! Pastes all Compose blocks of the manual into one file, as docs/compose.md tells a reader to.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::pages::blocks;
use super::{assert_lifecycle, services_in};
use crate::{files, images};

/// The only key for which blocks offer alternatives: it chooses the backend of leader-elector.
const CHOICE: &str = "/services/elector/command";
/// Lists of a service to which each block adds its entries. Other lists, such as `command`, must be equal.
const EXTENSIBLE: [&str; 2] = ["/ports", "/volumes"];

#[test]
fn all_blocks_fit_into_one_file() {
    let file = pasted();
    for (name, service) in services(&file) {
        let has_image = service["image"].is_string() || service["extends"].is_object();
        assert!(has_image, "{name} has no image");

        let dependencies = service["depends_on"].as_object().into_iter().flatten();
        for (dependency, _) in dependencies {
            let exists = file["services"][dependency].is_object();
            assert!(exists, "{name} depends on the unknown {dependency}");
        }

        let mut targets = BTreeSet::new();
        for mount in service["volumes"].as_array().into_iter().flatten() {
            let parts: Vec<&str> = mount.as_str().expect("a text").split(':').collect();
            let exists = parts[0].starts_with('.') || file["volumes"].get(parts[0]).is_some();
            assert!(exists, "{name} mounts the unknown {mount}");
            assert!(targets.insert(parts[1]), "{name} has two of {}", parts[1]);
        }
    }
}

#[test]
fn blocks_extend_all_fragments_and_nothing_else() {
    let mut extended = BTreeSet::new();
    for service in services(&pasted()).values() {
        let Some(extends) = service.get("extends") else {
            continue;
        };
        let path = extends["file"].as_str().expect("a file");
        let path = path
            .strip_prefix("patterns/")
            .expect("the directory patterns");
        let name = extends["service"].as_str().expect("a service");
        assert!(services_in(path).contains_key(name), "{extends}");
        extended.insert(path.to_owned());
    }

    let mut fragments = BTreeSet::from_iter(files());
    fragments.retain(|path| path.starts_with("compose/sidecars/") && path.ends_with(".yml"));
    assert_eq!(extended, fragments);
}

#[test]
fn services_of_blocks_stop_in_order_and_recover_from_a_lost_network() {
    assert_lifecycle("the manual", &services(&pasted()));
}

fn services(file: &Value) -> BTreeMap<String, Value> {
    serde_json::from_value(file["services"].clone()).expect("a map of services")
}

/// One Compose file with the blocks of all pages.
fn pasted() -> Value {
    let mut pages = files();
    pages.retain(|path| path.starts_with("docs/") && path.ends_with(".md"));
    pages.extend(images().iter().map(|it| format!("images/{it}/README.md")));

    let mut file = json!({});
    for page in pages {
        for block in blocks(&page) {
            if block.lines().any(|line| line == "services:") {
                let block = serde_saphyr::from_str(&block.replace("!reset ", "")).expect(&page);
                paste(&mut file, block, "", &page);
            }
        }
    }
    file
}

/// Adds a value of a block to the file. `place` is the JSON pointer of both.
fn paste(known: &mut Value, new: Value, place: &str, page: &str) {
    let is_extensible = EXTENSIBLE.iter().any(|key| place.ends_with(key));
    match (known, new) {
        (Value::Object(known), Value::Object(new)) => {
            for (key, value) in new {
                let place = format!("{place}/{key}");
                let known = known.entry(key).or_insert_with(|| value.clone());
                paste(known, value, &place, page);
            }
        }
        (Value::Array(known), Value::Array(mut new)) if is_extensible => {
            new.retain(|entry| !known.contains(entry));
            known.extend(new);
        }
        (known, new) => assert!(
            *known == new || place == CHOICE,
            "{page} sets {place} to {new}, and another block to {known}"
        ),
    }
}

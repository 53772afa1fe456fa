//! Rules for all recipes: hardening, limits, health checks and versions.

mod blocks;
mod components;
mod compose_versions;
mod helm;
mod kustomize;
mod manifests;
mod pages;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{images, read, recipes, root};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The default of `--grace`.
const GRACE_S: u64 = 25;

/// The recipes, and the application that uses all images.
fn examples() -> Vec<String> {
    let mut names = recipes();
    names.push("document-search/compose".to_owned());
    names
}

/// The services of a recipe, each with the settings of the fragment that it extends.
fn services(recipe: &str) -> BTreeMap<String, Value> {
    let mut services = services_in(&format!("compose/{recipe}.yml"));
    for service in services.values_mut() {
        let Some(file) = service["extends"]["file"].as_str() else {
            continue;
        };
        let name = service["extends"]["service"].as_str().expect("a service");
        let file = file.trim_start_matches("../");
        let fragment = services_in(&format!("compose/{file}"))[name].clone();
        let settings = service.as_object_mut().expect("a map");
        for (key, value) in fragment.as_object().expect("a map") {
            settings.entry(key).or_insert_with(|| value.clone());
        }
    }
    services
}

fn services_in(path: &str) -> BTreeMap<String, Value> {
    let text = read(path).replace("!reset ", "");
    let file: Value =
        serde_saphyr::from_str(&text).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert!(file.get("version").is_none(), "{path} has a version");
    serde_json::from_value(file["services"].clone()).expect("a map of services")
}

/// The image of a service. For `${VARIABLE:-default}`, this is the default.
fn image(service: &Value) -> String {
    let text = service["image"].as_str().expect("an image");
    text.split_once(":-")
        .and_then(|(_, rest)| rest.strip_suffix('}'))
        .unwrap_or(text)
        .to_owned()
}

fn assert_tag(image: &str) {
    let (name, tag) = image
        .rsplit_once(':')
        .unwrap_or_else(|| panic!("{image} has no tag"));
    assert_ne!(tag, "latest", "{image}");
    if images().iter().any(|own| own == name) {
        assert_eq!(tag, VERSION, "{image} is not of this version");
    }
}

#[test]
fn compose_services_are_hardened_limited_and_watched() {
    for recipe in examples() {
        for (name, service) in services(&recipe) {
            for (key, expected) in [
                ("read_only", json!(true)),
                ("cap_drop", json!(["ALL"])),
                ("security_opt", json!(["no-new-privileges:true"])),
                ("user", json!("65532:65532")),
            ] {
                assert_eq!(service[key], expected, "{recipe}: {key} of {name}");
            }
            for key in ["mem_limit", "cpus", "pids_limit", "healthcheck", "restart"] {
                assert!(service.get(key).is_some(), "{recipe}: {name} has no {key}");
            }
            assert!(service.get("container_name").is_none(), "{recipe}: {name}");
            assert_tag(&image(&service));
        }
    }
}

/// The tests of the recipes then also hold for the fragments.
#[test]
fn every_image_has_a_fragment_that_a_recipe_uses() {
    let extended: Vec<Value> = recipes()
        .into_iter()
        .flat_map(|recipe| services(&recipe).into_values())
        .map(|service| service["extends"].clone())
        .collect();
    for name in images().into_iter().chain(["pod".to_owned()]) {
        let file = format!("sidecars/{name}.yml");
        let services = services_in(&format!("compose/{file}"));
        assert!(services.keys().eq([&name]), "{file}");
        assert!(
            extended.contains(&json!({"file": file, "service": name})),
            "{file}"
        );
    }
}

/// An editor replaces a file, and a container that has mounted the single file keeps the old one.
#[test]
fn recipes_mount_directories() {
    for recipe in examples() {
        for (name, service) in services(&recipe) {
            for volume in service["volumes"].as_array().into_iter().flatten() {
                let source = volume.as_str().and_then(|it| it.split(':').next());
                let file = root().join("compose").join(&recipe);
                let source = file.with_file_name(source.expect("a volume as text"));
                assert!(!source.is_file(), "{recipe}: {name} mounts {volume}");
            }
        }
    }
}

#[test]
fn recipes_use_no_fixed_port() {
    for recipe in examples() {
        for (name, service) in services(&recipe) {
            for port in service["ports"].as_array().into_iter().flatten() {
                let port = port.as_str().expect("a port as text");
                assert!(
                    port.starts_with("127.0.0.1::"),
                    "{recipe}: {name} publishes {port}"
                );
            }
        }
    }
}

/// A container that is killed before its grace period expires loses the work that it was finishing.
#[test]
fn images_are_given_more_time_to_stop_than_their_grace_period() {
    let own = |image: &str| {
        images()
            .iter()
            .any(|own| image.starts_with(&format!("{own}:")))
    };
    for recipe in examples() {
        for (name, service) in services(&recipe) {
            let ends_at_once =
                ["--idle", "install"].contains(&service["command"][0].as_str().unwrap_or_default());
            if own(&image(&service)) && !ends_at_once {
                let given: u64 = service["stop_grace_period"]
                    .as_str()
                    .and_then(|it| it.strip_suffix('s'))
                    .and_then(|it| it.parse().ok())
                    .unwrap_or(10);
                assert!(given > GRACE_S, "{recipe}: {name}");
            }
        }
    }
}

#[test]
fn the_document_search_uses_every_image() {
    let services = services("document-search/compose");
    let used: Vec<String> = services.values().map(image).collect();
    for name in images() {
        assert!(used.contains(&format!("{name}:{VERSION}")), "{name}");
    }
}

#[test]
fn services_of_recipes_stop_in_order_and_recover_from_a_lost_network() {
    for recipe in examples() {
        assert_lifecycle(&recipe, &services(&recipe));
    }
}

/// Compose stops a service before its dependencies. If a server stops first, requests in flight fail.
#[test]
fn sidecars_of_recipes_stop_before_their_servers() {
    for recipe in examples() {
        let services = services(&recipe);
        for (name, service) in &services {
            let prefixes = match service["extends"]["service"].as_str() {
                Some("ambassador-proxy") => ["redis-", "memcached-", "cache-"],
                Some("scatter-gather") => ["leaf-", "shard-", "merge"],
                _ => continue,
            };
            let is_server = |name: &&String| prefixes.iter().any(|it| name.starts_with(it));

            for server in services.keys().filter(is_server) {
                let depends = match &service["depends_on"] {
                    Value::Array(names) => names.contains(&json!(server)),
                    conditions => conditions.get(server).is_some(),
                };
                assert!(depends, "{recipe}: {name} does not depend on {server}");
            }
        }
    }
}

/// Checks the services that run one of our binaries in another image.
fn assert_lifecycle(file: &str, services: &BTreeMap<String, Value>) {
    let is_queue = |name: &str| {
        let service = services.get(name);
        service.is_some_and(|it| {
            it["extends"]["service"] == "workqueue-worker" || it["command"][0] == "serve"
        })
    };
    for (name, service) in services {
        let program = service["entrypoint"][0].as_str().unwrap_or_default();
        let Some(binary) = images().into_iter().find(|it| program.ends_with(it)) else {
            continue;
        };

        // Compose stops a service before its dependencies. Without the queue, a worker's last results are lost.
        if service["entrypoint"][1] == "work" {
            let dependencies = service["depends_on"].as_object().expect("dependencies");
            assert!(
                dependencies.keys().any(|it| is_queue(it)),
                "{file}: {name} does not depend on its queue"
            );
        }

        if service["network_mode"].is_string() {
            let prefix = binary.to_uppercase().replace('-', "_");
            let variable = &service["environment"][format!("{prefix}_EXIT_ON_NETWORK_LOSS")];
            let has_flag = service.to_string().contains("--exit-on-network-loss");
            assert!(
                (variable == "true" || has_flag) && service["restart"].is_string(),
                "{file}: {name} stays cut off after a restart of its pod"
            );
        }
    }
}

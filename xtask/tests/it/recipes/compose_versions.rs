//! Old and new versions of Compose give each recipe the same meaning.

use std::process::Command;

use e2e::compose::versions::{self, NEWEST, TESTED};
use serde_json::Value;
use testing::needs;
use testing::python::checked;

use super::examples;
use crate::root;

/// The recipe with its anchors, fragments and variables resolved.
fn load(recipe: &str, version: &str) -> Value {
    let program = versions::program(version);
    needs::file(&program, &format!("Compose {version}"));
    let mut compose = Command::new(program);
    compose
        .arg(format!("--file=compose/{recipe}.yml"))
        .args(["--profile=*", "config", "--format=json"])
        .current_dir(root());
    let output = checked(&mut compose).unwrap_or_else(|error| panic!("{error}"));
    // Only old versions print this default of a bind mount.
    let text = String::from_utf8_lossy(&output.stdout).replace(r#""create_host_path": true"#, "");
    serde_json::from_str(&text).expect("JSON")
}

#[test]
fn every_recipe_means_the_same_in_all_versions() {
    for recipe in examples()
        .iter()
        .map(String::as_str)
        .chain(["first/compose"])
    {
        let expected = load(recipe, NEWEST);
        for version in TESTED.into_iter().filter(|version| *version != NEWEST) {
            let loaded = load(recipe, version);
            for (name, service) in expected["services"].as_object().expect("services") {
                assert_eq!(
                    &loaded["services"][name], service,
                    "{recipe}: {name} in {version}"
                );
            }
            assert_eq!(loaded, expected, "{recipe} in {version}");
        }
    }
}

//! Lists the keys and routes in the files of `schemas/`, which other tests keep equal to the code.

use std::path::Path;

use serde_json::Value;

use super::Offered;

impl Offered {
    /// Adds every key in `schemas/NAME.schema.json`. Unlike [`Offered::add_keys`], this also finds the keys of sections
    /// that the sample file leaves out, such as those that need certificates.
    pub fn add_schema(&mut self, name: &str) {
        let root = read(&format!("{name}.schema.json"));
        for key in keys(&root, &root, &[]) {
            self.add(format!("schema {name} {key}"));
        }
    }

    /// Adds every route in `schemas/NAME.openapi.json`.
    pub fn add_openapi(&mut self, name: &str) {
        let root = read(&format!("{name}.openapi.json"));
        for (path, operations) in members(&root["paths"]) {
            for (method, _) in members(operations).filter(|(key, _)| *key != "parameters") {
                self.add(format!("route {} {path}", method.to_uppercase()));
            }
        }
    }
}

fn read(name: &str) -> Value {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../schemas");
    serde_json::from_slice(&std::fs::read(directory.join(name)).unwrap()).unwrap()
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The paths of the keys that `schema` allows, such as `.routes[].leaf`. `followed` are the references on the way from
/// the root, which end a recursion.
fn keys(root: &Value, schema: &Value, followed: &[&str]) -> Vec<String> {
    let mut paths = Vec::new();
    if let Some(reference) = schema["$ref"].as_str().filter(|it| !followed.contains(it)) {
        let definition = root.pointer(reference.trim_start_matches('#')).unwrap();
        paths = keys(root, definition, &[followed, &[reference]].concat());
    }
    for keyword in ["allOf", "anyOf", "oneOf"] {
        for alternative in schema[keyword].as_array().into_iter().flatten() {
            paths.extend(keys(root, alternative, followed));
        }
    }

    let mut children = Vec::new();
    for (name, child) in members(&schema["properties"]) {
        paths.push(format!(".{name}"));
        children.push((format!(".{name}"), child));
    }
    for (keyword, step) in [("items", "[]"), ("additionalProperties", ".*")] {
        children.extend(schema.get(keyword).map(|child| (step.to_owned(), child)));
    }
    for (step, child) in children {
        paths.extend(
            keys(root, child, followed)
                .iter()
                .map(|rest| format!("{step}{rest}")),
        );
    }
    paths
}

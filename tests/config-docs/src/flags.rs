//! Describes the flags of an image as keys of its configuration file.

use clap::{Arg, ArgAction, Command};
use management::settings::settable;
use serde_json::{Map, Value, json};

/// The schema of each flag that a configuration file may have, by its name.
#[must_use]
pub fn flags(command: &Command) -> Map<String, Value> {
    let mut flags = Map::new();
    for arg in settable(command) {
        // A configuration file cannot load a second one.
        if let Some(name) = arg.get_long().filter(|name| *name != "config") {
            flags.insert(name.to_owned(), flag(arg));
        }
    }
    flags
}

fn flag(arg: &Arg) -> Value {
    let mut schema = value(arg);
    let is_list = matches!(arg.get_action(), ArgAction::Append);
    if is_list || arg.get_value_delimiter().is_some() {
        schema = json!({"anyOf": [schema, {"type": "array", "items": schema}]});
    }
    if let Some(help) = arg.get_help() {
        schema["description"] = help.to_string().into();
    }
    if let [default] = arg.get_default_values() {
        schema["default"] = default.to_string_lossy().into();
    }
    schema
}

fn value(arg: &Arg) -> Value {
    let mut words = Vec::new();
    for word in arg.get_possible_values() {
        words.extend(word.get_name_and_aliases().map(str::to_owned));
    }
    let is_switch = matches!(arg.get_action(), ArgAction::SetTrue | ArgAction::SetFalse);
    if is_switch {
        json!({"anyOf": [{"type": "boolean"}, {"enum": [0, 1]}]})
    } else if words.iter().any(|word| word == "true") {
        json!({"anyOf": [{"type": "boolean"}, {"enum": words}]})
    } else if words.is_empty() || arg.get_value_delimiter().is_some() {
        json!({"type": "string"})
    } else {
        json!({"enum": words})
    }
}

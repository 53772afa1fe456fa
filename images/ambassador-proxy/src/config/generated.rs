//! Keeps the files up to date that are generated from the keys of the configuration file.

use config_docs::{FileSchema, Table, flags};
use management::settings::values::Entries;
use serde_json::json;

use super::args::command;
use super::keys::PoolKeys;
use super::pools::SETTINGS_KEY;
use crate::IMAGE;

#[test]
fn generated_files_are_current() {
    let settings = json!({
        "description": "Flags of the process. With `servers`, this is a pool instead.",
        "anyOf": [
            {"type": "object", "properties": flags(&command())},
            {"$ref": "#/definitions/PoolKeys"},
        ],
    });
    FileSchema::of::<Entries<PoolKeys>>()
        .with_key(SETTINGS_KEY, settings)
        .assert_current(IMAGE.name);
    Table::of::<PoolKeys>().assert_current(IMAGE.name, "pool-keys");
}

//! Keeps the files up to date that are generated from the keys of the configuration file.

use config_docs::{FileSchema, Table};
use object_storage::StoreKeys;

use super::command;
use super::keys::{CutKeys, FileKeys, LogKeys, LogStoreKeys, SpareKeys};
use crate::IMAGE;

#[test]
fn generated_files_are_current() {
    FileSchema::of::<FileKeys>()
        .with_flags(&command())
        .assert_current(IMAGE.name);
    Table::of::<FileKeys>()
        .below::<LogKeys>("logs[]")
        .below::<LogStoreKeys>("store")
        .below::<StoreKeys>("store")
        .below::<CutKeys>("cut")
        .below::<SpareKeys>("spare")
        .assert_current(IMAGE.name, "keys");
}

#[test]
fn the_schema_of_the_store_has_shared_and_own_keys() {
    let schema = schemars::schema_for!(LogStoreKeys).to_value();
    assert!(schema["properties"]["url"].is_object(), "{schema}");
    assert!(schema["properties"]["write-only"].is_object(), "{schema}");
}

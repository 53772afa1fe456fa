//! Keeps the files up to date that are generated from the keys of the configuration file.

use config_docs::{FileSchema, Table};

use super::command::command;
use super::file::FileKeys;
use super::stage::keys::{CommandKeys, RetryKeys, RunKeys, ServerKeys, StageKeys};
use crate::IMAGE;

#[test]
fn generated_files_are_current() {
    FileSchema::of::<FileKeys>()
        .with_flags(&command())
        .assert_current(IMAGE.name);
    Table::of::<CommandKeys>()
        .and::<RunKeys>()
        .and::<StageKeys>()
        .below::<RetryKeys>("retry")
        .and::<ServerKeys>()
        .assert_current(IMAGE.name, "stage-keys");
}

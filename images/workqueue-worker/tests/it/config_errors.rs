//! Tests the messages for wrong configuration files.

use testing::config_errors::compare;

const PROGRAM: &str = env!("CARGO_BIN_EXE_workqueue-worker");

#[test]
fn errors_in_the_configuration_file_are_as_recorded() {
    let table = include_str!("../config-errors/pipeline.txt");
    compare(PROGRAM, &["--config", "c.yml"], table);
}

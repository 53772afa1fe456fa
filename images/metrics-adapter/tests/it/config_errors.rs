//! Tests the messages for wrong configuration files.

use testing::config_errors::compare;

const PROGRAM: &str = env!("CARGO_BIN_EXE_metrics-adapter");

#[test]
fn errors_in_the_configuration_file_are_as_recorded() {
    let table = include_str!("../config-errors/adapter.txt");
    compare(PROGRAM, &["--config", "c.yml"], table);
}

#[test]
fn errors_in_a_mapping_file_are_as_recorded() {
    let table = include_str!("../config-errors/mapping.txt");
    compare(PROGRAM, &["--mapping", "c.yml"], table);
}

#[test]
fn errors_in_a_rules_file_are_as_recorded() {
    let table = include_str!("../config-errors/rules.txt");
    compare(PROGRAM, &["--rules", "c.yml"], table);
}

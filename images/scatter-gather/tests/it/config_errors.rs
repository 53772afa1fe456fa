//! Tests the messages for wrong configuration files.

use testing::config_errors::compare;

const PROGRAM: &str = env!("CARGO_BIN_EXE_scatter-gather");

#[test]
fn errors_in_the_configuration_file_are_as_recorded() {
    let table = include_str!("../config-errors/routes.txt");
    compare(PROGRAM, &["--config", "c.yml"], table);
}

#[test]
fn errors_in_a_file_of_leaves_are_as_recorded() {
    let dir = tempfile::tempdir().unwrap();
    let routes = dir.path().join("routes.yml");
    // Messages name the file by this path, which is the same in each run.
    let text = "routes: [{path: /, merge: raw, shards: 2, leaf: {file: /proc/self/cwd/c.yml}}]";
    std::fs::write(&routes, text).unwrap();

    let table =
        include_str!("../config-errors/leaves.txt").replace("c.yml", "/proc/self/cwd/c.yml");
    compare(PROGRAM, &["--config", routes.to_str().unwrap()], &table);
}

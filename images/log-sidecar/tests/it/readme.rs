//! Runs the commands that the manual shows, and compares what they print.

use testing::file_system::{self, Property};
use testing::readme::examples;

const PROGRAM: &str = env!("CARGO_BIN_EXE_log-sidecar");

#[test]
fn commands_of_the_manual_print_what_it_shows() {
    file_system::require(Property::BirthTimes);
    let dir = tempfile::tempdir().unwrap();
    let mut count = 0;
    for example in examples(PROGRAM) {
        if !example.needs_container() {
            example
                .run(PROGRAM, dir.path())
                .unwrap_or_else(|error| panic!("{error}"));
            count += 1;
        }
    }
    assert!(count > 0, "the manual shows no command that runs here");
}

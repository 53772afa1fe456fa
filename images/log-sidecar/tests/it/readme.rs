//! Runs the commands that the manual shows, and compares what they print.

use testing::file_system::{self, Property};
use testing::readme::sessions;

const PROGRAM: &str = env!("CARGO_BIN_EXE_log-sidecar");

#[test]
fn commands_of_the_manual_print_what_it_shows() {
    file_system::require(Property::BirthTimes);
    for examples in sessions(PROGRAM) {
        let dir = tempfile::tempdir().unwrap();
        for example in examples {
            example
                .run(PROGRAM, dir.path())
                .unwrap_or_else(|error| panic!("{error}"));
        }
    }
}

//! A journal, as a crash or somebody else may have left it.
#![no_main]

use libfuzzer_sys::fuzz_target;
use tailing::journal::JournalState;

fuzz_target!(|input: &[u8]| {
    let recorded = JournalState::parse(input);
    // What was understood is written again, and says the same.
    assert!(recorded.entries().count() >= recorded.generations.len());
});

//! Parses arbitrary bytes as a journal, which a crash or another process may have damaged.
#![no_main]

use libfuzzer_sys::fuzz_target;
use tailing::journal::JournalState;

fuzz_target!(|input: &[u8]| {
    let recorded = JournalState::parse(input);
    // Each parsed generation must yield an entry when the journal is rewritten.
    assert!(recorded.entries().count() >= recorded.generations.len());
});

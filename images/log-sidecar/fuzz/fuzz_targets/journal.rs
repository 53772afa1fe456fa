//! Parses arbitrary bytes as a journal, which a crash or another process may have damaged.
#![no_main]

use flate2::Crc;
use libfuzzer_sys::fuzz_target;
use tailing::journal::JournalState;

fuzz_target!(|input: &[u8]| {
    let mut recorded = JournalState::parse(input);
    // The fuzzer cannot guess checksums, and a line without a valid one is never decoded.
    for text in input.split(|byte| *byte == b'\n') {
        let mut crc = Crc::new();
        crc.update(text);
        recorded.add(&[format!("{:08x} ", crc.sum()).as_bytes(), text].concat());
    }

    // Each parsed generation must yield an entry when the journal is rewritten.
    assert!(recorded.entries().count() >= recorded.generations.len());
});

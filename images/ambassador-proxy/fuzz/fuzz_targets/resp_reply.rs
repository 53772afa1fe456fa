//! Checks the scanner for Redis replies. The first byte of the input decides where the other bytes are cut.
#![no_main]

use cache_protocol::differential;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let Some((&cut, bytes)) = input.split_first() else {
        return;
    };
    differential::resp_reply(bytes, &[usize::from(cut)]);
});

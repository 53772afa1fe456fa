//! Checks the scanner for replies of memcached. The first byte of the input decides the kind of the replies, and where
//! the other bytes are cut into two pieces.
#![no_main]

use cache_protocol::differential;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let Some((&cut, bytes)) = input.split_first() else {
        return;
    };
    let kind = differential::KINDS[usize::from(cut) % differential::KINDS.len()];
    differential::memcache_reply(bytes, &[usize::from(cut / 4)], kind);
});

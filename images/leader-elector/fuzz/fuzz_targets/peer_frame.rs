//! Fuzzes the frames between members. A frame that is accepted must encode to the same bytes.
#![no_main]

use libfuzzer_sys::fuzz_target;
use raft_leases::fuzzing;

fuzz_target!(|input: &[u8]| fuzzing::peer_frame(input));

//! Fuzzes the hello that a member sends when a connection opens.
#![no_main]

use libfuzzer_sys::fuzz_target;
use raft_leases::fuzzing;

fuzz_target!(|input: &[u8]| fuzzing::hello(input));

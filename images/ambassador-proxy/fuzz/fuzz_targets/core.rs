//! Runs the simulation of the core. The input decides which event comes next, how streams are cut, and what fails.
#![no_main]

use libfuzzer_sys::fuzz_target;
use routing::simulation;

fuzz_target!(|input: &[u8]| {
    simulation::run_bytes(input);
});

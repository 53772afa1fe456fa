//! The memory of a member does not depend on debugging variables that a pod may set for all its containers.

use std::fs;

use testing::{Child, child, free_address, http, wait};

use crate::support::BINARY;

/// The first backtrace sorts the unwind tables of the binary, which takes more memory than this.
const TOLERANCE_KB: u64 = 800;

/// Starts a member whose peers are down, and returns its anonymous memory once its check `quorum` has failed.
fn memory_kb(backtrace: &str) -> u64 {
    let [own, second, third] = [(); 3].map(|()| free_address());
    let flags = format!(
        "--id=a --peers=a={own},b={second},c={third} --peer-listen={own} --storage=memory --insecure-peers \
         --log-format=json --http=127.0.0.1:0 --probe-addr=127.0.0.1:0 --admin-addr=127.0.0.1:0"
    );
    let flags: Vec<&str> = flags.split(' ').collect();
    let mut command = child::command(BINARY, &flags);
    command.env("RUST_BACKTRACE", backtrace);
    let member = Child::start(command);
    member.logged("health check fails");
    let probe = member.address("probe");
    wait::until("the start is complete", || {
        http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
    });

    let memory = fs::read_to_string(format!("/proc/{}/smaps_rollup", member.pid())).unwrap();
    let (_, rest) = memory.split_once("Anonymous:").unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn a_failing_health_check_captures_no_backtrace() {
    // A thread that has not run yet makes a single reading too low.
    let without = (0..3).map(|_| memory_kb("0")).max().unwrap();
    let with = memory_kb("1");
    assert!(
        with < without + TOLERANCE_KB,
        "{with} kB with RUST_BACKTRACE=1, and {without} kB without"
    );
}

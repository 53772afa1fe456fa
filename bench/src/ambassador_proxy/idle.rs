//! Measures how often an idle proxy wakes up while its server is unreachable.

use std::time::{Duration, Instant};

use anyhow::Result;
use testing::free_port;

use super::servers::Proxy;
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::machine::pause;
use crate::{Bench, Report, child};

/// Number of rounds for each binary.
const ROUNDS: usize = 3;
/// Time for a proxy to finish its start.
const SETTLE: Duration = Duration::from_secs(3);
/// How long wake-ups are counted.
const OBSERVED_FOR: Duration = Duration::from_secs(10);
/// Goal for the wake-ups per second.
const WAKE_UPS_MAX: f64 = 3.0;

/// Measures ambassador-proxy only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "Wake-ups are the voluntary context switches of all threads. The unreachable server is a \
         closed port on loopback.",
    );

    let keys = format!("servers: ['127.0.0.1:{}:1']", free_port());
    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut bench.images(), |program, _, figures| {
        let mut proxy = Proxy::with_keys(bench, program, &keys)?;
        pause(SETTLE);

        let start = Instant::now();
        let wake_ups_before = proxy.child.wake_ups();
        pause(OBSERVED_FOR);
        child::ensure_running(&mut proxy.child)?;
        let wake_ups = proxy.child.wake_ups().saturating_sub(wake_ups_before);
        figures.add("rate", wake_ups as f64 / start.elapsed().as_secs_f64());
        Ok(())
    })?;

    let case = Case::cost("Idle with an unreachable server", "wake-ups/s");
    report.record(case.goal(WAKE_UPS_MAX), &results, "rate");
    Ok(())
}

//! Measures CPU time per request and throughput for clients on a Unix socket.

use anyhow::Result;

use super::requests::{self, USUAL_SERVERS};
use super::servers::{Proxy, Servers};
use super::workload::{GET_1, GET_16, write_keys};
use crate::{Bench, Report};

/// Measures both proxies in turn.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note("Only the clients use the Unix socket. Both proxies reach their servers over TCP.");

    let servers = Servers::start(bench, true, USUAL_SERVERS)?;
    let mut proxies = Vec::new();
    for program in &bench.programs {
        proxies.push(Proxy::on_unix_socket(bench, program, &servers)?);
    }
    write_keys(proxies[0].port, &servers)?;

    for workload in [GET_1, GET_16] {
        let label = format!("{}, on a Unix socket", workload.label);
        let results = requests::measure_all(bench, &mut proxies, &workload, &label)?;
        let mut cpu = requests::cpu_case(&label);
        if workload == GET_1 {
            cpu = cpu.also_ordinary();
        }
        report.record(cpu, &results, "cpu");
        report.record(requests::rate_case(&label), &results, "rate");
    }
    Ok(())
}

//! Runs the flags of the example for several hosts in `docs/leader-elector/exec.md` with three members of etcd.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use testing::wait::{until, until_some};
use testing::{Child, Signal, child, free_address, http, needs, readme};

use crate::support::BINARY;

const STALL: Duration = Duration::from_secs(5);

fn start_etcd(directory: &Path, clients: [SocketAddr; 3]) -> [Child; 3] {
    let peers: [String; 3] = std::array::from_fn(|_| format!("http://{}", free_address()));
    let cluster = format!("0={},1={},2={}", peers[0], peers[1], peers[2]);
    std::array::from_fn(|number| {
        let client = format!("http://{}", clients[number]);
        let mut command = needs::command("etcd");
        command
            .current_dir(directory)
            .args(["--name", &number.to_string(), "--initial-cluster", &cluster])
            .args(["--listen-client-urls", &client])
            .args(["--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peers[number]])
            .args(["--initial-advertise-peer-urls", &peers[number]]);
        Child::start(command)
    })
}

fn etcd_leader(clients: [SocketAddr; 3]) -> usize {
    until_some("etcd has a leader", || {
        clients.iter().position(|client| {
            let metrics = http::get(*client, "/metrics");
            metrics.is_ok_and(|it| it.text().contains("\netcd_server_is_leader 1"))
        })
    })
}

fn start_printed_sidecar(etcd: [SocketAddr; 3]) -> Child {
    let page = readme::read("docs/leader-elector/exec.md");
    let line = page.lines().find(|it| it.contains("--etcd-endpoints"));
    let (_, flags) = line.unwrap().split_once("command: ").unwrap();
    let mut flags = format!("{flags} --http=127.0.0.1:0");
    for (number, address) in etcd.iter().enumerate() {
        flags = flags.replace(&format!("etcd-{number}:2379"), &address.to_string());
    }
    Child::start(child::image(BINARY, &flags.split(' ').collect::<Vec<_>>()))
}

fn renewals(sidecar: &Child) -> u64 {
    let metrics = http::get(sidecar.address("probe"), "/metrics").unwrap();
    let metrics = metrics.text();
    let name = "leader_elector_renewals_total{result=\"confirmed\"} ";
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    value.unwrap().parse().unwrap()
}

#[test]
fn the_command_outlasts_a_stall_and_the_loss_of_the_leader_of_etcd() {
    let directory = tempfile::tempdir().unwrap();
    let clients = std::array::from_fn(|_| free_address());
    let mut etcd = start_etcd(directory.path(), clients);
    let sidecar = start_printed_sidecar(clients);
    let http = format!("--http={}", sidecar.address("http"));
    let arguments = ["exec", &http, "--exit-on-loss", "--", "sleep", "1000"];
    let mut exec = Child::start(child::command(BINARY, &arguments));
    let mut await_renewals = || {
        let earlier = renewals(&sidecar);
        until("two more renewals", || {
            assert!(exec.is_running(), "the command was stopped");
            renewals(&sidecar) >= earlier + 2
        });
    };
    await_renewals();

    for process in [&etcd[etcd_leader(clients)], &sidecar] {
        process.freeze();
        let start = Instant::now();
        until("the stall is over", || start.elapsed() >= STALL);
        process.signal(Signal::SIGCONT);
        await_renewals();
    }

    etcd[etcd_leader(clients)].kill();
    await_renewals();
}

//! Three instances of a scheduled job, whose leader is killed or replaced after each run. The jobs themselves record
//! when they ran.

use std::fs;

use testing::rng::amount;

use super::lock::locking;
use super::readiness::sidecar_with;
use super::schedule::{SKIPPED, SUCCEEDED, events};
use super::*;
use crate::support::apiserver::ApiServer;
use crate::support::{Group, etcd};

const TTL: &str = "--ttl=4s";
/// More than two TTLs.
const PERIOD_S: u64 = 10;

fn each_due_time_gives_one_run(period_s: u64, start: impl Fn(usize, &str, &str) -> Child) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("runs");
    let script = format!("date +%s >> {}", file.display());
    let schedule = format!("--schedule=*/{period_s} * * * * *");
    let mut instances: Vec<Child> = (0..3).map(|it| start(it, &schedule, &script)).collect();

    let due_times = amount(4, 20);
    for round in 0..due_times {
        let leader = until_some("a run has ended", || {
            let has_run = |exec: &Child| !events(exec, SUCCEEDED).is_empty();
            instances.iter().position(has_run)
        });
        // After a kill, the next leader cannot know of the last run. The first one may have started too late.
        if round % 2 == 0 && round > 0 {
            assert!(events(&instances[leader], SKIPPED).is_empty());
        }
        if round % 2 == 0 {
            instances[leader].kill();
        } else {
            instances[leader].signal(Signal::SIGTERM);
            assert_eq!(instances[leader].end().code(), Some(143));
        }
        instances[leader] = start(leader, &schedule, &script);
    }

    let runs = fs::read_to_string(file).unwrap();
    let period_of = |line: &str| line.parse::<u64>().unwrap() / period_s;
    let periods: Vec<u64> = runs.lines().map(period_of).collect();
    let expected: Vec<u64> = (periods[0]..).take(due_times).collect();
    assert_eq!(periods, expected);
}

fn with_sidecars(addresses: [SocketAddr; 3]) {
    each_due_time_gives_one_run(PERIOD_S, |number, schedule, script| {
        exec(
            addresses[number],
            &[TTL, "--election=jobs", schedule],
            script,
        )
    });
}

fn with_backend(flags: &[&str]) {
    let sidecars = ["a", "b", "c"].map(|id| sidecar_with(id, flags));
    with_sidecars(sidecars.each_ref().map(|sidecar| sidecar.address("http")));
}

#[test]
fn with_a_lock() {
    let dir = tempfile::tempdir().unwrap();
    each_due_time_gives_one_run(4, |_, schedule, script| {
        locking(dir.path(), &[schedule], script)
    });
}

#[test]
fn with_one_sidecar() {
    let (_sidecar, address) = patient_sidecar(&[]);
    with_sidecars([address; 3]);
}

#[test]
fn with_raft() {
    let group = Group::start(3, &[]);
    with_sidecars([0, 1, 2].map(|number| group.member(number).http));
}

#[tokio::test]
async fn with_etcd() {
    let server = etcd::Server::start().await;
    with_backend(&["--backend=etcd", "--etcd-endpoints", &server.url()]);
}

#[test]
fn with_kubernetes() {
    let server = ApiServer::start();
    let url = format!("--kubernetes-url={}", server.url());
    with_backend(&["--backend=kubernetes", "--election-namespace=ns", &url]);
}

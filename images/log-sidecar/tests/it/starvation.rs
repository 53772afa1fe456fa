//! Saves logs beside an application that uses all of the CPU.

#![expect(
    clippy::disallowed_methods,
    reason = "the guarantee is about how long lines are readable"
)]

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use testing::{Child, Signal, child, free_address, http, wait};

use crate::harness::{Rig, lines};

const BUSY_THREADS: usize = 32;
const COMPONENT: &str = include_str!("../../../../kubernetes/components/log-sidecar/sidecar.yaml");

/// A cgroup with the weight that the kubelet gives to a CPU request.
struct Cgroup(PathBuf);

impl Cgroup {
    fn new(parent: &Path, name: &str, millicores: u64) -> Option<Self> {
        let cgroup = Self(parent.join(name));
        let shares = (millicores * 1024 / 1000).max(2);
        let (file, weight) = if parent.join("cpu.shares").exists() {
            ("cpu.shares", shares)
        } else if parent.join("cgroup.controllers").exists() {
            fs::write(parent.join("cgroup.subtree_control"), "+cpu").ok()?;
            ("cpu.weight", 1 + (shares - 2) * 9999 / 262_142)
        } else {
            return None;
        };
        fs::create_dir(&cgroup.0).ok()?;
        fs::write(cgroup.0.join(file), weight.to_string()).ok()?;
        Some(cgroup)
    }

    /// Moves a process here, and confines it to the first CPU that the test may use.
    fn add(&self, process: &Child) {
        let pid = process.pid().to_string();
        fs::write(self.0.join("cgroup.procs"), &pid).unwrap();
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let cpu = number_after(&status, "Cpus_allowed_list:\t").to_string();
        // taskset fails if a thread exits meanwhile.
        wait::until("the process is pinned", || {
            child::command("taskset", &["-apc", &cpu, &pid])
                .output()
                .unwrap()
                .status
                .success()
        });
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

fn number_after(text: &str, label: &str) -> u64 {
    let (_, rest) = text.split_once(label).unwrap();
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap()
}

/// Without a CPU request of its own, log-sidecar shares the application's cgroup.
fn truncate_beside_busy_threads(millicores: Option<u64>) {
    let name = format!("log-sidecar-test-{}", std::process::id());
    let roots = ["/sys/fs/cgroup/cpu", "/sys/fs/cgroup"];
    let Some(node) = roots
        .iter()
        .find_map(|root| Cgroup::new(Path::new(root), &name, 1000))
    else {
        return testing::skip::because("it needs permission to create CPU cgroups");
    };
    let application = Cgroup::new(&node.0, "application", 1000).unwrap();
    let container = millicores.map(|it| Cgroup::new(&node.0, "sidecar", it).unwrap());

    let rig = Rig::new("");
    rig.write("app.log", "");
    let sidecar = rig.start();
    container.as_ref().unwrap_or(&application).add(&sidecar);
    let mut loops = Vec::new();
    for _ in 0..BUSY_THREADS {
        let busy = Child::start(child::command("sh", &["-c", "while :; do :; done"]));
        application.add(&busy);
        loops.push(busy);
    }

    for batch in 0..5 {
        fs::write(
            rig.logs().join("app.log"),
            lines(batch * 500..(batch + 1) * 500),
        )
        .unwrap();
        sleep(Duration::from_secs(6));
    }
    rig.finish(sidecar, 2500);
}

#[test]
fn busy_threads_in_the_same_cgroup_cause_no_loss() {
    truncate_beside_busy_threads(None);
}

#[test]
fn busy_threads_in_a_neighbouring_cgroup_cause_no_loss() {
    truncate_beside_busy_threads(Some(number_after(COMPONENT, "requests: {cpu: ")));
}

#[test]
fn all_threads_have_one_priority() {
    /// The places among the fields after a thread's name; see proc(5).
    const NICE_AND_POLICY: [usize; 2] = [16, 38];
    let priority = |thread: &Path| {
        let stat = fs::read_to_string(thread.join("stat")).ok()?;
        let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
        Some(NICE_AND_POLICY.map(|index| fields[index].to_owned()))
    };

    let rig = Rig::new("cut: {age: 100ms}");
    rig.write("app.log", &lines(0..1));
    let sidecar = rig.start();
    rig.until_saved(1);
    let process = PathBuf::from(format!("/proc/{}", sidecar.pid()));
    let threads = fs::read_dir(process.join("task")).unwrap().flatten();
    let mut priorities: Vec<_> = threads.filter_map(|it| priority(&it.path())).collect();
    priorities.dedup();
    assert_eq!(priorities, [priority(&process).unwrap()]);
}

#[test]
fn the_status_warns_of_an_overdue_check() {
    let rig = Rig::new("cut: {age: 1s}");
    let admin = free_address();
    let sidecar = rig.start_with_ports(free_address(), admin);
    rig.write("app.log", &lines(0..1));
    rig.until_saved(1);

    sidecar.signal(Signal::SIGSTOP);
    sleep(Duration::from_secs(6));
    sidecar.signal(Signal::SIGCONT);
    wait::until("the status names the delay", || {
        let status = http::get(admin, "/mgmt/v1/status").unwrap().text();
        status.contains("checks of the log files were several seconds overdue")
    });
}

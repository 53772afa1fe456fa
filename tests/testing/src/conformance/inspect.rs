//! Tests thread dumps, CPU profiles and network statistics.

use std::io::Write;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;

use super::instance::Visit;
use super::{Instance, Subject};
use crate::freeze::{Frozen, main_thread};
use crate::{Signal, http, wait};

/// Profiles that [`profiles_under_load`] records. The benchmark of ambassador-proxy records a thousand.
const PROFILES: usize = 4;

/// Every thread has a name and a CPU time, and every stack names functions, from the innermost to the outermost.
///
/// # Panics
/// A thread has no whole stack.
pub fn threads_have_stacks(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    let mut threads = Vec::new();
    // A thread that starts or ends at the moment of a dump has no stack.
    let are_whole = wait::came(|| {
        threads = instance.threads();
        threads.iter().all(|thread| thread["partial"] == false)
    });
    assert!(are_whole, "{threads:#?}");

    let named = |name: &str| {
        threads
            .iter()
            .find(|thread| thread["name"] == name)
            .unwrap()
    };
    assert!(named("management")["cpu_ms"].is_u64());
    assert!(
        named("management")["frames"]
            .to_string()
            .contains("tokio::runtime"),
        "{threads:#?}"
    );
    assert!(
        named("log")["frames"].to_string().contains("thread_start"),
        "{threads:#?}"
    );
}

/// Profiles do not disturb requests. They show the functions that run, in each format.
///
/// # Panics
/// A request or a profile fails.
pub fn profiles_under_load(subject: &Subject) {
    let instance = subject.instance();
    let mut child = instance.start();
    let profile = |query: &str| {
        let response = http::get(
            instance.admin,
            &format!("/debug/pprof/profile?hz=999&{query}"),
        )
        .unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        response
    };

    let is_done = AtomicBool::new(false);
    let start = std::time::Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // The time limit ends this thread if the test has failed.
            while !is_done.load(Ordering::Relaxed) && start.elapsed() < 3 * wait::LONGEST {
                for port in instance.ports() {
                    assert_eq!(port.visit(), Visit::Served, "{}", port.name);
                }
                assert_eq!(instance.status("/metrics"), Some(200));
            }
        });
        for _ in 0..PROFILES {
            profile("seconds=0.02");
        }
        // The management thread is busy with the health checks.
        let shows_it = |text: &str| text.contains("operator_tools::");
        wait::until("a profile shows the busy thread", || {
            shows_it(&profile("seconds=0.2&format=folded").text())
        });
        wait::until("a flame graph shows it", || {
            shows_it(&profile("seconds=0.2&format=flamegraph").text())
        });
        let file = instance.dir.path().join("cpu.gz");
        wait::until("a file for pprof shows it", || {
            std::fs::write(&file, profile("seconds=0.2").body).unwrap();
            let unpacked = Command::new("gzip").arg("-dc").arg(&file).output().unwrap();
            shows_it(&String::from_utf8_lossy(&unpacked.stdout))
        });
        is_done.store(true, Ordering::Relaxed);
    });
    assert!(child.is_running());
}

/// One profile runs at a time. It ends when its client leaves, and a shutdown does not wait for it.
///
/// # Panics
/// The process behaves in another way.
pub fn profile_that_is_cancelled(subject: &Subject) {
    let instance = subject.instance();
    let mut child = instance.start();
    let short = || {
        http::get(instance.admin, "/mgmt/v1/profile?seconds=0.01")
            .unwrap()
            .status
    };
    let begin_long = || {
        wait::until_some("a long profile is running", || {
            let mut client = http::connect(instance.admin, wait::LONGEST).unwrap();
            client
                .write_all(&http::request(
                    "GET",
                    "/mgmt/v1/profile?seconds=60",
                    &[],
                    "",
                ))
                .unwrap();
            // The short profile may have been first, and the long one was refused then.
            (short() == 409).then_some(client)
        })
    };

    let client = begin_long();
    assert!(!instance.threads().is_empty());
    drop(client);
    // The long profile would outlast this wait.
    wait::until("the next profile can be recorded", || short() == 200);

    let client = begin_long();
    child.signal(Signal::SIGTERM);
    let response = http::exchange(client, b"").unwrap();
    assert!(
        response
            .text()
            .contains("because the process is shutting down"),
        "{response:?}"
    );
    assert!(child.end().success());
    assert!(!child.log().concat().contains("grace period expired"));
}

/// Where `ptrace` is not possible, a profile gets status 501 with the reason, and waiting threads still have stacks.
///
/// # Panics
/// The responses are different.
pub fn profile_beside_a_debugger(subject: &Subject) {
    let instance = subject.instance();
    let child = instance.start();
    let _debugger = Frozen::new(&main_thread(&child));

    let response = http::get(instance.admin, "/mgmt/v1/profile?seconds=0.01").unwrap();
    assert_eq!(response.status, 501);
    assert!(
        response.text().contains("a debugger is attached"),
        "{}",
        response.text()
    );
    let main = &instance.threads()[0];
    assert_eq!(main["waits_for"], "a debugger");
    assert!(main["frames"].to_string().contains("main"), "{main:#}");
    assert_eq!(
        http::get(instance.admin, "/debug/pprof/heap")
            .unwrap()
            .status,
        501
    );
}

/// An open connection appears with its round-trip time and its retransmissions, on each port of the image.
///
/// # Panics
/// A connection does not appear.
pub fn network_has_round_trip_times(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    for port in instance.ports() {
        let group = wait::until_some(&format!("a connection to {} is listed", port.name), || {
            // One for each attempt: the proxy's statistics port soon answers a silent client and closes the connection.
            let _client = http::connect(port.at, wait::LONGEST).unwrap();
            let network = http::get(instance.admin, "/mgmt/v1/network")
                .unwrap()
                .json();
            assert!(network["host"]["retransmits"].is_u64(), "{network}");
            network["tcp"]
                .as_array()
                .unwrap()
                .iter()
                .find(|group| group["address"] == port.at.to_string())
                .cloned()
        });
        assert_eq!(group["kind"], "listener");
        assert!(group["rtt_us_median"].as_u64() > Some(0), "{group}");
        assert!(group["retransmits"].is_u64(), "{group}");
    }
}

impl Instance {
    /// All threads of the image itself, with their stacks.
    pub(super) fn threads(&self) -> Vec<Value> {
        let response = http::get(self.admin, "/mgmt/v1/threads").unwrap().json();
        let mut threads = response
            .as_array()
            .unwrap_or_else(|| panic!("{response}"))
            .clone();
        // The threads of a wrapped program come first.
        let own_pid = threads.last().unwrap()["pid"].clone();
        threads.retain(|thread| thread["pid"] == own_pid);
        threads
    }
}

//! Tests common log locations, file permissions, reloads and rate limits.

mod dates;
mod excluded;
mod notations;
mod objects;
mod pods;
mod redaction;

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use testing::{Signal, free_address, http, wait};

use crate::harness::{Rig, assert_same, lines};

/// Debian's logrotate gives logs to a group, and other users nothing.
#[test]
fn unreadable_files_are_reported() {
    let Some(rig) = Rig::unprivileged("cut: {age: 100ms}") else {
        return;
    };
    rig.write("a.log", &lines(0..10));
    rig.write("b.log", &lines(10..20));
    let log = rig.logs().join("a.log");
    fs::set_permissions(&log, Permissions::from_mode(0o640)).unwrap();
    let why = "a.log: permission denied: mode 0640, user 0, group 0; this process is user 65534";
    for (command, code) in [("check", 0), ("status", 1)] {
        let output = rig.run(&[command]);
        let printed = String::from_utf8(output.stdout).unwrap();
        assert!(
            printed.contains(why) && output.status.code() == Some(code),
            "{command}: {printed}"
        );
    }
    let probe = free_address();
    let child = rig.start_at(probe);
    let ready = || http::get(probe, "/readyz?verbose").unwrap();
    wait::until("readiness names it", || {
        ready().status == 503 && ready().text().contains(why)
    });
    let metrics = http::get(probe, "/metrics").unwrap().text();
    assert!(
        metrics.contains("\nlog_sidecar_unread_files 1\n"),
        "{metrics}"
    );
    fs::set_permissions(&log, Permissions::from_mode(0o644)).unwrap();
    wait::until("it is read", || ready().status == 200);
    assert_eq!(rig.stop(child), 0);
    // Reading logs back needs no write permission.
    fs::set_permissions(rig.path("store"), Permissions::from_mode(0o555)).unwrap();
    let mut all: Vec<_> = rig.restored().into_values().collect();
    all.sort();
    assert_eq!(all, [lines(0..10), lines(10..20)].map(String::into_bytes));
    assert_eq!(rig.verify(&["--deep"]).code, 0);
}

#[test]
fn a_store_that_cannot_be_written_is_named_before_the_first_upload() {
    let Some(rig) = Rig::unprivileged("cut: {age: 1h}") else {
        return;
    };
    fs::set_permissions(rig.path("store"), Permissions::from_mode(0o555)).unwrap();
    let printed = String::from_utf8(rig.run(&["check"]).stdout).unwrap();
    assert!(printed.contains("not writable: file://"), "{printed}");

    let admin = free_address();
    let _child = rig.start_with_ports(free_address(), admin);
    wait::until("the status names the store", || {
        let status = http::get(admin, "/mgmt/v1/status").unwrap().json();
        status["service"]["facts"][0]["level"] == "trouble"
            && status["ready"]["checks"]["store"]["status"] == "fail"
    });
}

/// Without a journal, the offsets are recovered from the store at each start.
#[test]
fn lines_are_saved_once_without_a_writable_state_dir() {
    let Some(rig) = Rig::unprivileged("cut: {age: 100ms}") else {
        return;
    };
    fs::set_permissions(rig.state(), Permissions::from_mode(0o000)).unwrap();
    for round in 0..3 {
        rig.write("a.log", &lines(round * 10..round * 10 + 10));
        let child = rig.start();
        child.logged(
            "the journal cannot be written; offsets will be recovered from the store on every start",
        );
        assert_eq!(rig.stop(child), 0);
    }
    assert_same(&rig.text(), &lines(0..30), "once and in order");
}

/// `/var/log/pods`, whose files are behind links on some nodes, saved by name and day.
#[test]
fn logs_of_the_kubelet_are_saved_by_pod_and_day() {
    let rig = Rig::new("");
    let (pods, store) = (rig.path("pods"), rig.path("store"));
    let path = format!(
        "{}/{{namespace}}_{{pod}}_{{uid}}/{{container}}/*.log*",
        pods.display()
    );
    let text = format!(
        "logs: [{{preset: kubernetes, path: \"{path}\", follow-links: true}}]\nstate: {}\n\
         store: {{url: \"file://{}/{{namespace}}/{{pod}}/dt={{date}}\"}}\nroll: 1d\n",
        rig.state().display(),
        store.display()
    );
    fs::write(rig.config(), text).unwrap();
    let container = pods.join("shop_web-1_0a1b/nginx");
    fs::create_dir_all(&container).unwrap();
    rig.write("data.log", &lines(0..10));
    symlink(rig.logs().join("data.log"), container.join("0.log")).unwrap();
    let drained = rig.run(&["drain"]);
    assert_eq!(
        drained.status.code(),
        Some(0),
        "{}",
        String::from_utf8_lossy(&drained.stderr)
    );
    let printed = String::from_utf8(drained.stderr).unwrap();
    let last = printed.lines().last().unwrap();
    assert!(
        last.contains("stopped saving logs") && last.contains("unsaved_bytes=0"),
        "{last}"
    );
    let listed = String::from_utf8(rig.run(&["ls", "--stream", "nginx"]).stdout).unwrap();
    assert!(listed.contains(" shop/web-1/dt=2"), "{listed}");
    let to = rig.path("restored");
    let restored = rig.run(&["restore", &to.display().to_string(), "--json"]);
    assert_eq!(restored.stdout, b"{\"files\":1}\n");
    assert_eq!(
        fs::read(to.join("nginx/0001-0.log")).unwrap(),
        lines(0..10).into_bytes()
    );
}

#[test]
fn the_configurations_of_the_manifests_are_valid() {
    let rig = Rig::new("");
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../kubernetes/log-saver");
    let of_sidecar = fs::read_to_string(dir.join("log-sidecar.yml")).unwrap();
    let manifest = fs::read_to_string(dir.join("node.yaml")).unwrap();
    let (_, block) = manifest.split_once("log-sidecar.yml: |\n").unwrap();
    let of_node_agent = block
        .lines()
        .take_while(|line| line.is_empty() || line.starts_with("    "))
        .map(|line| format!("{line}\n"))
        .collect();

    for config in [of_sidecar, of_node_agent] {
        fs::write(rig.config(), &config).unwrap();
        let output = rig.run(&["check"]);
        let printed = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{config}: {printed}");
    }
}

#[test]
fn a_reload_keeps_every_position() {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.write("a.log", &lines(0..10));
    rig.write("a.txt", "a text\n");
    let child = rig.start();
    rig.until_saved(lines(0..10).len() as u64);
    rig.write("a.log", &lines(10..20));
    rig.configure("a.*");
    child.signal(Signal::SIGHUP);
    child.logged("configuration reloaded");
    rig.write("a.log", &lines(20..30));
    assert_eq!(rig.stop(child), 0);
    let all: Vec<_> = rig.restored().into_values().collect();
    assert_eq!(all, [lines(0..30).into_bytes(), b"a text\n".to_vec()]);
}

#[test]
fn a_changed_configuration_is_noticed() {
    let rig = Rig::new("cut: {age: 100ms}\nwatch-interval: 20ms");
    rig.write("a.txt", "a text\n");
    let _child = rig.start();

    rig.configure("*.txt");
    rig.until_saved(7);
}

/// At the configured rate, the upload would take three minutes.
#[test]
fn the_rate_limit_is_lifted_when_uploads_are_overdue() {
    let rig = Rig::new("cut: {raw: 64KiB, age: 100ms}\nspare: {rate: 1KiB, max-lag: 100ms}");
    rig.write("a.log", &lines(0..5_000));
    let child = rig.start();
    child.logged("checked whether the application has CPU priority");
    rig.until_saved(lines(0..5_000).len() as u64);
    rig.finish(child, 5_000);
}

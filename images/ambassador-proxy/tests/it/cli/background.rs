//! Tests the proxy in the background (`-d`), with its pid file, its log file and signals.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use testing::http;

use crate::support::{Client, PROGRAM, Server, free_port, listen_to, run, wait_until};

/// A process in the background, which is killed when this value is dropped.
struct Daemon {
    pid_file: PathBuf,
    pid: Pid,
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if self.pid_file.exists() {
            // This fails if the process has exited already.
            let _ = kill_process(self.pid, Signal::KILL);
        }
    }
}

#[test]
fn the_daemon_detaches_and_obeys_signals() {
    let server = Server::redis(&[]);
    let (port, stats) = (free_port(), free_port());
    let dir = tempfile::tempdir().unwrap();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n{}",
        server.entry("a")
    );
    fs::write(dir.path().join("file.yml"), config).unwrap();
    let [pid_file, log, old] = ["pid", "log", "old"].map(|name| dir.path().join(name));
    let admin = free_port();
    let flags = format!(
        "-d -c file.yml -o log -p pid -s {stats} -a 127.0.0.1 -v 5 --probe-addr 127.0.0.1:0 \
         --admin-addr 127.0.0.1:{admin}"
    );
    let started = run(&flags, dir.path());
    assert_eq!(
        started.code,
        Some(0),
        "{}{}",
        started.stdout,
        started.stderr
    );
    // The parent has exited, so the pid file must exist.
    let pid: i32 = fs::read_to_string(&pid_file)
        .unwrap()
        .trim()
        .parse()
        .unwrap();
    let daemon = Daemon {
        pid_file: pid_file.clone(),
        pid: Pid::from_raw(pid).unwrap(),
    };
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["SET", "k", "v"]), "+OK\r\n");
    let line = listen_to(SocketAddr::from(([127, 0, 0, 1], stats))).unwrap();
    let json: Value = serde_json::from_str(&line).unwrap();
    assert_eq!(json["p"]["a"]["requests"], 1);
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let session = stat
        .rsplit(')')
        .next()
        .unwrap()
        .split_whitespace()
        .nth(3)
        .unwrap()
        .to_owned();
    assert_eq!(
        session,
        pid.to_string(),
        "it is in the session of its parent"
    );

    // After `SIGHUP`, the proxy creates a log file that was moved away again.
    let signal = |signal| kill_process(daemon.pid, signal).unwrap();
    wait_until("the log is written", || {
        fs::read_to_string(&log)
            .unwrap()
            .contains("the management interface is listening")
    });
    fs::rename(&log, &old).unwrap();
    signal(Signal::HUP);
    wait_until("there is a new log", || log.exists());
    let admin = SocketAddr::from(([127, 0, 0, 1], admin));
    let level = || http::get(admin, "/mgmt/v1/log-level").unwrap().text();
    let normal = level();
    assert!(normal.contains("info"), "{normal}");
    signal(Signal::TTIN);
    wait_until("the level goes up", || level().contains("debug"));
    signal(Signal::TTOU);
    wait_until("the level goes down", || !level().contains("debug"));
    signal(Signal::USR2);
    assert_eq!(client.query(&["GET", "k"]), "$1\r\nv\r\n");
    signal(Signal::TERM);
    wait_until("the proxy exits and removes its pid file", || {
        !pid_file.exists()
    });
    assert!(
        fs::read_to_string(&log)
            .unwrap()
            .contains("the process is exiting"),
        "the new log is not in use"
    );
}

#[test]
fn a_daemon_that_fails_to_start_reports_the_error() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let config = format!(
        "p:\n  listen: {}\n  servers:\n   - 127.0.0.1:1:1\n",
        taken.local_addr().unwrap()
    );
    fs::write(dir.path().join("file.yml"), config).unwrap();
    let flags = "-d -c file.yml -o log -s 0 --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0";
    let started = run(flags, dir.path());
    assert_eq!(started.code, Some(1), "{}", started.stderr);
    assert!(started.stderr.contains("see its log"), "{}", started.stderr);
}

/// A package manager may replace the file at any time, also while an init script starts the binary.
#[test]
fn the_daemon_detaches_after_its_binary_was_deleted() {
    // A hard link needs a directory on the file system of the binary.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = dir.path().join("program");
    if fs::hard_link(PROGRAM, &program).is_err() {
        fs::copy(PROGRAM, &program).unwrap();
    }
    let port = free_port();
    let config =
        format!("p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n   - 127.0.0.1:1:1\n");
    fs::write(dir.path().join("file.yml"), config).unwrap();

    let script = "exec 3<program; rm program; exec -a nutcracker /proc/self/fd/3 -d -c file.yml -p pid \
                  -s 0 --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0";
    let mut command = testing::needs::command("bash");
    let output = command
        .args(["-c", script])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let pid_file = dir.path().join("pid");
    let pid = fs::read_to_string(&pid_file).unwrap();
    let pid: i32 = pid.trim().parse().unwrap();
    let daemon = Daemon {
        pid_file,
        pid: Pid::from_raw(pid).unwrap(),
    };

    assert_eq!(Client::connect(port).query(&["PING"]), "+PONG\r\n");
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap();
    assert_eq!(name, "nutcracker\n");
    kill_process(daemon.pid, Signal::TERM).unwrap();
    wait_until("the proxy exits", || !daemon.pid_file.exists());
}

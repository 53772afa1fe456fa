//! `exec --ping`, with a receiver that notes its requests.

use std::fs;
use std::net::TcpListener;
use std::sync::Arc;

use parking_lot::Mutex;
use testing::server::Server;

use super::lock::{command_with, locking};
use super::record::{RARELY, Volume, stop};
use super::schedule::{EACH_SECOND, FAILED, SUCCEEDED, events};
use super::*;

struct Receiver {
    server: Server,
    paths: Arc<Mutex<Vec<String>>>,
}

impl Receiver {
    /// `status` gets the number of each request, from 1.
    fn start(status: fn(usize) -> u16) -> Self {
        let paths = Arc::<Mutex<Vec<String>>>::default();
        let noted = Arc::clone(&paths);
        let server = Server::start(move |request| {
            assert!(request.body.is_empty());
            let mut paths = noted.lock();
            paths.push(request.path.clone());
            (status(paths.len()), String::new())
        });
        Self { server, paths }
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.server.address)
    }

    fn first_paths(&self, count: usize) -> Vec<String> {
        until_some("the pings", || {
            self.paths.lock().get(..count).map(<[_]>::to_vec)
        })
    }
}

#[test]
fn each_run_sends_its_start_and_its_result() {
    let receiver = Receiver::start(|_| 200);
    let (_sidecar, address) = patient_sidecar(&[]);
    let ping = format!("--ping={}", receiver.url("/key/backup/?create=1"));
    let mut exec = exec(
        address,
        &[EACH_SECOND, &ping],
        "read code; echo output; exit $code",
    );
    exec.write_line("3");
    exec.write_line("0");

    let expected = ["start", "3", "start", ""].map(|end| format!("/key/backup/{end}?create=1"));
    assert_eq!(receiver.first_paths(4), expected);
}

#[test]
fn a_failure_without_a_code_sends_fail_even_at_a_stop_or_after_a_kill() {
    let script = "trap 'exit 0' TERM; echo begin; sleep 1000 & wait";
    for is_killed in [false, true] {
        let (receiver, volume) = (Receiver::start(|_| 200), Volume::new());
        let ping = format!("--ping={}", receiver.url("/id"));
        let mut exec = locking(
            volume.lock.path(),
            &[EACH_SECOND, "--grace=5s", &ping],
            script,
        );
        printed(&exec, "begin", 1);
        receiver.first_paths(1);
        let _successor = if is_killed {
            exec.kill();
            Some(locking(volume.lock.path(), &[RARELY, &ping], script))
        } else {
            stop(&mut exec);
            None
        };
        assert_eq!(receiver.first_paths(2), ["/id/start", "/id/fail"]);
    }
}

#[test]
fn a_url_from_a_file_can_get_only_successes_which_are_retried() {
    let receiver = Receiver::start(|number| if number == 1 { 503 } else { 200 });
    let volume = Volume::new();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, receiver.url("/id") + "\r\n").unwrap();
    let ping = format!("--ping-file={}", file.path().display());
    let flags = [EACH_SECOND, &ping, "--ping-only-success"];
    let mut exec = locking(volume.lock.path(), &flags, "read code; exit $code");

    exec.write_line("1");
    exec.logged(FAILED);
    exec.write_line("0");
    assert_eq!(receiver.first_paths(2), ["/id", "/id"]);
}

#[test]
fn a_silent_receiver_delays_no_run_and_its_url_is_in_no_log() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let volume = Volume::new();
    let flags = [EACH_SECOND, "--log=trace"];
    let mut command = command_with(BINARY.as_ref(), volume.lock.path(), &flags, "env");
    command.env(
        "LEADER_PING_URL",
        format!("http://{}/hunter2", silent.local_addr().unwrap()),
    );
    let mut exec = Child::start(command);

    exec.logged("a ping failed; check its URL and the network");
    until("three runs", || events(&exec, SUCCEEDED).len() >= 3);
    stop(&mut exec);
    assert!(events(&exec, FAILED).is_empty());
    assert!(!exec.log().concat().contains("hunter2"));
}

#[test]
fn https_goes_through_the_proxy_of_the_environment() {
    let (proxy, volume) = (Receiver::start(|_| 403), Volume::new());
    let flags = [EACH_SECOND, "--ping=https://ping.invalid/hunter2"];
    let mut command = command_with(BINARY.as_ref(), volume.lock.path(), &flags, "true");
    let bundle = tempfile::NamedTempFile::new().unwrap();
    let authority = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap();
    fs::write(&bundle, authority.cert.pem()).unwrap();
    command.env("SSL_CERT_FILE", bundle.path());
    command.env("https_proxy", proxy.url(""));
    let _exec = Child::start(command);
    assert_eq!(proxy.first_paths(1), ["ping.invalid:443"]);
}

#[test]
fn a_wrong_url_or_a_missing_bundle_is_refused_at_the_start() {
    let volume = Volume::new();
    for (flags, expected) in [
        (
            &[RARELY, "--ping=ping.invalid/hunter2"][..],
            "begins with https://",
        ),
        (
            &[RARELY, "--ping=https://ping.invalid/hunter2"],
            "ca-certificates",
        ),
        (&[RARELY, "--ping-file=/missing"], "/missing"),
        (&["--ping=http://ping.invalid/hunter2"], "--schedule"),
    ] {
        let mut command = command_with(BINARY.as_ref(), volume.lock.path(), flags, "true");
        command
            .env("SSL_CERT_FILE", "/dev/null")
            .env_remove("SSL_CERT_DIR");
        let mut exec = Child::start(command);
        assert_eq!(exec.end().code(), Some(2));
        let log = exec.log().concat();
        assert!(log.contains(expected) && !log.contains("hunter2"), "{log}");
    }
}

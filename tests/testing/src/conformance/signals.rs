//! Tests that an image stops on a signal, also while it is still starting.

use std::net::UdpSocket;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Instant;

use super::Subject;
use crate::{Child, Rng, Signal, child, skip, wait};

const SIGNALS: [Signal; 2] = [Signal::SIGTERM, Signal::SIGINT];
/// Shell script that replaces `/etc/resolv.conf` by the file in its first argument, and runs the command
/// in the others.
const WITH_RESOLV_CONF: &str = "mount --bind \"$0\" /etc/resolv.conf && exec \"$@\"";
/// SIGTERM and SIGINT end the process with exit code 0 at any time during its start: after each line of
/// the log, and at random times. Afterwards the image can be started again with the same configuration.
///
/// # Panics
/// A process exits in another way, or does not end.
pub fn signal_at_any_stage_of_the_start(subject: &Subject) {
    let mut rng = Rng::from_environment();
    let instance = subject.instance();

    let start = Instant::now();
    let mut child = instance.start();
    let start_duration = start.elapsed();
    let lines = child.log().len();
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));

    for (line, signal) in (1..=lines).flat_map(|line| SIGNALS.map(|signal| (line, signal))) {
        let mut child = Child::start(instance.command());
        wait::until("the next line is logged", || {
            child.log().len() >= line
                || child.log_ended()
                || instance.status("/readyz") == Some(200)
        });
        child.signal(signal);
        let status = child.end();
        assert_eq!(
            status.code(),
            Some(0),
            "{signal} after line {line}: {status}"
        );
    }

    for _ in 0..crate::rng::amount(5, 20) {
        let part = rng.below(1000) as u32;
        let signal = *rng.pick(&SIGNALS);
        let mut child = Child::start(instance.command());
        #[expect(clippy::disallowed_methods, reason = "chooses a random moment")]
        std::thread::sleep(start_duration * part / 1000);
        child.signal(signal);
        let status = child.end();
        assert!(
            has_stopped_correctly(status, signal, &child),
            "{signal} after {part} ‰ of the start: {status}"
        );
    }

    let mut child = instance.start();
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
}

/// Whether a process has exited with exit code 0, or was killed by the signal before it could install a
/// handler. In the second case it has not logged anything yet.
fn has_stopped_correctly(status: ExitStatus, signal: Signal, child: &Child) -> bool {
    let was_killed = status.signal() == Some(signal as i32) && child.log().is_empty();
    status.code() == Some(0) || was_killed
}

/// SIGTERM and SIGINT also end an image that is PID 1 of a container. The kernel ignores signals to
/// such a process unless it has a handler.
///
/// # Panics
/// The process does not exit with exit code 0.
pub fn signal_to_pid_1(subject: &Subject) {
    let instance = subject.instance();
    for signal in SIGNALS {
        let Some(mut child) = Child::start_contained(&instance.command()) else {
            return;
        };
        wait::until("it logs its first line", || !child.log().is_empty());
        child.signal(signal);
        assert_eq!(child.end().code(), Some(0), "{signal}");
    }
}

/// SIGTERM stops an image while it resolves a host name and the DNS server does not respond.
///
/// # Panics
/// The process does not exit with exit code 0.
pub fn signal_while_a_name_is_looked_up(subject: &Subject) {
    crate::needs::namespaces(&["--mount"]);
    let instance = subject.instance_with("nobody.example");
    let Ok(dns_server) = UdpSocket::bind((instance.probe.ip(), 53)) else {
        return skip::because("this user may not listen on port 53");
    };
    dns_server.set_nonblocking(true).unwrap();
    let file = instance.dir.path().join("resolv.conf");
    std::fs::write(&file, format!("nameserver {}\n", instance.probe.ip())).unwrap();
    let wrapper = ["sh", "-c", WITH_RESOLV_CONF, file.to_str().unwrap()];
    let command = child::through(&wrapper, &instance.command());
    let Some(mut child) = Child::start_contained(&command) else {
        return;
    };

    // An image that needs no host name for its start becomes ready instead.
    wait::until("the image looks up a name or is ready", || {
        dns_server.recv(&mut [0; 512]).is_ok() || instance.status("/readyz") == Some(200)
    });
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
}

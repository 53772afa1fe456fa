//! `exec` on three members, whose commands write their tokens to one file. Whatever breaks, another command takes
//! over, and the tokens never go back.

use testing::wait::{until, until_some};
use testing::{Child, Signal, http};

use super::{exec, signal_supervisor};
use crate::support::Group;

/// `SIGTERM` comes 3.4 seconds before another member can lead, which covers the stalls of a busy machine.
const FLAGS: [&str; 2] = ["--ttl=6s", "--kill-after=2500ms"];
/// Lines of a new leader after which an old one would have written too.
const LINES_OF_SUCCESSOR: usize = 10;

struct Instances {
    /// These end before their sidecars.
    execs: Vec<Child>,
    group: Group,
}

/// A line of the shared file.
#[derive(Clone, Copy, Debug)]
struct Write {
    token: u64,
    member: usize,
}

impl Instances {
    fn start() -> Self {
        let group = Group::start(3, &[]);
        let file = group.path("writes");
        std::fs::write(&file, "").unwrap();
        let mut execs = Vec::new();
        for member in 0..3 {
            // The writer is a daemon in a session of its own.
            let write = format!("echo $LEADER_TOKEN {member} >> {}", file.display());
            let script =
                format!("(setsid sh -c 'while {write}; do sleep 0.02; done' &); exec sleep 1000");
            execs.push(exec(group.member(member).http, &FLAGS, &script));
        }
        Self { execs, group }
    }

    fn writes(&self) -> Vec<Write> {
        let text = std::fs::read_to_string(self.group.path("writes")).unwrap();
        let (complete_lines, _) = text.rsplit_once('\n').unwrap_or_default();
        let parse = |line: &str| {
            let (token, member) = line.split_once(' ').unwrap();
            Write {
                token: token.parse().unwrap(),
                member: member.parse().unwrap(),
            }
        };
        complete_lines.lines().map(parse).collect()
    }

    /// Breaks the leader, waits for the writes of the next one, and checks the file. Returns the old leader.
    fn fail_over(&mut self, fault: impl FnOnce(&mut Self, usize)) -> usize {
        let old = until_some("a command writes", || self.writes().pop());
        fault(self, old.member);
        until("the next command writes", || {
            let writes = self.writes();
            let later_writes = writes.iter().filter(|write| write.token > old.token);
            later_writes.count() >= LINES_OF_SUCCESSOR
        });

        for pair in self.writes().windows(2) {
            let is_same_command =
                pair[0].token == pair[1].token && pair[0].member == pair[1].member;
            assert!(is_same_command || pair[0].token < pair[1].token, "{pair:?}");
        }
        old.member
    }
}

#[test]
fn a_sidecar_is_killed() {
    Instances::start().fail_over(|instances, leader| instances.group.kill(leader));
}

#[test]
fn a_sidecar_is_frozen() {
    Instances::start().fail_over(|instances, leader| instances.group.member(leader).child.freeze());
}

#[test]
fn exec_is_killed() {
    let mut instances = Instances::start();
    let old = instances.fail_over(|instances, leader| instances.execs[leader].kill());
    until("its supervisor has ended", || {
        instances.execs[old].log_ended()
    });
}

#[test]
fn exec_is_frozen() {
    let mut instances = Instances::start();
    let old = instances.fail_over(|instances, leader| instances.execs[leader].freeze());
    instances.execs[old].signal(Signal::SIGCONT);
    instances.execs[old]
        .logged("the command was stopped and its lease has ended; waiting to lead again");
}

#[test]
fn a_supervisor_is_killed_or_frozen() {
    let mut instances = Instances::start();
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        instances
            .fail_over(|instances, leader| signal_supervisor(&instances.execs[leader], signal));
    }
}

#[test]
fn a_sidecar_is_paused_and_another_one_is_stopped() {
    let mut instances = Instances::start();
    instances.fail_over(|instances, leader| {
        let admin = instances.group.member(leader).admin;
        let response = http::call(
            admin,
            "POST",
            "/mgmt/v1/lifecycle/pause",
            &[("X-Mgmt", "1")],
            "",
        );
        assert!(response.unwrap().status < 300);
    });
    instances.fail_over(|instances, leader| assert_eq!(instances.group.stop(leader), Some(0)));
}

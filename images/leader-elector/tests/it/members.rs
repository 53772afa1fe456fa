//! Follows the manual's steps for changing the members of a group.

use std::process::Output;

use testing::readme::examples_of_page;
use testing::wait::{came, until};
use testing::{Signal, child, http};

use crate::support::{BINARY, Group, Member};

fn ctl(member: &Member, words: &[&str]) -> Output {
    let url = member.admin.to_string();
    let arguments = [&["ctl", "--url", &url], words].concat();
    child::command(BINARY, &arguments).output().unwrap()
}

/// Everything that a command prints.
fn ctl_text(member: &Member, words: &[&str]) -> String {
    let output = ctl(member, words);
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// A graceful stop would release the lease.
fn restart(group: &mut Group, number: usize) {
    group.kill(number);
    group.launch(number);
    group.introduce();
}

/// Runs the manual's block with this command.
fn run_printed(member: &Member, command: &str) -> anyhow::Result<()> {
    let mut examples = examples_of_page("docs/leader-elector/group.md").into_iter();
    let mut example = examples
        .find(|it| it.commands.trim_end().ends_with(command))
        .unwrap();
    example.replace(&[(" ctl ", format!(" ctl --url {} ", member.admin))]);
    example.run(BINARY, tempfile::tempdir().unwrap().path())
}

/// Repeats a command of the manual, which the group refuses until it has noticed the last change.
fn repeat_printed(member: &Member, command: &str) {
    let mut outcome = Ok(());
    let has_passed = came(|| {
        outcome = run_printed(member, command);
        outcome.is_ok()
    });
    assert!(has_passed, "{outcome:?}");
}

pub(crate) fn has_metric(member: &Member, sample: &str) -> bool {
    let metrics = http::get(member.probe, "/metrics").unwrap();
    metrics.text().lines().any(|line| line == sample)
}

fn await_voters(member: &Member, count: usize) {
    let sample = format!("leader_elector_group_members{{role=\"voter\"}} {count}");
    until(&sample, || has_metric(member, &sample));
}

#[test]
fn a_lease_survives_a_replacement_and_shrinking_to_one_member() {
    let mut group = Group::start(3, &[]);
    let lease = group.member(0).acquire(r#"{"ttl_ms":600000}"#);
    repeat_printed(group.member(0), "ctl members");

    group.stop(2);
    repeat_printed(group.member(0), "remove app-2");
    group.launch(3);
    group.introduce();
    await_voters(group.member(0), 3);

    group.stop(3);
    until("app-3 is removed", || {
        let removal = ctl(group.member(0), &["members", "remove", "app-3"]);
        removal.status.success()
    });
    group.await_ready(0);
    run_printed(group.member(0), "remove app-1").unwrap();
    group.stop(1);

    await_voters(group.member(0), 1);
    until("a renewal", || group.member(0).renew(&lease).0 == 200);

    restart(&mut group, 0);
    until("a renewal after the restart", || {
        group.member(0).renew(&lease).0 == 200
    });
}

#[test]
fn frozen_members_are_named_and_must_be_stopped_before_a_recovery() {
    let mut group = Group::start(3, &[]);
    let await_silent = |at: usize, silent: usize| {
        let line = format!("silent: app-{silent} ");
        until(&line, || {
            ctl_text(group.member(at), &["members"]).contains(&line)
        });
    };

    // One of the two running members is a follower, which gets no frames from the frozen one anyway.
    group.member(2).child.freeze();
    for number in [0, 1] {
        await_silent(number, 2);
        until("the metric counts the voter", || {
            has_metric(
                group.member(number),
                "leader_elector_group_voters_unreachable 1",
            )
        });
    }
    group.member(2).child.signal(Signal::SIGCONT);
    (0..3).for_each(|number| repeat_printed(group.member(number), "ctl members"));

    group.member(1).child.freeze();
    group.member(2).child.freeze();
    await_silent(0, 1);
    await_silent(0, 2);
    let refusal = ctl_text(group.member(0), &["recover"]);
    for part in ["app-1", "app-2", "stop them"] {
        assert!(refusal.contains(part), "{refusal}");
    }

    group.kill(1);
    group.kill(2);
    until("the status mentions the recovery", || {
        ctl_text(group.member(0), &["status"]).contains("ctl recover")
    });
    repeat_printed(group.member(0), "ctl recover");
    let lease = group.member(0).acquire(r#"{"ttl_ms":600000}"#);

    restart(&mut group, 0);
    until("a renewal", || group.member(0).renew(&lease).0 == 200);
}

#[test]
fn ctl_transfers_a_lease_to_a_waiting_candidate() {
    let group = Group::start(3, &["--mode=auto", "--ttl=4s"]);
    let leads = |number: &usize| {
        let member = group.member(*number);
        member.get(member.http, "/v1/elections/jobs/is-leader").0 == 200
    };

    until("the transfer has ended", || {
        let Some(leader) = (0..3).find(leads) else {
            return false;
        };
        let member = group.member(leader);
        let refused = ctl(member, &["transfer", "jobs", "absent"]);
        assert_eq!(refused.status.code(), Some(1));

        let successor = format!("app-{}", (leader + 1) % 3);
        let text = ctl_text(member, &["transfer", "jobs", &successor]);
        text.starts_with(&format!("{successor} leads jobs with token "))
    });
    let invalid = ctl(group.member(0), &["transfer", "../cluster/recover?", "a"]);
    assert_eq!(invalid.status.code(), Some(2));
}

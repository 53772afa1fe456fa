//! Groups whose members are started and stopped as Kubernetes does it with pods.

use std::process::Output;

use serde_json::Value;
use testing::wait::{until, until_some};
use testing::{Signal, child};

use crate::support::{BINARY, Group, Member};

const FOLLOW: &[&str] = &["--follow-pods"];
/// A busy machine does not change the leader of a group with this flag.
const STEADY_LEADER: &str = "--election-ticks=80";
const OLD_SECRET: &str = "the secret before the rotation";
const NEW_SECRET: &str = "the secret after the rotation";

fn cluster(group: &Group, at: usize) -> Value {
    let member = group.member(at);
    member.get(member.admin, "/mgmt/v1/cluster").1
}

/// The sorted names of the members with this role, as the member `at` knows them.
fn names(group: &Group, at: usize, role: &str) -> Vec<String> {
    let cluster = cluster(group, at);
    let mut names: Vec<String> = cluster["members"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|member| member["role"] == role)
        .map(|member| member["name"].as_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}

/// Waits for these voters. While a vote moves, both its old and its new member vote.
fn await_voters(group: &Group, at: usize, voters: &[&str]) {
    until(&format!("the voters are {voters:?}"), || {
        names(group, at, "voter") == voters
    });
}

fn is_ready(group: &Group, number: usize) -> bool {
    let member = group.member(number);
    member.get(member.probe, "/readyz").0 == 200
}

fn await_ready(group: &Group, number: usize) {
    until("the pod is ready", || is_ready(group, number));
}

fn is_pod_ready(member: &Member) -> bool {
    member.get(member.probe, "/pod-readyz").0 == 200
}

fn membership_error(member: &Member) -> String {
    let (_, status) = member.get(member.admin, "/mgmt/v1/status");
    status["ready"]["checks"]["membership"]["error"].to_string()
}

fn ctl(group: &Group, at: usize, words: &[&str]) -> Output {
    let url = group.member(at).admin.to_string();
    let args = [&["ctl", "--url", &url], words].concat();
    child::command(BINARY, &args).output().unwrap()
}

/// Replaces a file at once, as the kubelet does.
fn replace(group: &Group, name: &str, text: &str) {
    std::fs::write(group.path("new"), text).unwrap();
    std::fs::rename(group.path("new"), group.path(name)).unwrap();
}

#[test]
fn a_rollout_of_a_deployment_keeps_the_group_although_the_list_is_late() {
    let mut group = Group::start(3, FOLLOW);
    let group_id = cluster(&group, 0)["group"].clone();
    for old in 0..2 {
        group.launch(old + 3);
        await_ready(&group, old + 3);
        assert_eq!(group.stop(old), Some(0));
    }
    group.launch(5);
    await_ready(&group, 5);

    // The last listed member stays until the list names another one.
    group.member(2).child.signal(Signal::SIGTERM);
    await_voters(&group, 5, &["app-3", "app-4", "app-5"]);
    group.member(5).acquire("{}");
    group.introduce();
    assert_eq!(group.await_end(2), Some(0));
    group.await_ready(5);
    assert_eq!(cluster(&group, 5)["group"], group_id);

    group.introduce();
    until("the old pods are forgotten", || {
        names(&group, 5, "learner").is_empty()
    });
}

#[test]
fn a_pod_without_a_group_gets_traffic_after_a_bounded_wait_unless_it_needs_a_quorum() {
    let group = Group::prepare(3, &[]);
    replace(
        &group,
        "peers",
        &format!("old={}\n", testing::free_address()),
    );
    let flags = ["--expect=3", "--follow-pods", "--ready-needs-quorum"];
    let strict = Member::launch(&group.path(""), 0, &flags);
    let member = Member::launch(&group.path(""), 1, &flags[..2]);
    assert!(!is_pod_ready(&member));

    until("the pod is ready", || is_pod_ready(&member));
    assert_eq!(member.get(member.probe, "/readyz").0, 503);
    assert!(!is_pod_ready(&strict));
}

#[test]
fn a_group_is_scaled_down_and_members_return_with_their_disks() {
    let mut group = Group::start(5, FOLLOW);
    group.kill(4);
    group.introduce();
    await_voters(&group, 0, &["app-0", "app-1", "app-2", "app-3"]);
    assert_eq!(group.stop(3), Some(0));
    assert_eq!(group.stop(2), Some(0));
    group.member(0).acquire("{}");
    await_voters(&group, 0, &["app-0", "app-1", "app-2"]);

    // The disk of this member says that it votes. It is ready when that is true again.
    group.launch(4);
    await_ready(&group, 4);
    assert!(names(&group, 4, "voter").contains(&"app-4".to_owned()));
    await_voters(&group, 4, &["app-0", "app-1", "app-4"]);
}

#[test]
fn a_member_without_a_vote_reports_the_loss_of_the_majority() {
    let mut group = Group::start(3, &[]);
    group.launch(3);
    group.await_ready(3);
    // The former leader stays, and goes on sending messages.
    let leader = group.leader();
    group.kill((leader + 1) % 3);
    group.kill((leader + 2) % 3);

    until("the member knows of no leader", || {
        let cluster = cluster(&group, 3);
        let mut members = cluster["members"].as_array().unwrap().iter();
        cluster["quorum"] == false && members.all(|member| member["leads"] == false)
    });
    let (status, response) = group.member(3).post("/v1/elections/jobs/acquire", "{}");
    assert_eq!(status, 503, "{response}");
    assert!(response.to_string().contains("only 1 of 3"), "{response}");
}

#[test]
fn new_pods_found_a_group_after_the_last_old_pod_has_ended() {
    let mut group = Group::start(3, FOLLOW);
    group.kill(0);
    group.kill(1);
    until("the majority is lost", || {
        cluster(&group, 2)["quorum"] == false
    });
    (3..6).for_each(|number| group.launch(number));
    group.introduce();
    until("a new pod has met the old one", || {
        let log = group.member(3).child.log();
        log.iter().any(|line| line.contains("has no majority"))
    });
    assert!(!is_ready(&group, 3));

    assert_eq!(group.stop(2), Some(0));
    group.introduce();
    group.member(3).acquire("{}");
}

/// `new_pods_found_a_group_after_the_last_old_pod_has_ended` shows that the remedy works.
#[test]
fn after_scaling_to_one_pod_and_back_the_status_names_the_remedy() {
    let mut group = Group::start(3, &["--follow-pods", "--grace=2s"]);
    group.stop(2);
    group.stop(1);
    until("the majority is lost", || {
        cluster(&group, 0)["quorum"] == false
    });
    group.launch(3);
    group.launch(4);
    group.introduce();
    until("a new pod has met the old one", || {
        membership_error(group.member(3)).contains("has no majority")
    });
    for number in [0, 3, 4] {
        let status = String::from_utf8(ctl(&group, number, &["status"]).stdout).unwrap();
        assert!(status.contains("delete its old pods"), "{status}");
    }
}

#[test]
fn a_member_with_another_secret_is_not_ready_until_the_files_agree() {
    let mut group = Group::start(3, &[]);
    replace(&group, "new-secret", NEW_SECRET);
    let flag = format!("--peer-secret-file={}", group.path("new-secret").display());
    let newcomer = Member::launch(&group.path(""), 3, &["--expect=3", &flag]);
    until("the newcomer says why it is not ready", || {
        membership_error(&newcomer).contains("--peer-secret-file")
    });
    assert_eq!(newcomer.get(newcomer.probe, "/readyz").0, 503);
    assert!(is_ready(&group, 0));

    replace(&group, "secret", NEW_SECRET);
    newcomer.acquire("{}");
    until("the newcomer is ready", || {
        newcomer.get(newcomer.probe, "/readyz").0 == 200
    });

    // A member that starts with the new secret is accepted by those that started with the old one.
    group.kill(0);
    group.launch(0);
    group.await_ready(0);
}

#[test]
fn a_restarted_voter_is_not_ready_while_only_the_leader_has_the_new_secret() {
    let group = Group::prepare(3, &[]);
    let secret_file = |number: usize| format!("secret-{number}");
    let launch = |number| {
        let path = group.path(&secret_file(number));
        let flag = format!("--peer-secret-file={}", path.display());
        Member::launch(
            &group.path(""),
            number,
            &["--expect=3", "--follow-pods", STEADY_LEADER, &flag],
        )
    };
    (0..3).for_each(|number| replace(&group, &secret_file(number), OLD_SECRET));
    let mut members: Vec<Member> = (0..3).map(launch).collect();
    let line = |number: usize| format!("app-{number}={}\n", members[number].peer);
    replace(&group, "peers", &(0..3).map(line).collect::<String>());
    let leader = until_some("a member leads the group", || {
        let (_, list) = members[0].get(members[0].admin, "/mgmt/v1/cluster/members");
        let leader = list.as_array()?.iter().find(|it| it["leads"] == true)?;
        (0..3).find(|number| leader["name"] == format!("app-{number}"))
    });

    let restarted = (leader + 1) % 3;
    let late = (leader + 2) % 3;
    replace(&group, &secret_file(leader), NEW_SECRET);
    replace(&group, &secret_file(restarted), NEW_SECRET);
    members[restarted].child.kill();
    let member = launch(restarted);
    until("the member names the one that refuses it", || {
        membership_error(&member).contains(&format!("cannot connect to app-{late}"))
    });
    members[leader].acquire("{}");

    replace(&group, &secret_file(late), NEW_SECRET);
    until("the member is ready", || {
        member.get(member.probe, "/readyz").0 == 200
    });
}

#[test]
fn ctl_lists_and_removes_members() {
    let mut group = Group::start(3, &[]);
    let list = String::from_utf8(ctl(&group, 0, &["members"]).stdout).unwrap();
    assert!(list.contains("app-2  voter  yes"), "{list}");
    assert_eq!(
        ctl(&group, 0, &["members", "remove", "app-9"])
            .status
            .code(),
        Some(1)
    );
    assert_eq!(
        ctl(&group, 0, &["members", "remove", "app-2?"])
            .status
            .code(),
        Some(2)
    );

    group.stop(2);
    group.await_ready(0);
    let removal = ctl(&group, 0, &["members", "remove", "app-2"]);
    assert!(removal.status.success(), "{removal:?}");
    assert_eq!(names(&group, 0, "voter"), ["app-0", "app-1"]);
}

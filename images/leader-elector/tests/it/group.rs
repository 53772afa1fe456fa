//! Tests of a group of processes: creation, failover, restarts, lost disks and unauthenticated members.

use std::net::TcpStream;

use testing::wait::until_some;
use testing::{Signal, http};

use crate::support::{Group, Member, status_and_json};

const BODY: &str = r#"{"ttl_ms":2000}"#;

#[test]
fn the_holder_keeps_its_lease_while_others_fail() {
    let mut group = Group::start(3, &[]);
    let lease = group.member(0).acquire(BODY);
    assert_eq!(lease["holder"], "app-0");
    for number in [1, 2] {
        let (status, response) = group
            .member(number)
            .post("/v1/elections/jobs/acquire", BODY);
        assert_eq!(
            (status, &response["error"]),
            (409, &"held".into()),
            "{response}"
        );
    }
    let leader = group.leader();
    let victim = if leader == 0 { 1 } else { leader };
    group.kill(victim);
    until_some("a renewal without the leader of the group", || {
        (group.member(0).renew(&lease).0 == 200).then_some(())
    });
    group.launch(victim);
    group.introduce();
    group.await_ready(victim);
    let name = |number: usize| {
        let member = group.member(number);
        member.get(member.http, "/").1["name"].clone()
    };
    until_some("the name at the restarted member", || {
        let _ = group.member(0).renew(&lease);
        (name(victim) == "app-0").then_some(())
    });
}

#[test]
fn a_sidecar_that_passes_on_a_renewal_does_not_lead() {
    let group = Group::start(3, &[]);
    let leading = || {
        let leads = |number: &usize| {
            let member = group.member(*number);
            let path = "/v1/elections/jobs/is-leader";
            member.get(member.http, path).0 == 200
        };
        Vec::from_iter((0..3).filter(leads))
    };
    let lease = group.member(0).acquire(r#"{"ttl_ms":20000}"#);
    for _ in 0..2 {
        let (status, renewed) = group.member(2).renew(&lease);
        assert_eq!((status, &renewed["leader"]), (200, &true.into()));
        assert_eq!(leading(), [0]);
    }
}

#[test]
fn each_new_leader_has_a_higher_token() {
    let mut group = Group::start(3, &[]);
    let mut token = 0;
    for _ in 0..3 {
        let leader = group.leader();
        let lease = group.member(leader).acquire(BODY);
        assert!(lease["token"].as_u64().unwrap() > token, "{lease}");
        token = lease["token"].as_u64().unwrap();
        group.kill(leader);
        let other = (leader + 1) % 3;
        let next = group
            .member(other)
            .acquire(r#"{"ttl_ms":2000,"wait_ms":15000}"#);
        assert!(next["token"].as_u64().unwrap() > token, "{next}");
        token = next["token"].as_u64().unwrap();
        group.launch(leader);
        group.introduce();
        group.await_ready(leader);
    }
}

#[test]
fn without_a_majority_leadership_ends() {
    let mut group = Group::start(3, &[]);
    let lease = group.member(0).acquire(BODY);
    group.kill(1);
    group.kill(2);
    let member = group.member(0);
    let response = until_some("a refusal", || {
        let (status, response) = member.renew(&lease);
        (status == 503).then_some(response)
    });
    assert_eq!(response["error"], "not_renewed");
    until_some("the end of leadership", || {
        (member.get(member.http, "/v1/elections/jobs/is-leader").0 == 503).then_some(())
    });
    until_some("no name", || {
        (member.get(member.http, "/").1["name"] == "").then_some(())
    });
    let (status, response) = member.get(member.http, "/v1/elections/jobs?consistency=linearizable");
    assert_eq!(
        (status, &response["error"]),
        (503, &"no_quorum".into()),
        "{response}"
    );
    assert_eq!(
        member.get(member.probe, "/readyz").0,
        200,
        "the member still responds correctly"
    );
    assert!(
        response["message"]
            .as_str()
            .unwrap()
            .contains("no other member is reachable"),
        "{response}"
    );
}

#[test]
fn readiness_can_depend_on_a_majority() {
    let mut group = Group::start(3, &["--ready-needs-quorum"]);
    group.kill(1);
    group.kill(2);
    let member = group.member(0);
    let not_ready = || (member.get(member.probe, "/readyz").0 == 503).then_some(());
    until_some("a member that is not ready", not_ready);
}

#[test]
fn a_member_with_an_old_copy_of_its_disk_starts_as_a_new_member() {
    let mut group = Group::start(3, &[]);
    let leader = group.leader();
    let holder = leader;
    let victim = (leader + 1) % 3;
    group.kill(victim);
    group.copy_disk(victim, "old");
    group.launch(victim);
    group.introduce();
    group.await_ready(victim);
    let lease = group.member(holder).acquire(r#"{"ttl_ms":60000}"#);
    // Renewed through the victim, so that it has confirmed the log entry.
    until_some("a renewal", || {
        (group.member(victim).renew(&lease).0 == 200).then_some(())
    });
    group.kill(victim);
    group.put_disk_back(victim, "old");
    group.launch(victim);
    group.introduce();
    assert_eq!(group.await_end(victim), Some(1));
    group.launch(victim);
    group.introduce();
    group.await_ready(victim);
    assert_eq!(group.member(victim).renew(&lease).0, 200);
}

#[test]
fn a_single_member_can_recover_a_group_whose_majority_is_lost() {
    let mut group = Group::start(3, &[]);
    let token = group.member(0).acquire(BODY)["token"].as_u64().unwrap();
    let recover = |group: &Group| {
        let member = group.member(0);
        status_and_json(http::post(member.admin, "/mgmt/v1/cluster/recover", ""))
    };
    let (status, response) = recover(&group);
    assert_eq!(status, 409, "{response}");
    assert!(
        response["detail"].as_str().unwrap().contains("a quorum"),
        "{response}"
    );
    for number in [1, 2] {
        group.kill(number);
        group.wipe(number);
        group.launch(number);
    }
    group.introduce();
    until_some("the end of leases", || {
        (recover(&group).0 == 204).then_some(())
    });
    (0..3).for_each(|number| group.await_ready(number));
    assert!(group.member(1).acquire(BODY)["token"].as_u64().unwrap() > token);
}

#[test]
fn everything_survives_the_restart_of_all() {
    let mut group = Group::start(3, &[]);
    let lease = group
        .member(1)
        .acquire(r#"{"ttl_ms":30000,"metadata":{"at":"x"}}"#);
    (0..3).for_each(|number| group.kill(number));
    // The members get new ports from the system, and keep their names.
    (0..3).for_each(|number| group.launch(number));
    group.introduce();
    (0..3).for_each(|number| group.await_ready(number));
    // A session can also be used at another sidecar.
    let (status, renewed) = group.member(2).renew(&lease);
    assert_eq!(status, 200, "{renewed}");
    assert_eq!(renewed["token"], lease["token"]);
    let member = group.member(0);
    let (_, view) = member.get(member.http, "/v1/elections/jobs?consistency=linearizable");
    assert_eq!(view["leader"]["metadata"]["at"], "x");
}

#[test]
fn a_member_that_lost_its_disk_joins_with_a_new_id() {
    let mut group = Group::start(3, &[]);
    let token = group.member(0).acquire(BODY)["token"].as_u64().unwrap();
    let voter = |group: &Group| {
        let member = group.member(0);
        let (_, cluster) = member.get(member.admin, "/mgmt/v1/cluster");
        let members = cluster["members"].as_array()?;
        let only = |it: &&serde_json::Value| it["name"] == "app-2" && it["role"] == "voter";
        let found = members.iter().find(only)?["id"].as_str()?.to_owned();
        (members.len() == 3).then_some(found)
    };
    let old = until_some("the member's vote", || voter(&group));
    group.kill(2);
    group.wipe(2);
    group.launch(2);
    group.introduce();
    until_some(
        "the new member's vote, and the end of the old one's",
        || voter(&group).filter(|id| *id != old),
    );
    group.kill(1);
    let lease = group
        .member(2)
        .acquire(r#"{"ttl_ms":2000,"wait_ms":15000}"#);
    assert!(lease["token"].as_u64().unwrap() > token);
}

#[test]
fn a_sidecar_resigns_before_it_ends() {
    let mut group = Group::start(3, &[]);
    let lease = group
        .member(0)
        .acquire(r#"{"ttl_ms":600000,"await_resign":false}"#);
    assert_eq!(group.stop(0), Some(0));
    // The lease would have lasted for ten minutes.
    let next = group.member(1).acquire(BODY);
    assert!(next["token"].as_u64() > lease["token"].as_u64());
}

#[test]
fn a_frozen_holder_has_lost_its_lease_when_it_continues() {
    let group = Group::start(3, &[]);
    let lease = group.member(0).acquire(BODY);
    group.member(0).child.signal(Signal::SIGSTOP);
    let next = group
        .member(1)
        .acquire(r#"{"ttl_ms":60000,"wait_ms":15000}"#);
    assert!(next["token"].as_u64() > lease["token"].as_u64());
    group.member(0).child.signal(Signal::SIGCONT);
    let member = group.member(0);
    assert_eq!(
        member.get(member.http, "/v1/elections/jobs/is-leader").0,
        503
    );
    let (status, response) = until_some("a response", || {
        let response = member.renew(&lease);
        (response.0 == 409).then_some(response)
    });
    assert_eq!(
        (status, &response["error"]),
        (409, &"lost".into()),
        "{response}"
    );
    assert_eq!(response["leader"]["holder"], "app-1");
}

#[test]
fn a_member_with_another_secret_is_refused() {
    let mut group = Group::prepare(3, &[]);
    group.launch(0);
    group.launch(1);
    group.introduce();
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(
        directory.path().join("secret"),
        "what a stranger believes to know",
    )
    .unwrap();
    std::fs::copy(group.path("peers"), directory.path().join("peers")).unwrap();
    let outsider = Member::launch(directory.path(), 2, &["--expect=3"]);
    // The process with the wrong secret is refused before it can send its name, so the group still waits for its third
    // founder.
    group.launch(2);
    group.introduce();
    (0..3).for_each(|number| group.await_ready(number));
    let (status, _) = outsider.post("/v1/elections/jobs/acquire", BODY);
    assert_eq!(status, 503);
    // The peer port closes connections with another protocol.
    let member = group.member(0);
    let peer = member.peer;
    let mut stream = TcpStream::connect(peer).unwrap();
    std::io::Write::write_all(&mut stream, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut rest = Vec::new();
    let _ = std::io::Read::read_to_end(&mut stream, &mut rest);
    member.acquire(BODY);
}

#[test]
fn a_second_member_with_the_same_name_is_refused() {
    let group = Group::start(3, &[]);
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(group.path("secret"), directory.path().join("secret")).unwrap();
    std::fs::copy(group.path("peers"), directory.path().join("peers")).unwrap();
    let twin = Member::launch(directory.path(), 0, &["--expect=3"]);
    twin.child
        .logged("joining an existing group as a new member");
    // The refusal takes several election timeouts.
    let lease = group.member(0).acquire(r#"{"ttl_ms":600000}"#);
    let (status, _) = twin.post("/v1/elections/jobs/acquire", BODY);
    assert_eq!(status, 503);
    assert_eq!(group.member(0).renew(&lease).0, 200);
}

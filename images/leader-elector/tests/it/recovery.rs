//! Old members return with their disks after a recovery.

use std::path::Path;

use serde_json::{Value, json};
use testing::http;
use testing::wait::{until, until_some};

use crate::members::has_metric;
use crate::support::{BINARY, Group, Member};

const LONG_LEASE: &str = r#"{"ttl_ms":600000}"#;
const CONFLICT: &str = "leader_elector_group_conflict 1";

/// A group of three whose member 0 was recovered by this binary, and the lease that it has granted since.
pub(crate) fn recovered_group(binary: &Path, flags: &[&str]) -> (Group, Value) {
    let mut group = Group::prepare(3, flags);
    (0..3).for_each(|number| group.launch_binary(binary, number));
    group.introduce();
    (0..3).for_each(|number| group.await_ready(number));
    group.member(1).acquire(r#"{"ttl_ms":1000}"#);
    group.kill(1);
    group.kill(2);
    recover(group.member(0));
    let lease = group.member(0).acquire(LONG_LEASE);
    (group, lease)
}

fn recover(member: &Member) {
    until("the recovery is accepted", || {
        http::post(member.admin, "/mgmt/v1/cluster/recover", "").is_ok_and(|it| it.status == 204)
    });
}

/// Lets the old majority work while the recovered member is down, and returns a lease that it grants.
pub(crate) fn run_old_majority(group: &mut Group, binary: &Path, body: &str) -> Value {
    group.kill(0);
    group.launch_binary(binary, 1);
    group.launch_binary(binary, 2);
    group.introduce();
    group.member(1).acquire(body)
}

/// Waits until a lease can be renewed through each member.
pub(crate) fn await_one_group(group: &Group, lease: &Value) {
    for number in 0..3 {
        until("the member renews the recovered group's lease", || {
            group.member(number).renew(lease).0 == 200
        });
    }
}

#[test]
fn an_old_majority_that_returns_at_once_rejoins() {
    for flags in [&[][..], &["--follow-pods"]] {
        let (mut group, lease) = recovered_group(BINARY.as_ref(), flags);
        group.launch(1);
        group.launch(2);
        group.introduce();
        await_one_group(&group, &lease);
    }
}

#[test]
fn a_working_old_majority_is_fenced_until_its_leases_have_expired() {
    // With this floor, the clock does not keep the recovered tokens above the old ones.
    let flags = ["--token-floor=9000000000000000"];
    let (mut group, lease) = recovered_group(BINARY.as_ref(), &flags);
    let old_lease = run_old_majority(&mut group, BINARY.as_ref(), LONG_LEASE);
    assert!(old_lease["token"].as_u64() < lease["token"].as_u64());
    let acquire = |member: &Member, election: &str| {
        let body = r#"{"ttl_ms":600000,"request_id":"once"}"#;
        member
            .post(&format!("/v1/elections/{election}/acquire"), body)
            .0
    };
    until("a second old lease", || {
        acquire(group.member(1), "taken") == 200
    });

    group.launch(0);
    group.introduce();
    let holder = group.member(1);
    until("the old holder is fenced", || {
        holder.renew(&old_lease).1.to_string().contains("is fenced")
    });
    until("the conflict is reported", || {
        (0..3).all(|number| has_metric(group.member(number), CONFLICT))
    });
    until("the recovered group renews", || {
        group.member(0).renew(&lease).0 == 200
    });
    until("a lease that the old majority has not granted", || {
        acquire(group.member(0), "free") == 200
    });
    assert_ne!(acquire(group.member(0), "taken"), 200);
    assert_eq!(
        holder.get(holder.http, "/v1/elections/jobs/is-leader").0,
        200
    );
}

#[test]
fn a_working_old_majority_rejoins_after_its_leases() {
    let (mut group, lease) = recovered_group(BINARY.as_ref(), &[]);
    run_old_majority(&mut group, BINARY.as_ref(), r#"{"ttl_ms":4000}"#);
    group.launch(0);
    group.introduce();
    await_one_group(&group, &lease);
}

#[test]
fn tokens_continue_above_those_of_the_old_majority() {
    let (mut group, lease) = recovered_group(BINARY.as_ref(), &[]);
    group.kill(0);
    let flags = ["--expect=3", "--token-floor=9000000000000000"];
    let old_members = [1, 2].map(|number| Member::launch(&group.path(""), number, &flags));
    let list = format!(
        "app-1={}\napp-2={}\n",
        old_members[0].peer, old_members[1].peer
    );
    std::fs::write(group.path("peers"), list).unwrap();
    old_members[0].acquire(r#"{"ttl_ms":1000}"#);
    drop(old_members);
    let old_lease = run_old_majority(&mut group, BINARY.as_ref(), r#"{"ttl_ms":1000}"#);
    assert!(old_lease["token"].as_u64() > lease["token"].as_u64());

    group.launch(0);
    group.introduce();
    await_one_group(&group, &lease);
    let next = until_some("another lease", || {
        let body = r#"{"request_id":"once"}"#;
        let (status, next) = group.member(0).post("/v1/elections/other/acquire", body);
        (status == 200).then_some(next)
    });
    assert!(next["token"].as_u64() > old_lease["token"].as_u64());
}

#[test]
fn of_two_recoveries_the_one_with_higher_tokens_stays() {
    let (mut group, first) = recovered_group(BINARY.as_ref(), &[]);
    group.kill(0);
    group.launch(1);
    group.introduce();
    recover(group.member(1));
    let second = group.member(1).acquire(LONG_LEASE);

    // A lease of the losing side would delay its return.
    let is_second_higher = second["token"].as_u64() > first["token"].as_u64();
    let (lease, loser, lost_lease) = if is_second_higher {
        (second, 0, first)
    } else {
        (first, 1, second)
    };
    group.kill(1);
    group.launch(loser);
    group.introduce();
    let claim = json!({ "session": lost_lease["session"], "token": lost_lease["token"] });
    let claim = claim.to_string();
    until("the lease is released", || {
        let (status, _) = group
            .member(loser)
            .post("/v1/elections/jobs/resign", &claim);
        matches!(status, 200 | 409)
    });

    group.launch(1 - loser);
    group.launch(2);
    group.introduce();
    await_one_group(&group, &lease);
}

//! Groups whose members see only each other. A [`Group`] has its own peer list, and all share one secret.

use serde_json::Value;
use testing::wait::until;

use crate::members::has_metric;
use crate::support::{Group, Member};

const CONFLICT: &str = "leader_elector_group_conflict 1";

fn cluster(member: &Member) -> Value {
    member.get(member.admin, "/mgmt/v1/cluster").1
}

fn has_conflict(member: &Member) -> bool {
    has_metric(member, CONFLICT)
}

fn is_fenced(member: &Member) -> bool {
    let (status, problem) = member.post("/v1/elections/other/acquire", "{}");
    status == 503 && problem.to_string().contains("is fenced")
}

/// Adds a member of another group to the peer list.
fn add_to_list(group: &Group, outsider: &Member) {
    let list = std::fs::read_to_string(group.path("peers")).unwrap();
    let list = format!("{list}stranger={}\n", outsider.peer);
    std::fs::write(group.path("new"), list).unwrap();
    std::fs::rename(group.path("new"), group.path("peers")).unwrap();
}

#[test]
fn a_quorum_without_its_seeds_is_fenced_and_joins_their_new_group() {
    let flags = ["--follow-pods", "--grace=4s"];
    let mut old = Group::start(3, &flags);
    (3..6).for_each(|number| old.launch(number));
    (3..6).for_each(|number| old.await_ready(number));
    let old_lease = old.member(3).acquire("{}");
    for number in 0..3 {
        old.stop(number);
    }
    let survivors = [3, 4, 5].map(|number| old.member(number));
    let version =
        |member: &Member| member.get(member.http, "/v1/elections/jobs").1["version"].as_u64();

    let new = Group::start(3, &flags);
    let new_lease = new.member(0).acquire(r#"{"ttl_ms": 600000}"#);
    assert!(new_lease["token"].as_u64() > old_lease["token"].as_u64());
    assert!(survivors.into_iter().all(is_fenced));
    until("the old group has a quorum", || {
        cluster(survivors[0])["quorum"] == true
    });
    let old_version = version(survivors[0]);

    std::fs::copy(new.path("peers"), old.path("peers")).unwrap();
    for survivor in survivors {
        until("the member knows the new leader", || {
            let (_, election) = survivor.get(survivor.http, "/v1/elections/jobs");
            election["leader"]["token"] == new_lease["token"]
        });
    }
    assert!(version(survivors[0]) > old_version);
}

#[test]
fn of_two_groups_that_meet_only_the_one_with_higher_tokens_grants_leases() {
    let [older, newer] = [(); 2].map(|()| Group::start(3, &["--group=shop"]));
    let [older_lease, newer_lease] =
        [&older, &newer].map(|it| it.member(1).acquire(r#"{"ttl_ms": 600000}"#));
    assert!(!has_conflict(older.member(0)));

    add_to_list(&newer, older.member(0));
    until("the older group is fenced", || {
        (0..3).all(|it| is_fenced(older.member(it)))
    });
    assert_ne!(older.member(1).renew(&older_lease).0, 200);
    until("the newer group renews", || {
        newer.member(1).renew(&newer_lease).0 == 200
    });
    until("both groups report the conflict", || {
        has_conflict(older.member(0)) && has_conflict(newer.member(0))
    });
}

#[test]
fn only_members_with_two_different_group_names_refuse_each_other() {
    let shop = Group::start(3, &["--group=shop"]);
    let unnamed = Member::launch(&shop.path(""), 3, &["--expect=3"]);
    let blog = Member::launch(&shop.path(""), 4, &["--expect=3", "--group=blog"]);

    unnamed.acquire("{}");
    until("the refusal is logged", || {
        blog.child
            .log()
            .iter()
            .any(|line| line.contains("the same --group"))
    });
    assert!(cluster(&blog)["group"].is_null());
    assert!(!has_conflict(shop.member(0)));
}

#[test]
fn twice_the_expected_members_bootstrap_one_group() {
    let mut group = Group::prepare(3, &["--follow-pods"]);
    (0..6).for_each(|number| group.launch(number));
    group.introduce();
    for number in 0..6 {
        group.await_ready(number);
        assert_eq!(
            cluster(group.member(number))["group"],
            cluster(group.member(0))["group"]
        );
    }
}

//! Tests of a pause, with the built binary.

use testing::http;
use testing::wait::until;

use crate::support::{Group, Member};

/// A lease that cannot expire during a test.
const LONG_LEASE: &str = r#"{"ttl_ms":600000}"#;
const ACQUIRE: &str = "/v1/elections/jobs/acquire";

fn change_lifecycle(member: &Member, request: &str) {
    let response = http::post(member.admin, &format!("/mgmt/v1/lifecycle/{request}"), "").unwrap();
    assert!(matches!(response.status, 200 | 202), "{}", response.text());
}

fn leads(member: &Member) -> bool {
    member.get(member.http, "/v1/elections/jobs/is-leader").0 == 200
}

#[test]
fn a_paused_sidecar_accepts_a_resignation_and_still_votes() {
    let mut group = Group::start(3, &[]);
    let first_lease = group.member(0).acquire(LONG_LEASE);
    change_lifecycle(group.member(0), "pause?for=10m");
    until("the renewal is refused", || {
        group.member(0).renew(&first_lease).0 == 409
    });
    assert_eq!(group.member(1).post(ACQUIRE, LONG_LEASE).0, 409);
    assert_eq!(
        group.member(0).post("/resign", &first_lease.to_string()).0,
        200
    );
    let second_lease = group.member(1).acquire(LONG_LEASE);
    assert!(second_lease["token"].as_u64() > first_lease["token"].as_u64());
    assert!(!leads(group.member(0)));

    let (status, refusal) = group.member(0).post(ACQUIRE, LONG_LEASE);
    assert_eq!(status, 503);
    assert!(refusal.to_string().contains("is paused"), "{refusal}");

    // Without the third member, a majority needs the vote of the paused one.
    group.kill(2);
    until("the lease is renewed", || {
        group.member(1).renew(&second_lease).0 == 200
    });

    let member = group.member(1);
    until("the status names the leader and the missing member", || {
        let (_, status) = member.get(member.admin, "/mgmt/v1/status");
        let tables = &status["service"]["tables"];
        let first_member = &tables[1]["rows"][0];
        tables[0]["rows"][0]["cells"][1] == "app-1 (this sidecar)"
            && first_member["cells"][0] == "app-2"
            && first_member["level"] == "trouble"
    });
}

#[test]
fn the_sidecar_campaigns_again_when_the_pause_has_ended_by_itself() {
    let group = Group::start(2, &["--mode=auto"]);
    let member = group.member(0);
    change_lifecycle(group.member(1), "pause?for=10m");
    until("the sidecar leads", || leads(member));
    change_lifecycle(member, "pause?for=10m");
    until("the lease is released", || !leads(member));

    change_lifecycle(member, "pause?for=50ms");
    until("the sidecar leads again", || leads(member));
}

#[test]
fn a_drain_that_ends_a_pause_allows_no_leases() {
    let group = Group::start(2, &["--grace=1h", "--pre-drain=30m"]);
    let member = group.member(0);
    change_lifecycle(member, "pause?for=10m");
    member.child.logged("paused: no new work is started");
    change_lifecycle(member, "drain");
    member.child.logged("the pause has ended");

    until("the drain is the reason for refusals", || {
        let (status, refusal) = member.post(ACQUIRE, LONG_LEASE);
        assert_eq!(status, 503, "{refusal}");
        refusal.to_string().contains("shutting down")
    });
    change_lifecycle(member, "undrain");
    member.acquire(LONG_LEASE);
}

//! Tests of the endpoints for operators.

use leader_elector::IMAGE;
use leader_elector::api::admin;
use management::{Builder, Handle, SharedArgs};

use crate::support::{Connection, Reply, Sidecar, one};

/// Starts a management interface with the endpoints of the sidecar.
pub(crate) fn management_of(sidecar: &Sidecar) -> Handle {
    let mut shared = SharedArgs::defaults(&IMAGE);
    shared.probe_addr = ([127, 0, 0, 1], 0).into();
    shared.admin_addr = ([127, 0, 0, 1], 0).into();
    let handle = Builder::detached(IMAGE, &shared).unwrap().start().unwrap();
    let runtime = tokio::runtime::Handle::current();
    admin::add_to(&handle, sidecar.agent.clone(), runtime);
    handle
}

pub(crate) async fn call(handle: &Handle, method: &str, path: &str, body: &str) -> Reply {
    // `curl -d` sends this type.
    let headers = [
        ("Content-Type", "application/x-www-form-urlencoded"),
        ("X-Mgmt", "1"),
    ];
    Connection::open(handle.admin_addr())
        .await
        .call(method, &format!("/mgmt/v1{path}"), &headers, body)
        .await
}

#[tokio::test]
async fn the_group_is_shown_and_members_are_listed() {
    let (_store, sidecar) = one().await;
    let handle = management_of(&sidecar);
    let cluster = call(&handle, "GET", "/cluster", "").await;
    assert_eq!(
        (cluster.status, cluster.json()["backend"].as_str()),
        (200, Some("single"))
    );
    assert_eq!(cluster.json()["quorum"], true);
    let members = call(&handle, "GET", "/cluster/members", "").await;
    assert_eq!(members.json()[0]["name"], "solo");
    let reply = call(&handle, "DELETE", "/cluster/members/solo", "").await;
    assert_eq!(reply.status, 501, "{}", reply.body);
    assert_eq!(
        call(&handle, "DELETE", "/cluster/members/a%20b", "")
            .await
            .status,
        422
    );
}

#[tokio::test]
async fn a_transfer_without_a_candidate_explains_what_to_send() {
    let (_store, sidecar) = one().await;
    let handle = management_of(&sidecar);
    sidecar.lead("jobs", "").await;
    for body in ["", "{}"] {
        let reply = call(&handle, "POST", "/elections/jobs/transfer", body).await;
        assert_eq!(reply.status, 400, "{}", reply.body);
        for part in ["missing field `to`", "name the waiting candidate"] {
            assert!(reply.body.contains(part), "{}", reply.body);
        }
    }
    for (status, body) in [(400, "x"), (422, r#"{"to":"a b"}"#)] {
        let reply = call(&handle, "POST", "/elections/jobs/transfer", body).await;
        assert_eq!(reply.status, status, "{body}");
    }
    assert!(sidecar.leads("jobs").await);
}

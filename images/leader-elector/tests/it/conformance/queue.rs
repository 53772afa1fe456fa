//! Tests of waiting candidates.

use std::time::Duration;

use leader_elector::agent::{Agent, Candidacy, TransferRefusal, TransferStart};
use leader_elector::backend::{Claim, Failure};
use raft_leases::Boottime;
use tokio::time::sleep;

use super::{
    BackgroundRequest, Deployment, SHORT, lease_request, renew, resign, short_request, take,
    until_waiting, wait_until, waits,
};
use crate::support::config;

pub(crate) async fn a_waiting_candidate_gets_a_resigned_lease<P: Deployment>(place: &mut P) {
    let [a, b] = place.sidecars();
    let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
    let waiting = waits(&b, lease_request("e", "b", 2));
    until_waiting(place, "e", 1).await;
    resign(&a, "e", &first).await.unwrap();
    let second = waiting.end().await.unwrap();
    assert_eq!(&*second.lease.holder, "b");
    assert!(second.lease.token > first.lease.token);
    renew(&a, "e", &second).await.unwrap();
}

pub(crate) async fn a_waiting_candidate_gets_an_expired_lease<P: Deployment>(place: &mut P) {
    let [a, b] = place.sidecars();
    let acquire = short_request("e", "a", 1);
    let first = take(&a, acquire).await.unwrap();
    let mut waiting = lease_request("e", "b", 2);
    // The candidate stays in the queue for longer than its time to live.
    waiting.ttl = SHORT;
    let mut waiting = waits(&b, waiting);
    let mut last = first.since;
    while Boottime::now() < first.since + SHORT * 2 {
        match renew(&a, "e", &first).await {
            Ok(grant) => last = grant.since,
            // This machine was too slow, but the rest of the test is still valid.
            Err(Failure::Lost(_)) => break,
            Err(failure) => panic!("{failure:?}"),
        }
        assert!(!waiting.has_ended() || Boottime::now() >= last + SHORT);
        sleep(SHORT / 10).await;
    }
    if waiting.has_ended() {
        return;
    }
    let second = waiting.end().await.unwrap();
    assert!(Boottime::now() >= last + SHORT, "the lease ran out first");
    assert!(second.lease.token > first.lease.token);
}

pub(crate) async fn a_candidate_that_stops_waiting_gets_no_lease<P: Deployment>(place: &mut P) {
    let [a, b] = place.sidecars();
    let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
    let waiting = waits(&b, lease_request("e", "b", 2));
    until_waiting(place, "e", 1).await;
    drop(waiting);
    until_waiting(place, "e", 0).await;
    resign(&a, "e", &first).await.unwrap();
    wait_until("another candidate gets the lease", async || {
        take(&a, lease_request("e", "c", 3)).await.is_ok()
    })
    .await;
}

pub(crate) async fn waiting_ends_in_time<P: Deployment>(place: &mut P) {
    let [a, b] = place.sidecars();
    let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
    let result = b
        .acquire(lease_request("e", "b", 2), Duration::from_millis(300))
        .await;
    let Err(Failure::Held { leader, .. }) = result else {
        panic!("{result:?}")
    };
    assert_eq!(leader.token, first.lease.token);
    resign(&a, "e", &first).await.unwrap();
    wait_until("the next candidate gets the lease", async || {
        take(&a, lease_request("e", "c", 3)).await.is_ok()
    })
    .await;
}

/// Lets three candidates enter the queue, one after the other.
async fn three_wait<P: Deployment>(
    place: &P,
    priorities: [i64; 3],
) -> [BackgroundRequest<Result<leader_elector::backend::Grant, Failure>>; 3] {
    let [a, b] = place.sidecars();
    let mut started = Vec::new();
    for (index, priority) in priorities.into_iter().enumerate() {
        let name = ["b", "c", "d"][index];
        let mut acquire = lease_request("e", name, 2 + index as u64);
        acquire.priority = priority;
        started.push(waits(if index == 1 { &b } else { &a }, acquire));
        until_waiting(place, "e", index + 1).await;
    }
    started.try_into().ok().unwrap()
}

pub(crate) async fn the_first_goes_first<P: Deployment>(place: &mut P) {
    if place.waiting("e").await.is_none() {
        return;
    }
    let [a, _] = place.sidecars();
    let mut holder = take(&a, lease_request("e", "a", 1)).await.unwrap();
    for waiting in three_wait(place, [0; 3]).await {
        resign(&a, "e", &holder).await.unwrap();
        let next = waiting.end().await.unwrap();
        assert!(next.lease.token > holder.lease.token);
        holder = next;
    }
}

pub(crate) async fn priority_goes_before_waiting_time<P: Deployment>(place: &mut P) {
    if place.waiting("e").await.is_none() {
        return;
    }
    let [a, _] = place.sidecars();
    let mut holder = take(&a, lease_request("e", "a", 1)).await.unwrap();
    let [b, c, d] = three_wait(place, [-1, 7, 0]).await;
    for (waiting, name) in [(c, "c"), (d, "d"), (b, "b")] {
        resign(&a, "e", &holder).await.unwrap();
        holder = waiting.end().await.unwrap();
        assert_eq!(&*holder.lease.holder, name);
    }
}

pub(crate) async fn a_successor_is_chosen<P: Deployment>(place: &mut P) {
    if place.waiting("e").await.is_none() {
        return;
    }
    let [a, b] = place.sidecars();
    let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
    let [before, chosen, _after] = three_wait(place, [0; 3]).await;
    a.resign(Claim::of(&"e".into(), &first.lease), Some("c".into()))
        .await
        .unwrap();
    let second = chosen.end().await.unwrap();
    assert_eq!(&*second.lease.holder, "c");
    resign(&b, "e", &second).await.unwrap();
    assert_eq!(&*before.end().await.unwrap().lease.holder, "b");
}

pub(crate) async fn a_transfer_reaches_its_successor_or_changes_nothing<P: Deployment>(
    place: &mut P,
) {
    let [a, b] = place.sidecars();
    let election = "e".into();
    let agent = Agent::new(a, config("a"));
    let candidacy = Candidacy {
        election: "e".into(),
        ..Candidacy::default()
    };
    let lease = agent.acquire(candidacy).await.unwrap().lease;
    let claim = Claim::of(&election, &lease);

    let refusal = agent.transfer(&election, &"c".into()).await.unwrap_err();
    agent.renew(claim).await.unwrap();
    if b.name() == "kubernetes" {
        assert_eq!(refusal, TransferRefusal::NoQueue("kubernetes"));
        return;
    }
    assert_eq!(refusal, TransferRefusal::NotWaiting("c".into()));

    let mut candidates = Vec::new();
    for (name, session) in [("b", 2), ("c", 3)] {
        candidates.push(waits(&b, lease_request("e", name, session)));
        wait_until("the candidate waits", async || {
            b.is_waiting(&election, &name.into()).await == Ok(true)
        })
        .await;
    }
    let start = agent.transfer(&election, &"c".into()).await;
    let Ok(TransferStart::Begun(transfer)) = start else {
        panic!("{start:?}")
    };
    agent.resign(claim, None).await.unwrap();
    let new_lease = transfer.end().await.unwrap().lease.unwrap();
    let grant = candidates.pop().unwrap().end().await.unwrap();
    assert_eq!(grant.lease, new_lease);
}

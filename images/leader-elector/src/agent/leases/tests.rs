//! Tests of deadlines, without a clock.

use super::*;

const TTL: Duration = Duration::from_secs(10);
const NONE: Duration = Duration::ZERO;

fn at(ms: u64) -> Boottime {
    Boottime(Duration::from_millis(ms))
}

fn election() -> Arc<str> {
    "e".into()
}

fn grant(session: u64, token: u64, since: u64) -> Grant {
    let session = Session(session);
    let lease = Lease {
        holder: "a".into(),
        session,
        token: FencingToken(token),
        ttl: TTL,
        metadata: None,
    };
    Grant {
        lease,
        since: at(since),
    }
}

#[test]
fn the_deadline_counts_from_before_the_request_was_sent() {
    let mut leases = Leases::default();
    // Sent at 1000, confirmed at 4000.
    let confirmation = leases.confirm(at(4000), &election(), grant(1, 7, 1000));
    assert_eq!(confirmation.held_lease.unwrap().deadline, at(10_000));
    assert!(confirmation.is_new);
    assert_eq!(
        leases
            .held_lease(at(9999), "e")
            .unwrap()
            .valid_for(at(9999))
            .as_millis(),
        1
    );
    assert_eq!(leases.held_lease(at(10_000), "e"), None);
}

#[test]
fn a_grant_that_arrives_after_its_deadline_is_ignored() {
    let mut leases = Leases::default();
    assert_eq!(
        leases.confirm(at(9000), &election(), grant(1, 7, 0)),
        Confirmation::default()
    );
    assert!(leases.is_empty());
}

#[test]
fn responses_out_of_order_do_not_shorten_the_deadline() {
    let mut leases = Leases::default();
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    leases.confirm(at(3000), &election(), grant(1, 7, 3000));
    let late = leases.confirm(at(3500), &election(), grant(1, 7, 1000));
    assert_eq!(late.held_lease.unwrap().deadline, at(12_000));
    assert!(!late.is_new);
    // An older lease of the same election.
    assert_eq!(
        leases.confirm(at(3500), &election(), grant(9, 6, 3400)),
        Confirmation::default()
    );
    assert_eq!(
        leases.held_lease(at(3500), "e").unwrap().lease.token,
        FencingToken(7)
    );
}

#[test]
fn a_renewal_confirmed_after_a_resignation_does_not_restore_the_lease() {
    let mut leases = Leases::default();
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    assert!(leases.resign("e", Session(1), FencingToken(7)).is_some());
    assert_eq!(
        leases.confirm(at(100), &election(), grant(1, 7, 50)),
        Confirmation::default()
    );
    assert_eq!(leases.held_lease(at(100), "e"), None);
    assert!(leases.has_resigned(Session(1), FencingToken(7)));
}

#[test]
fn resigning_another_candidacy_keeps_the_lease() {
    let mut leases = Leases::default();
    leases.confirm(at(0), &election(), grant(2, 8, 0));
    assert_eq!(leases.resign("e", Session(1), FencingToken(7)), None);
    assert_eq!(
        leases.end_lease(at(0), "e", Session(1), FencingToken(8)),
        None
    );
    assert_eq!(
        leases.end_lease(at(0), "e", Session(2), FencingToken(7)),
        None
    );
    assert!(leases.held_lease(at(0), "e").is_some());
}

#[test]
fn a_later_lease_of_the_same_election_displaces_the_earlier_one() {
    let mut leases = Leases::default();
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    let confirmation = leases.confirm(at(100), &election(), grant(2, 8, 50));
    assert!(confirmation.is_new);
    let loss = confirmation.earlier_lease.unwrap();
    assert!(loss.is_over && loss.held_lease.lease.token == FencingToken(7));
    assert_eq!(leases.len(), 1);
}

#[test]
fn the_end_of_a_lease_is_announced_at_the_margin_and_reported_once() {
    let mut leases = Leases::default();
    let margin = Duration::from_secs(2);
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    assert_eq!(leases.next_deadline(margin), Some(at(7000)));
    assert!(leases.expire(at(6999), margin).is_empty());
    let announced_losses = leases.expire(at(7000), margin);
    assert!(matches!(
        &announced_losses[..],
        [Loss { is_over: false, .. }]
    ));
    assert_eq!(leases.next_deadline(margin), Some(at(9000)));
    assert!(leases.expire(at(8000), margin).is_empty());
    assert!(
        leases.held_lease(at(8999), "e").is_some(),
        "an announced end has not come yet"
    );
    let final_losses = leases.expire(at(9000), margin);
    assert!(matches!(&final_losses[..], [Loss { is_over: true, .. }]));
    assert!(leases.expire(at(9000), margin).is_empty());
    assert_eq!(leases.next_deadline(margin), None);
    assert!(leases.is_over(Session(1), FencingToken(7)));
    // The backend had not ended the lease, and a renewal was successful after all.
    assert!(
        leases
            .confirm(at(9500), &election(), grant(1, 7, 9400))
            .is_new
    );
    assert!(!leases.is_over(Session(1), FencingToken(7)));
}

#[test]
fn a_renewal_within_the_margin_takes_the_announcement_back() {
    let mut leases = Leases::default();
    let margin = Duration::from_secs(2);
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    assert_eq!(leases.expire(at(7500), margin).len(), 1);
    assert!(
        leases
            .confirm(at(8000), &election(), grant(1, 7, 7900))
            .is_prolonged
    );
    assert!(
        !leases
            .confirm(at(8000), &election(), grant(1, 7, 7900))
            .is_prolonged
    );
    assert_eq!(leases.next_deadline(margin), Some(at(14_900)));
    assert_eq!(leases.expire(at(14_900), margin).len(), 1);
}

fn view(version: u64, session_and_token: Option<(u64, u64)>) -> View {
    let lease = session_and_token.map(|(session, token)| grant(session, token, 0).lease);
    View {
        lease,
        version,
        observed: at(0),
    }
}

#[test]
fn a_view_ends_a_lease_only_if_it_is_newer_than_the_grant() {
    let ours = (Session(1), FencingToken(7));
    let leases_with_ours = || {
        let mut leases = Leases::default();
        leases.confirm(at(0), &election(), grant(1, 7, 0));
        leases
    };
    let mut leases = leases_with_ours();
    assert_eq!(
        leases.compare(at(1), "e", ours, &view(3, None)),
        LeaseCheck::Unsure
    );
    assert_eq!(
        leases.compare(at(1), "e", ours, &view(3, Some((9, 6)))),
        LeaseCheck::Unsure
    );
    assert_eq!(
        leases.compare(at(1), "e", ours, &view(5, Some((1, 7)))),
        LeaseCheck::Holds
    );
    assert_eq!(
        leases.compare(at(1), "e", ours, &view(3, None)),
        LeaseCheck::Holds,
        "a view that is older than the last one says nothing about the lease"
    );
    assert_eq!(
        leases.compare(at(1), "e", ours, &view(5, None)),
        LeaseCheck::Unsure,
        "changes in one log entry share their version, so the lease may be newer than this view"
    );
    assert!(leases.held_lease(at(1), "e").is_some());
    let over = leases.compare(at(1), "e", ours, &view(6, None));
    assert!(matches!(over, LeaseCheck::Over(Loss { is_over: true, .. })));
    assert!(leases.is_empty() && leases.is_over(Session(1), FencingToken(7)));
    assert_eq!(
        leases.compare(at(1), "e", ours, &view(6, None)),
        LeaseCheck::Gone
    );
    // A higher token ends the lease, whatever was seen before.
    let mut leases = leases_with_ours();
    assert!(matches!(
        leases.compare(at(1), "e", ours, &view(1, Some((2, 8)))),
        LeaseCheck::Over(_)
    ));
}

#[test]
fn a_response_that_arrives_after_the_end_does_not_restore_the_lease() {
    let mut leases = Leases::default();
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    assert!(
        leases
            .end_lease(at(100), "e", Session(1), FencingToken(7))
            .is_some()
    );
    assert_eq!(
        leases.confirm(at(120), &election(), grant(1, 7, 50)),
        Confirmation::default()
    );
    // The response to a later request is newer.
    assert!(
        leases
            .confirm(at(150), &election(), grant(1, 7, 130))
            .is_new
    );
    assert!(!leases.is_over(Session(1), FencingToken(7)));
}

#[test]
fn time_that_passed_in_suspend_counts() {
    let mut leases = Leases::default();
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    // The machine has slept for an hour.
    assert_eq!(leases.held_lease(at(3_600_000), "e"), None);
    assert_eq!(leases.expire(at(3_600_000), NONE).len(), 1);
}

#[test]
fn the_holder_stops_before_any_replica_may_expire_the_lease() {
    // The clock of the holder is 5 % slow, and that of the replica 5 % fast. In true time, the deadline
    // of the holder is ttl * 0.9 / 0.95, and the replica waits for ttl / 1.05.
    let ttl = TTL.as_secs_f64();
    let holder = deadline(at(0), TTL).0.as_secs_f64() / 0.95;
    let replica = ttl / 1.05;
    assert!(holder < replica, "{holder} is not before {replica}");
}

#[test]
fn a_withdrawn_lease_keeps_its_deadline_and_is_announced_once() {
    let mut leases = Leases::default();
    leases.confirm(at(0), &election(), grant(1, 7, 0));
    assert_eq!(
        leases.withdraw(&election(), Session(1), FencingToken(6)),
        None
    );
    let withdrawal = leases
        .withdraw(&election(), Session(1), FencingToken(7))
        .unwrap();
    assert_eq!(withdrawal.held_lease.deadline, at(9000));
    assert!(!withdrawal.was_announced);
    assert_eq!(
        leases.withdraw(&election(), Session(1), FencingToken(7)),
        None
    );

    // The response to a renewal that was sent before the withdrawal.
    let late = leases.confirm(at(3500), &election(), grant(1, 7, 3000));
    assert_eq!(late, Confirmation::default());
    assert_eq!(leases.expire(at(8999), TTL), []);
    assert_eq!(leases.expire(at(9000), TTL).len(), 1);
    let after_the_end = leases.confirm(at(9100), &election(), grant(1, 7, 9050));
    assert_eq!(after_the_end, Confirmation::default());
}

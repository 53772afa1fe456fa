//! Tests of candidates, without a clock.

use super::*;

const TTL: Duration = Duration::from_secs(6);

fn at(ms: u64) -> Boottime {
    Boottime(Duration::from_millis(ms))
}

fn candidate() -> Campaign {
    let mut campaign = Campaign::new(TTL);
    campaign.set_candidate(at(0), true);
    campaign
}

#[test]
fn a_candidate_waits_until_the_application_is_healthy() {
    let mut campaign = Campaign::new(TTL);
    assert_eq!(campaign.next(at(0)), Step::Wait(None));
    campaign.set_candidate(at(1), true);
    assert_eq!(campaign.next(at(1)), Step::Acquire);
}

#[test]
fn a_lease_is_renewed_every_third_of_its_time_to_live() {
    let mut campaign = candidate();
    campaign.elected(at(100), at(100));
    assert_eq!(campaign.next(at(2099)), Step::Wait(Some(at(2100))));
    assert_eq!(campaign.next(at(2100)), Step::Renew);
    campaign.elected(at(2150), at(2150));
    assert_eq!(campaign.next(at(2150)), Step::Wait(Some(at(4150))));
}

#[test]
fn a_slow_renewal_is_followed_by_the_next_one_sooner() {
    let mut campaign = candidate();
    campaign.elected(at(0), at(1000));
    assert_eq!(campaign.next(at(1000)), Step::Wait(Some(at(2000))));
    // Each response takes longer than the usual pause.
    campaign.elected(at(2000), at(5000));
    assert_eq!(campaign.next(at(5000)), Step::Wait(Some(at(5600))));
}

#[test]
fn a_failed_renewal_is_repeated_before_the_deadline() {
    let mut campaign = candidate();
    campaign.elected(at(0), at(0));
    campaign.not_renewed(at(2000));
    assert_eq!(campaign.next(at(2599)), Step::Wait(Some(at(2600))));
    assert_eq!(campaign.next(at(2600)), Step::Renew);
}

#[test]
fn an_unhealthy_application_resigns_and_is_a_candidate_again_later() {
    let mut campaign = candidate();
    campaign.elected(at(0), at(0));
    campaign.set_candidate(at(10), false);
    assert_eq!(campaign.next(at(10)), Step::Resign);
    campaign.resigned();
    assert_eq!(campaign.next(at(20)), Step::Wait(None));
    campaign.set_candidate(at(30), true);
    assert_eq!(campaign.next(at(30)), Step::Acquire);
}

#[test]
fn failures_back_off_up_to_a_tenth_of_the_time_to_live() {
    let mut campaign = candidate();
    let mut pauses = Vec::new();
    for _ in 0..5 {
        campaign.failed(at(0));
        let Step::Wait(Some(until)) = campaign.next(at(0)) else {
            panic!("expected a pause")
        };
        pauses.push(until.0.as_millis());
    }
    assert_eq!(pauses, [100, 200, 400, 600, 600]);
    campaign.elected(at(0), at(0));
    campaign.lost(at(0));
    assert_eq!(campaign.next(at(0)), Step::Wait(Some(at(100))));
}

#[test]
fn a_candidate_joins_the_queue_again_at_once() {
    let mut campaign = candidate();
    campaign.not_elected();
    assert_eq!(campaign.next(at(0)), Step::Acquire);
}

#[test]
fn health_takes_one_success_to_begin_and_some_failures_to_end() {
    let mut health = Health::new(3);
    let checks = [
        false, true, false, false, true, false, false, false, false, true,
    ];
    let states: Vec<bool> = checks
        .iter()
        .map(|passed| health.observe(*passed))
        .collect();
    let expected = [
        false, true, true, true, true, true, true, false, false, true,
    ];
    assert_eq!(states, expected);
}

use jiff::tz::TimeZone;

use super::*;

const TTL: Duration = Duration::from_secs(30);
const YEAR: i64 = 365 * 24 * 3600;

fn each_minute() -> Schedule {
    Schedule::parse("* * * * *", TimeZone::UTC).unwrap()
}

fn wall(seconds: i64) -> Timestamp {
    Timestamp::from_second(seconds).unwrap()
}

fn boot(seconds: i64) -> Boottime {
    Boottime(Duration::from_secs(seconds.unsigned_abs()))
}

fn at(seconds: i64) -> Now {
    Now {
        wall: wall(seconds),
        boot: boot(seconds),
    }
}

fn until(end: i64) -> Option<Validity> {
    Some(Validity {
        end: boot(end),
        ttl: TTL,
    })
}

fn skipped(first: i64, count: u64, reason: SkipReason) -> Option<Skipped> {
    Some(Skipped {
        first: wall(first),
        count,
        reason,
    })
}

#[test]
fn a_new_leader_names_the_times_of_a_failover_and_starts_only_later_ones() {
    let schedule = each_minute();
    let mut planner = Planner::new(&schedule, wall(0));
    planner.note_other_leader(wall(61));
    let mut after_resignation = planner.clone();

    let missed = planner.take_over(wall(180), Predecessor::Unknown);
    assert_eq!(missed, skipped(120, 2, SkipReason::Failover));
    assert_eq!(planner.decide(at(180), until(207)), Decision::default());
    assert_eq!(planner.decide(at(240), until(267)).start, Some(wall(240)));

    assert_eq!(
        after_resignation.take_over(wall(180), Predecessor::Resigned),
        None
    );
    assert_eq!(after_resignation.next_due(), Some(wall(240)));
}

#[test]
fn a_due_time_waits_for_a_renewal_while_the_lease_is_short() {
    let schedule = each_minute();
    let mut planner = Planner::new(&schedule, wall(0));
    assert_eq!(planner.decide(at(60), until(68)), Decision::default());
    assert_eq!(planner.decide(at(61), until(70)).start, Some(wall(60)));
    assert_eq!(planner.resign_at(), boot(73));
}

#[test]
fn the_hold_ends_before_the_next_minute_and_a_lock_needs_none() {
    let schedule = each_minute();
    let mut planner = Planner::new(&schedule, wall(0));
    let long_lease = Validity {
        end: boot(3600),
        ttl: Duration::from_hours(1),
    };
    planner.decide(at(60), Some(long_lease));
    assert_eq!(planner.resign_at(), boot(90));

    planner.decide(at(120), None);
    assert_eq!(planner.resign_at(), boot(120));
}

#[test]
fn after_a_stall_only_the_last_due_time_starts() {
    let schedule = each_minute();
    let decision = Planner::new(&schedule, wall(0)).decide(at(190), None);
    assert_eq!(decision.start, Some(wall(180)));
    assert_eq!(decision.skipped, skipped(60, 2, SkipReason::Late));

    let daily = Schedule::parse("@daily", TimeZone::UTC).unwrap();
    let decision = Planner::new(&daily, wall(0)).decide(at(28 * 3600), None);
    assert_eq!(decision.start, None);
    assert_eq!(decision.skipped, skipped(24 * 3600, 1, SkipReason::Late));
}

#[test]
fn a_step_back_repeats_nothing_but_a_corrected_clock_is_followed() {
    let schedule = each_minute();
    let mut planner = Planner::new(&schedule, wall(7000));
    assert_eq!(planner.decide(at(7020), None).start, Some(wall(7020)));
    for seconds in [0, 6960, 7020] {
        assert_eq!(planner.decide(at(seconds), None), Decision::default());
    }

    let decision = planner.decide(at(YEAR), None);
    assert_eq!(decision.skipped, skipped(7080, COUNT_MAX, SkipReason::Late));
    assert_eq!(planner.decide(at(7100), None), Decision::default());
    assert_eq!(planner.decide(at(7140), None).start, Some(wall(7140)));
}

#[test]
fn a_leader_that_wakes_after_its_lease_leaves_later_times_to_its_successor() {
    let schedule = each_minute();
    let mut planner = Planner::new(&schedule, wall(0));
    let result = planner.skip(at(600), until(70), SkipReason::Stopping);
    assert_eq!(result, skipped(60, 1, SkipReason::Stopping));
    assert_eq!(planner.next_due(), Some(wall(120)));
}

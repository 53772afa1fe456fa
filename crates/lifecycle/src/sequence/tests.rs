//! Tests the lifecycle state machine with requests, signals and deadlines in different orders.

use super::machine::*;
use super::*;

const fn ms(value: u64) -> Duration {
    Duration::from_millis(value)
}

fn busy(in_flight: u64) -> Load {
    Load {
        in_flight,
        taken: 0,
    }
}

fn running(grace: u64, kubernetes: bool) -> Machine {
    let mut machine = Machine::new(Plan::new(ms(grace), None, kubernetes));
    assert_eq!(machine.apply(ms(0), Request::Started), Ok(Applied::Now));
    machine
}

/// Advances the time of a process that has no work from `now` on. Returns the first step other than a timed wait, and
/// the time of that step.
fn idle_from(machine: &mut Machine, mut now: Duration) -> (Step, Duration) {
    loop {
        match machine.next(now, Load::default()) {
            Step::Wait(Some(until)) => now = until,
            step => return (step, now),
        }
    }
}

#[test]
fn the_grace_is_split_into_pre_drain_drain_and_margin() {
    let shown = |grace, kubernetes| {
        let plan = Plan::new(ms(grace), None, kubernetes);
        assert_eq!(plan.grace(), ms(grace));
        (plan.pre_drain_s, plan.drain_s, plan.margin_s)
    };
    assert_eq!(shown(30_000, false), (0.0, 28.0, 2.0));
    assert_eq!(shown(30_000, true), (5.0, 23.0, 2.0));
    assert_eq!(shown(10_000, true), (2.5, 6.5, 1.0));
    assert_eq!(shown(100, true), (0.025, 0.065, 0.01));
}

#[test]
fn an_idle_process_stops_soon() {
    let mut machine = running(30_000, false);
    assert_eq!(machine.next(ms(1), busy(0)), Step::Wait(None));
    assert_eq!(machine.apply(ms(5), Request::StopSignal), Ok(Applied::Now));
    assert_eq!(machine.state(), State::Draining);
    assert_eq!(machine.next(ms(5), busy(0)), Step::StopAccepting);
    let closed = (Step::Close { in_flight: 0 }, ms(85));
    assert_eq!(idle_from(&mut machine, ms(5)), closed);
    assert_eq!(
        machine.next(ms(86), busy(0)),
        Step::Finish(ExitReason::Stopped { in_flight: 0 })
    );
    assert_eq!(machine.state(), State::Stopped);
}

#[test]
fn work_in_flight_is_awaited_until_the_drain_deadline() {
    let mut machine = running(1_000, true);
    machine.apply(ms(0), Request::Shutdown).unwrap();
    assert_eq!(machine.next(ms(0), busy(3)), Step::Wait(Some(ms(250))));
    assert_eq!(
        machine.next(ms(249), busy(0)),
        Step::Wait(Some(ms(250))),
        "idle, yet accepting"
    );
    assert_eq!(machine.next(ms(250), busy(3)), Step::StopAccepting);
    assert_eq!(machine.next(ms(250), busy(3)), Step::Wait(Some(ms(270))));
    assert_eq!(machine.next(ms(890), busy(3)), Step::Wait(Some(ms(900))));
    assert_eq!(machine.next(ms(900), busy(2)), Step::Close { in_flight: 2 });
    assert_eq!(
        machine.next(ms(901), busy(0)),
        Step::Finish(ExitReason::Stopped { in_flight: 2 })
    );
}

#[test]
fn the_second_signal_skips_the_pre_drain_and_the_third_aborts() {
    let mut machine = running(30_000, true);
    machine.apply(ms(0), Request::StopSignal).unwrap();
    assert_eq!(machine.next(ms(1), busy(1)), Step::Wait(Some(ms(5_000))));
    machine.apply(ms(2), Request::StopSignal).unwrap();
    assert_eq!(machine.next(ms(2), busy(1)), Step::StopAccepting);
    assert_eq!(machine.next(ms(2), busy(1)), Step::Wait(Some(ms(22))));
    machine.apply(ms(3), Request::StopSignal).unwrap();
    assert_eq!(
        machine.next(ms(3), busy(1)),
        Step::Finish(ExitReason::Aborted)
    );
    assert_eq!(ExitReason::Aborted.code(), 1);
}

#[test]
fn a_signal_after_a_posted_shutdown_is_the_first_signal() {
    let mut machine = running(30_000, true);
    machine.apply(ms(0), Request::Shutdown).unwrap();
    assert_eq!(
        machine.apply(ms(1), Request::StopSignal),
        Ok(Applied::Already)
    );
    assert_eq!(machine.next(ms(1), busy(1)), Step::Wait(Some(ms(5_000))));
}

#[test]
fn a_drain_is_undone_and_done_again() {
    let mut machine = running(30_000, false);
    assert_eq!(machine.apply(ms(0), Request::Drain), Ok(Applied::Now));
    assert_eq!(machine.apply(ms(0), Request::Drain), Ok(Applied::Already));
    assert_eq!(machine.next(ms(0), busy(1)), Step::StopAccepting);
    assert_eq!(
        machine.next(ms(0), busy(0)),
        Step::Wait(None),
        "a drain does not exit"
    );
    assert_eq!(machine.apply(ms(9), Request::Undrain), Ok(Applied::Now));
    assert_eq!(machine.state(), State::Running);
    assert_eq!(machine.next(ms(9), busy(0)), Step::Undrain);
    machine.undrained(ms(9), true);
    assert_eq!(machine.next(ms(9), busy(0)), Step::Wait(None));
    machine.apply(ms(10), Request::Drain).unwrap();
    machine.apply(ms(50), Request::Shutdown).unwrap();
    assert_eq!(machine.next(ms(50), busy(0)), Step::StopAccepting);
    let closed = (Step::Close { in_flight: 0 }, ms(130));
    assert_eq!(idle_from(&mut machine, ms(50)), closed);
}

#[test]
fn the_pre_drain_counts_from_the_drain_not_from_the_shutdown() {
    let mut machine = running(30_000, true);
    machine.apply(ms(0), Request::Drain).unwrap();
    machine.apply(ms(4_500), Request::Shutdown).unwrap();
    assert_eq!(
        machine.next(ms(4_500), busy(1)),
        Step::Wait(Some(ms(5_000)))
    );
}

#[test]
fn the_pre_drain_lasts_its_whole_time_without_any_work() {
    let mut machine = running(30_000, true);
    machine.apply(ms(0), Request::Shutdown).unwrap();
    for now in [0, 1_500, 4_999] {
        let step = machine.next(ms(now), Load::default());
        assert_eq!(step, Step::Wait(Some(ms(5_000))), "after {now} ms");
    }
    assert_eq!(
        machine.next(ms(5_000), Load::default()),
        Step::StopAccepting
    );
}

#[test]
fn the_pre_drain_can_be_chosen() {
    let plan = |pre_drain| Plan::new(ms(10_000), Some(ms(pre_drain)), false);
    assert_eq!((plan(3_000).pre_drain_s, plan(3_000).drain_s), (3.0, 6.0));
    assert_eq!(
        (plan(20_000).pre_drain_s, plan(20_000).drain_s),
        (9.0, 0.0),
        "within the grace"
    );
}

#[test]
fn a_failed_undrain_is_retried_until_it_succeeds() {
    let mut machine = running(30_000, false);
    machine.apply(ms(0), Request::Drain).unwrap();
    assert_eq!(machine.next(ms(0), busy(0)), Step::StopAccepting);
    machine.apply(ms(10), Request::Undrain).unwrap();
    assert_eq!(machine.next(ms(10), busy(0)), Step::Undrain);
    machine.undrained(ms(10), false);
    assert!(!machine.accepting());
    assert_eq!(machine.next(ms(10), busy(0)), Step::Wait(Some(ms(210))));
    assert_eq!(machine.next(ms(210), busy(0)), Step::Undrain);
    machine.apply(ms(211), Request::Shutdown).unwrap();
    let closed = (Step::Close { in_flight: 0 }, ms(291));
    assert_eq!(idle_from(&mut machine, ms(211)), closed, "nothing to stop");
}

#[test]
fn requests_that_do_not_fit_the_state_are_conflicts() {
    let mut machine = running(30_000, false);
    let error = machine.apply(ms(0), Request::Undrain).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot undrain: the process is not draining"
    );
    machine.apply(ms(0), Request::Shutdown).unwrap();
    assert_eq!(
        machine.apply(ms(0), Request::Shutdown),
        Ok(Applied::Already)
    );
    let error = machine.apply(ms(0), Request::Undrain).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot undrain: the process is shutting down"
    );
    assert_eq!(
        machine
            .apply(ms(0), Request::Drain)
            .unwrap_err()
            .to_string(),
        "cannot drain: the process is shutting down"
    );
}

#[test]
fn starting_has_no_pre_drain() {
    let mut machine = Machine::new(Plan::new(ms(30_000), None, true));
    machine.apply(ms(0), Request::StopSignal).unwrap();
    assert_eq!(machine.next(ms(0), busy(0)), Step::StopAccepting);
    let closed = (Step::Close { in_flight: 0 }, ms(80));
    assert_eq!(idle_from(&mut machine, ms(0)), closed);
}

#[test]
fn a_request_that_is_read_late_is_awaited() {
    let mut machine = running(30_000, false);
    machine.apply(ms(0), Request::Shutdown).unwrap();
    assert_eq!(machine.next(ms(0), busy(0)), Step::StopAccepting);
    assert_eq!(machine.next(ms(0), busy(0)), Step::Wait(Some(ms(20))));
    assert_eq!(machine.next(ms(60), busy(1)), Step::Wait(Some(ms(80))));
    assert_eq!(machine.next(ms(500), busy(1)), Step::Wait(Some(ms(520))));

    // Another request was completed between two checks of the load.
    let completed = Load {
        in_flight: 0,
        taken: 2,
    };
    for now in [520, 540, 560, 580, 600] {
        let until = ms(now + 20);
        assert_eq!(machine.next(ms(now), completed), Step::Wait(Some(until)));
    }
    let closed = Step::Close { in_flight: 0 };
    assert_eq!(machine.next(ms(620), completed), closed);
}

#[test]
fn a_process_that_starts_during_a_drain_runs_after_the_undrain() {
    let mut machine = Machine::new(Plan::new(ms(30_000), None, false));
    machine.apply(ms(0), Request::Drain).unwrap();
    machine.apply(ms(1), Request::Started).unwrap();
    assert_eq!(machine.state(), State::Draining);
    machine.apply(ms(2), Request::Undrain).unwrap();
    assert_eq!(machine.state(), State::Running);
}

#[test]
fn force_and_failure_end_at_once_and_the_first_reason_is_kept() {
    let mut machine = running(30_000, true);
    machine
        .apply(ms(0), Request::Fail("worker-0 ended".to_owned()))
        .unwrap();
    machine.apply(ms(0), Request::Force).unwrap();
    let reason = ExitReason::Failed("worker-0 ended".to_owned());
    assert_eq!(machine.next(ms(0), busy(5)), Step::Finish(reason));
    assert_eq!(machine.state(), State::Failed);
    let mut machine = running(30_000, true);
    machine.apply(ms(0), Request::Force).unwrap();
    assert_eq!(
        machine.next(ms(0), busy(5)),
        Step::Finish(ExitReason::Aborted)
    );
}

#[test]
fn continuous_requests_do_not_delay_the_shutdown() {
    let mut machine = running(30_000, false);
    machine.apply(ms(0), Request::Shutdown).unwrap();
    assert_eq!(machine.next(ms(0), busy(0)), Step::StopAccepting);
    let load = |taken, in_flight| Load { in_flight, taken };
    for poll in 1..=50 {
        let now = poll * 20;
        let step = machine.next(ms(now), load(poll, 0));
        assert_eq!(step, Step::Wait(Some(ms(now + 20))), "after {now} ms");
    }
    let step = machine.next(ms(1_020), load(51, 1));
    assert_eq!(step, Step::Wait(Some(ms(1_040))), "a request is under way");
    let closed = Step::Close { in_flight: 0 };
    assert_eq!(machine.next(ms(1_040), load(52, 0)), closed);
}

#[test]
fn a_pause_ends_by_itself_and_before_a_drain() {
    let mut machine = running(10_000, false);
    assert_eq!(
        machine.apply(ms(0), Request::Pause(ms(500))),
        Ok(Applied::Now)
    );
    assert_eq!(machine.next(ms(0), busy(0)), Step::Pause);
    assert_eq!(idle_from(&mut machine, ms(0)), (Step::Resume, ms(500)));
    assert_eq!(machine.state(), State::Running);

    machine.apply(ms(600), Request::Pause(ms(500))).unwrap();
    assert_eq!(machine.next(ms(600), busy(0)), Step::Pause);
    machine.apply(ms(700), Request::Drain).unwrap();
    assert_eq!(machine.next(ms(700), busy(0)), Step::Resume);
    assert_eq!(machine.next(ms(700), busy(0)), Step::StopAccepting);
    // The end of the pause must not end the drain.
    assert_eq!(machine.next(ms(2000), busy(0)), Step::Wait(None));
    assert_eq!(machine.state(), State::Draining);
    let refusal = machine.apply(ms(2000), Request::Pause(ms(1))).unwrap_err();
    assert_eq!(
        refusal.to_string(),
        "cannot pause: the process is drained; use undrain"
    );
}

/// Runs a shutdown of a process that always has work. Each save takes `save_time`. Returns the steps with their times.
fn steps_with_saves(machine: &mut Machine, save_time: Duration) -> Vec<(u128, Step)> {
    let mut now = ms(0);
    let mut saved_at = None;
    let mut steps = Vec::new();
    loop {
        if saved_at.take_if(|at| *at <= now).is_some() {
            machine.saved();
        }
        match machine.next(now, busy(1)) {
            Step::Wait(until) => now = until.into_iter().chain(saved_at).min().unwrap(),
            Step::Finish(_) => return steps,
            step => {
                if step == Step::Save {
                    saved_at = Some(now + save_time);
                }
                steps.push((now.as_millis(), step));
            }
        }
    }
}

#[test]
fn a_preemption_saves_first_and_last_and_keeps_its_deadline() {
    let close = Step::Close { in_flight: 1 };
    let preempted = |save_time| {
        let mut machine = running(30_000, true);
        machine.save_at(SaveTime::AfterDrain);
        machine.apply(ms(0), Request::Preempt(ms(1000))).unwrap();
        assert_eq!(
            machine.apply(ms(0), Request::Preempt(ms(5000))),
            Ok(Applied::Already)
        );
        steps_with_saves(&mut machine, save_time)
    };
    assert_eq!(
        preempted(ms(100)),
        [
            (0, Step::Save),
            (250, Step::StopAccepting),
            (700, close.clone()),
            (700, Step::Save)
        ]
    );
    assert_eq!(
        preempted(ms(60_000)),
        [
            (0, Step::Save),
            (500, Step::StopAccepting),
            (700, close),
            (900, Step::SaveTimedOut)
        ]
    );
}

#[test]
fn a_sidecar_saves_before_it_waits_for_anything() {
    let mut machine = running(25_000, true);
    machine.save_at(SaveTime::AfterDrain);
    machine.save_first_too();
    machine.apply(ms(0), Request::StopSignal).unwrap();
    assert_eq!(
        steps_with_saves(&mut machine, ms(100)),
        [
            (0, Step::Save),
            (5000, Step::StopAccepting),
            (18_000, Step::Close { in_flight: 1 }),
            (18_000, Step::Save)
        ]
    );
}

#[test]
fn a_stop_signal_shortens_a_long_preemption_to_the_grace() {
    let mut machine = running(10_000, false);
    machine.save_at(SaveTime::AfterDrain);
    machine.apply(ms(0), Request::Preempt(ms(120_000))).unwrap();
    machine.apply(ms(0), Request::StopSignal).unwrap();

    assert_eq!(machine.preempted_until(), Some(ms(10_000)));
    let steps = steps_with_saves(&mut machine, ms(100));
    assert_eq!(steps.last(), Some(&(7000, Step::Save)));
}

#[test]
fn a_state_that_the_drain_would_destroy_is_saved_only_before_it() {
    let mut machine = running(10_000, false);
    machine.save_at(SaveTime::BeforeDrain);
    machine.apply(ms(0), Request::StopSignal).unwrap();
    assert_eq!(
        steps_with_saves(&mut machine, ms(300)),
        [
            (0, Step::Save),
            (300, Step::StopAccepting),
            (9000, Step::Close { in_flight: 1 })
        ]
    );
}

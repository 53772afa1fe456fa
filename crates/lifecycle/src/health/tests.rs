//! Tests heartbeats and health checks with a paused clock.

use super::*;

fn check(
    name: &str,
    critical: Critical,
    probe: impl Fn() -> CheckFuture + Send + 'static,
) -> Check {
    let interval = Duration::from_secs(5);
    let timeout = Duration::from_secs(1);
    Check {
        name: name.to_owned(),
        critical,
        interval,
        timeout,
        probe: Box::new(probe),
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_heartbeat_is_reported_by_name() {
    let beats = Heartbeats::new(Duration::from_secs(10));
    let good = beats.register("good", Instant::now());
    let bad = beats.register("bad", Instant::now());
    bad.beat();
    for _ in 0..11 {
        good.beat();
        assert_eq!(beats.stalled(Instant::now()), []);
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    good.beat();
    assert_eq!(
        beats.stalled(Instant::now()),
        [("bad".to_owned(), Duration::from_secs(11))]
    );
    bad.beat();
    assert_eq!(beats.stalled(Instant::now()), []);
    drop(bad);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(beats.sample(Instant::now()).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_hanging_check_times_out_and_does_not_delay_other_checks() {
    let outcomes = Outcomes::default();
    let hangs = check("hangs", Critical::No, || Box::pin(std::future::pending()));
    let works = check("works", Critical::Yes, || Box::pin(async { Ok(()) }));
    outcomes.set("hangs", Critical::No, CheckResult::Unknown);
    outcomes.set("works", Critical::Yes, CheckResult::Unknown);
    assert_eq!(outcomes.status(), Status::Fail);
    let sleep_ms = |millis| tokio::time::sleep(Duration::from_millis(millis));
    tokio::select! {
        () = hangs.run(&outcomes, Instant::now()) => {}
        () = works.run(&outcomes, Instant::now()) => {}
        () = sleep_ms(500) => assert_eq!(outcomes.status(), Status::Pass),
    }
    let hangs = check("hangs", Critical::No, || Box::pin(std::future::pending()));
    tokio::select! {
        () = hangs.run(&outcomes, Instant::now()) => {}
        () = sleep_ms(1_500) => {}
    }
    assert_eq!(outcomes.status(), Status::Warn);
    let shown = serde_json::json!(outcomes.reports(Instant::now()));
    assert_eq!(shown["hangs"]["error"], "no response within 1s");
    assert_eq!(shown["works"]["status"], "pass");
    outcomes.set(
        "works",
        Critical::Yes,
        CheckResult::Fail {
            reason: "down".to_owned(),
        },
    );
    assert_eq!(outcomes.status(), Status::Fail);
}

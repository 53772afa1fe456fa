use super::*;

fn report(reporter: u64, token: u64, succeeded: u64, failure: Option<bool>) -> JobReport {
    JobReport {
        election: "backup".to_owned(),
        token,
        reporter,
        runs: RunCounts {
            succeeded,
            failed: failure.is_some().into(),
            skipped: 0,
        },
        last_failure: failure.map(|is_ongoing| Incident {
            cause: "exit code 3".to_owned(),
            age_ms: 0,
            is_ongoing,
        }),
        ..JobReport::default()
    }
}

fn job_after(reports: impl IntoIterator<Item = JobReport>) -> Job {
    let jobs = Jobs::default();
    for report in reports {
        jobs.note(report, Boottime::default()).unwrap();
    }
    jobs.all()["backup"].clone()
}

#[test]
fn repeated_late_and_alternating_reports_count_each_run_once() {
    let job = job_after([
        report(1, 1, 5, None),
        report(1, 1, 5, None),
        report(1, 1, 4, None),
        report(2, 2, 3, None),
        report(1, 1, 5, Some(true)),
        report(1, 3, 7, Some(false)),
    ]);
    assert_eq!(job.runs.succeeded, 10);
    assert_eq!(job.runs.failed, 1);
}

#[test]
fn the_repeated_reports_of_many_processes_count_each_run_once() {
    let round = || (1..=200).map(|reporter| report(reporter, reporter, 1, None));
    assert_eq!(job_after(round().chain(round())).runs.succeeded, 200);
}

#[test]
fn a_blocked_follower_is_failing_until_it_is_freed_or_gone() {
    let blocked = || JobReport {
        blocked: Some("another job leads".to_owned()),
        ..report(1, 0, 0, None)
    };
    let now = Boottime::default();
    let job = job_after([blocked(), report(2, 7, 1, None)]);
    assert!(job.is_failing(None, now));
    assert!(!job.is_failing(None, now + BLOCKED_LIFETIME));
    assert!(!job_after([blocked(), report(1, 0, 0, None)]).is_failing(None, now));
}

#[test]
fn a_failure_lasts_while_its_leader_leads_and_no_run_has_succeeded() {
    let a_month_later = Boottime(Duration::from_hours(720));
    let held = Some(FencingToken(1));
    let failed = job_after([report(1, 1, 0, Some(true))]);
    assert!(failed.is_failing(held, a_month_later));
    assert!(!failed.is_failing(None, a_month_later));
    assert!(!failed.is_failing(Some(FencingToken(2)), a_month_later));
    assert_eq!(failed.recent_failure.at(a_month_later), None);

    let recovered = job_after([report(1, 1, 0, Some(true)), report(1, 1, 1, Some(false))]);
    assert!(!recovered.is_failing(held, Boottime::default()));
    assert!(recovered.recent_failure.at(Boottime::default()).is_some());
}

#[test]
fn a_recent_failure_of_a_former_leader_lasts_until_a_run_succeeds() {
    let failure = || report(1, 1, 0, Some(true));
    let is_failing = |job: Job| job.is_failing(Some(FencingToken(2)), Boottime::default());
    assert!(is_failing(job_after([failure(), report(2, 2, 0, None)])));

    let success = report(2, 2, 1, None);
    assert!(!is_failing(job_after([failure(), success, failure()])));
}

#[test]
fn a_restarted_sidecar_does_not_take_an_old_failure_for_a_recent_one() {
    let mut old = report(1, 1, 9, Some(false));
    old.last_failure.as_mut().unwrap().age_ms = 86_400_000;
    let job = job_after([old]);
    assert_eq!(job.recent_failure.at(Boottime::default()), None);
}

#[test]
fn the_number_of_jobs_is_limited() {
    let jobs = Jobs::default();
    let note = |number: usize| {
        let report = JobReport {
            election: format!("job-{number}"),
            ..JobReport::default()
        };
        jobs.note(report, Boottime::default())
    };
    assert!((0..JOBS_MAX).all(|number| note(number).is_ok()));
    assert!(note(JOBS_MAX).is_err());
    assert!(note(0).is_ok());
}

//! Three instances with a planner each, under wrong clocks, kills, stalls, outages and rolling deployments.
//!
//! The checks use only true time and the list of runs, which no planner sees.

mod world;

use std::collections::BTreeSet;

use testing::rng::{Rng, seeds};

use super::*;
use world::{Faults, Record, Settings, World};

/// The difference of clocks that the manual promises for these faults.
fn tolerance(ttl: Duration, faults: Faults) -> Duration {
    let share = match faults {
        Faults::Deployments => 0.4,
        Faults::Kills | Faults::All => 0.3,
    };
    ttl.mul_f64(share).min(Duration::from_secs(30))
}

fn simulate(seed: u64, adjust: impl Fn(&mut Settings)) -> (Settings, Record) {
    let mut rng = Rng::new(seed);
    let ttl = Duration::from_secs(*rng.pick(&[5, 10, 30, 60, 200]));
    let faults = *rng.pick(&[Faults::Deployments, Faults::Kills, Faults::All, Faults::All]);
    let mut settings = Settings {
        ttl,
        kill_after: *rng.pick(&[Duration::ZERO, ttl / 4, ttl / 2]),
        period_s: *rng.pick(&[2, 10, 20, 60]),
        run_time_max: *rng.pick(&[Duration::ZERO, ttl / 4, ttl * 3]),
        clock_difference: tolerance(ttl, faults),
        faults,
    };
    // Many due times in one lease would only take longer.
    settings.period_s = settings
        .period_s
        .max(if ttl.as_secs() > 30 { 20 } else { 2 });
    adjust(&mut settings);
    (settings, World::run(settings, rng))
}

fn repeated_time(record: &Record) -> Option<Timestamp> {
    let mut started = BTreeSet::new();
    let mut due_times = record.runs.iter().map(|run| run.due);
    due_times.find(|due| !started.insert(*due))
}

#[test]
fn within_the_tolerance_no_time_starts_twice_and_no_runs_overlap() {
    for seed in seeds(200) {
        let (settings, record) = simulate(seed, |_| {});
        let context = format!("TEST_SEED={seed} {settings:?}");
        assert!(!record.runs.is_empty(), "{context}");
        assert_eq!(repeated_time(&record), None, "{context}");
        for pair in record.runs.windows(2) {
            assert!(pair[0].end <= pair[1].start, "{pair:?} {context}");
        }
        for run in &record.runs {
            assert!(run.takeover < run.due, "{run:?} {context}");
        }
    }
}

#[test]
fn just_beyond_the_tolerance_a_time_starts_twice() {
    for faults in [Faults::Deployments, Faults::All] {
        let adjust = |settings: &mut Settings| {
            settings.ttl = Duration::from_secs(10);
            settings.kill_after = Duration::ZERO;
            settings.run_time_max = Duration::ZERO;
            settings.period_s = 2;
            settings.faults = faults;
            settings.clock_difference = tolerance(settings.ttl, faults) + settings.ttl / 12;
        };
        let mut records = (1..5000).map(|seed| simulate(seed, adjust).1);
        let is_found = records.any(|record| repeated_time(&record).is_some());
        assert!(is_found, "{faults:?}");
    }
}

#[test]
fn with_equal_clocks_each_time_is_started_or_logged_as_skipped() {
    for seed in seeds(100) {
        let (settings, record) = simulate(seed, |settings| {
            settings.clock_difference = Duration::ZERO;
            if settings.faults == Faults::All {
                settings.faults = Faults::Kills;
            }
        });
        for due in &record.due_times {
            let is_started = record.runs.iter().any(|run| run.due == *due);
            assert!(
                is_started || record.skipped.contains(due),
                "{due} TEST_SEED={seed} {settings:?}"
            );
        }
    }
}

/// A wrapped cron starts a job whenever an instance holds the lease, and hands the lease over at once.
#[test]
fn deployments_skip_no_minute_that_cron_would_run() {
    for seed in seeds(100) {
        let (settings, record) = simulate(seed, |settings| {
            settings.clock_difference = Duration::ZERO;
            settings.faults = Faults::Deployments;
            settings.period_s = 60;
            settings.run_time_max = Duration::from_secs(20);
        });
        let started: Vec<Timestamp> = record.runs.iter().map(|run| run.due).collect();
        let context = format!("TEST_SEED={seed} {settings:?}");
        assert!(started.starts_with(&record.due_times), "{context}");
        assert!(record.skipped.is_empty(), "{context}");
    }
}

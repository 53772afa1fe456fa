//! Runs the manual's recipe for Celery beat through planned handovers, and counts the jobs in the broker.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tempfile::TempDir;
use testing::python::{CELERY_BEAT, programs};
use testing::readme;
use testing::redis::Redis;

use super::*;
use crate::support::Group;

const DAY: Duration = Duration::from_hours(24);

/// Two hosts with their own sidecar and working directory, and a shared broker and clock.
struct Shop {
    directory: TempDir,
    programs: PathBuf,
    broker: Redis,
    group: Group,
}

impl Shop {
    fn start(settings: &str) -> Option<Self> {
        let shop = Self {
            programs: programs(CELERY_BEAT)?,
            directory: tempfile::tempdir().unwrap(),
            broker: Redis::start(&[]),
            group: Group::start(3, &["--ttl=30s"]),
        };
        let settings = settings.replace("redis://redis:6379", &shop.broker.url());
        for host in 0..2 {
            let home = shop.home(host);
            fs::create_dir(&home).unwrap();
            fs::write(home.join("shop.py"), include_str!("shop.py")).unwrap();
            fs::write(home.join("celeryconfig.py"), &settings).unwrap();
        }
        Some(shop)
    }

    fn home(&self, host: usize) -> PathBuf {
        self.directory.path().join(format!("host-{host}"))
    }

    /// Sets the application's clock to this many hours after the next midnight. The job is due at noon.
    fn set_clock(&self, midnight: SystemTime, hours: u64) {
        let time = midnight + Duration::from_hours(hours);
        let ahead = time.duration_since(SystemTime::now()).unwrap();
        let part = self.directory.path().join("clock.part");
        fs::write(&part, ahead.as_secs().to_string()).unwrap();
        fs::rename(part, self.directory.path().join("clock")).unwrap();
    }

    fn beat(&self, host: usize) -> Child {
        let sidecar = self.group.member(host).http;
        let mut command = child::command(BINARY, &["exec", "--log-format=json"]);
        command
            .arg(format!("--http={sidecar}"))
            .arg("--")
            .arg(self.programs.join("celery"))
            .args(["-A", "shop", "beat"])
            .current_dir(self.home(host))
            .env("BROKER", self.broker.url())
            .env("CLOCK", self.directory.path().join("clock"));
        Child::start(command)
    }

    fn queue_length(&self, queue: &str) -> usize {
        self.broker.query(&["LLEN", queue]).trim().parse().unwrap()
    }

    /// The number of daily jobs, once the leader has gone through its schedule several times.
    fn daily_jobs(&self) -> usize {
        let earlier_pulses = self.queue_length("pulses");
        until("beat sends jobs", || {
            self.queue_length("pulses") >= earlier_pulses + 4
        });
        self.queue_length("daily")
    }

    /// Lets the second host send the job, and returns the number of jobs after the first one has taken over again.
    fn hand_over_and_back(&mut self, midnight: SystemTime) -> (usize, Child) {
        self.set_clock(midnight, 11);
        let mut first = self.beat(0);
        assert_eq!(self.daily_jobs(), 0);

        let second = self.beat(1);
        first.signal(Signal::SIGTERM);
        first.end();
        second.logged(LEADS);
        assert_eq!(self.daily_jobs(), 0);
        self.set_clock(midnight, 13);
        until("the job is sent", || self.queue_length("daily") == 1);

        let first = self.beat(0);
        self.group.stop(1);
        first.logged(LEADS);
        (self.daily_jobs(), first)
    }
}

fn next_midnight() -> SystemTime {
    let since_epoch = UNIX_EPOCH.elapsed().unwrap();
    let days = u32::try_from(since_epoch.as_secs() / DAY.as_secs()).unwrap();
    UNIX_EPOCH + DAY * (days + 1)
}

fn printed_settings() -> String {
    let page = readme::read("docs/leader-elector/exec.md");
    let (_, rest) = page.split_once("# celeryconfig.py\n").unwrap();
    let (settings, _) = rest.split_once("```").unwrap();
    settings.to_owned()
}

#[test]
fn the_printed_settings_resume_after_redis_has_lost_its_data() {
    let Some(shop) = Shop::start(&printed_settings()) else {
        return;
    };
    let midnight = next_midnight();
    shop.set_clock(midnight, 11);
    let mut first = shop.beat(0);
    assert_eq!(shop.daily_jobs(), 0);
    let second = shop.beat(1);

    shop.broker.query(&["FLUSHALL"]);
    first.end();
    second.logged(LEADS);
    assert_eq!(shop.daily_jobs(), 0);
    shop.set_clock(midnight, 13);
    until("the job is sent", || shop.queue_length("daily") == 1);

    let third = shop.beat(0);
    second.signal(Signal::SIGTERM);
    third.logged(LEADS);
    assert_eq!(shop.daily_jobs(), 1);
}

#[test]
fn the_printed_settings_neither_repeat_nor_miss_a_job() {
    let Some(mut shop) = Shop::start(&printed_settings()) else {
        return;
    };
    let midnight = next_midnight();
    let (jobs, mut leader) = shop.hand_over_and_back(midnight);
    assert_eq!(jobs, 1);

    // The next job falls due between two leaders.
    leader.signal(Signal::SIGTERM);
    leader.end();
    shop.set_clock(midnight, 24 + 13);
    let _leader = shop.beat(0);
    assert_eq!(shop.daily_jobs(), 2);
}

#[test]
fn the_default_schedule_file_repeats_a_job_as_the_manual_warns() {
    if let Some(mut shop) = Shop::start("") {
        let (jobs, _leader) = shop.hand_over_and_back(next_midnight());
        assert_eq!(jobs, 2);
    }
}

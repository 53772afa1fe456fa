//! Sends requests to a receiver with a simulated clock.

mod damage;
mod lifetimes;
mod rules;
mod senders;
mod totals;

use std::cell::RefCell;
use std::net::IpAddr;
use std::time::Duration;

use exposition::{Format, Page, read};
use statsd::registry::{
    CopyCursor, Cursor, Limits, MonotonicSecs, Overflow, Registry, SavedSeries,
};
use timestamps::WallNs;

use crate::sample::{self, Metric, Pairs, counter, number};
use crate::{Now, Receiver, Report, SavedRecord, Settings};

const SECOND: u64 = 1_000_000_000;
/// The time at which the first adapter starts.
const BEGIN: u64 = 1_000_000 * SECOND;
const TTL_SECONDS: u64 = 300;
const SETTINGS: Settings = Settings {
    ttl: Duration::from_secs(TTL_SECONDS),
    bytes_max: 1 << 20,
    per_process: Vec::new(),
};
const LIMITS: Limits = Limits {
    family_series_max: 100,
    series_max: 1_000,
    bytes_max: 1 << 22,
    label_bytes_max: 64,
    overflow: Overflow::Fold,
};

/// Times are seconds after [`BEGIN`].
fn time(seconds: i64) -> u64 {
    BEGIN.saturating_add_signed(seconds * SECOND.cast_signed())
}

fn orders(temporality: i32, start: i64, end: i64, value: f64) -> Metric {
    counter(
        "orders",
        temporality,
        vec![number(&[], time(start), time(end), value)],
    )
}

struct Adapter {
    registry: RefCell<Registry>,
    receiver: Receiver,
    time: u64,
    /// The address of the next requests.
    peer: IpAddr,
}

impl Adapter {
    fn at(time: u64) -> Self {
        Self {
            registry: RefCell::new(Registry::new(LIMITS)),
            receiver: Receiver::new(SETTINGS, WallNs::new(time)),
            time,
            peer: [10, 0, 0, 1].into(),
        }
    }

    fn now(&self) -> Now {
        Now {
            monotonic: MonotonicSecs((self.time / SECOND) as u32),
            wall: WallNs::new(self.time),
        }
    }

    fn receive(&mut self, request: &[u8]) -> Result<Report, crate::Malformed> {
        let now = self.now();
        self.receiver
            .receive(request, self.peer, || self.registry.borrow_mut(), now)
    }

    /// Sends one metric of the service `shop`. An empty `instance` is no id.
    fn send(&mut self, instance: &str, metric: Metric) -> Report {
        self.send_as(
            &[("service.name", "shop"), ("service.instance.id", instance)],
            vec![metric],
        )
    }

    fn send_as(&mut self, resource: Pairs<'_>, metrics: Vec<Metric>) -> Report {
        self.receive(&sample::request(resource, metrics)).unwrap()
    }

    fn wait(&mut self, seconds: u64) {
        self.time += seconds * SECOND;
        let now = self.now();
        self.receiver.sweep(self.registry.get_mut(), now);
        self.registry.get_mut().sweep(now.monotonic);
    }

    /// Another process, with the state of this one.
    fn restarted(&self) -> Self {
        let mut next = Self::at(self.time);
        let now = self.now();
        for series in
            self.registry
                .borrow()
                .copy(&mut CopyCursor::default(), usize::MAX, now.monotonic)
        {
            let series: SavedSeries =
                serde_json::from_str(&serde_json::to_string(&series).unwrap()).unwrap();
            series.check().unwrap();
            next.registry
                .get_mut()
                .restore(&series, now.monotonic)
                .unwrap();
        }
        next.registry.get_mut().remap();
        let text = serde_json::to_string(&Vec::from_iter(self.receiver.save())).unwrap();
        let records: Vec<SavedRecord> = serde_json::from_str(&text).unwrap();
        next.receiver.restore(records.into_iter(), now);
        next
    }

    fn page(&self, format: Format) -> Vec<u8> {
        let mut page = Page::new(format);
        self.registry.borrow().write(
            &mut page,
            &mut Cursor::default(),
            usize::MAX,
            self.now().monotonic,
        );
        page.finish()
    }

    fn families(&self, format: Format) -> Vec<read::ReadFamily> {
        read::page(format, &self.page(format)).unwrap()
    }

    /// The lines of the text format that begin with `prefix`.
    fn lines(&self, prefix: &str) -> String {
        let page = String::from_utf8(self.page(Format::Text)).unwrap();
        page.split_inclusive('\n')
            .filter(|line| line.starts_with(prefix))
            .collect()
    }

    /// The sum of all series whose lines begin with `prefix`.
    fn sum(&self, prefix: &str) -> f64 {
        let lines = self.lines(prefix);
        let values = lines.lines().map(|line| line.rsplit(' ').next().unwrap());
        values.map(|value| value.parse::<f64>().unwrap()).sum()
    }
}

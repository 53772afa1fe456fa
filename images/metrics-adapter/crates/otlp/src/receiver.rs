//! Takes a request apart, and counts each point.

use std::ops::DerefMut;
use std::time::Duration;

use hashbrown::HashMap;
use statsd::registry::{Registry, SeriesId, Shape};
use timestamps::WallNs;

use crate::amount::Amount;
use crate::key::{Key, Role};
use crate::labels::text;
use crate::ledger::{Identity, Ledger, Now, SavedRecord, Sender};
use crate::names::metric_name;
use crate::origin::{CommonLabels, Target, scope_labels};
use crate::point::{self, Period, Point, Value};
use crate::report::{Reason, Report};
use crate::request::{self, Kind, Metric, Resource, Temporality};
use crate::series::{self, Cache, Family, REPORTED_SUMMARY};
use crate::wire::Malformed;

/// The number of points after which other users of the registry get a turn.
const SLICE_POINTS: usize = 512;
const HELP_BYTES_MAX: usize = 1_024;
/// OpenTelemetry reserves these names for the host. Each process reports the same counters, with all their past, so
/// they must not be added up.
const HOST_PREFIX: &[u8] = b"system.";

/// The limits of a [`Receiver`].
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// A sender that is silent for this long has gone.
    pub ttl: Duration,
    /// The memory for the bookkeeping. Beyond it, points that need a new record are rejected.
    pub bytes_max: usize,
}

/// Adds requests to a registry. It must always be the same registry.
#[derive(Debug)]
pub struct Receiver {
    ttl: Duration,
    ledger: Ledger,
    cache: Cache,
    /// Sums of deltas that can fall. They get no points while they are constant, so they live as long as their sender.
    levels: HashMap<SeriesId, Identity>,
}

/// The context that all metrics of a resource share.
struct Source {
    sender: Sender,
    /// The hash of all attributes.
    key: Key,
    service_labels: CommonLabels,
    sender_labels: CommonLabels,
}

/// The context that all points of a metric share.
struct Context<'a> {
    metric: &'a Metric<'a>,
    sender: &'a Sender,
    family: Family<'a>,
    key: Key,
    now: Now,
}

impl Receiver {
    /// Creates a receiver that has no records of the time before `now`.
    #[must_use]
    pub fn new(settings: Settings, now: WallNs) -> Self {
        Self {
            ttl: settings.ttl,
            ledger: Ledger::new(now, settings.bytes_max),
            cache: Cache::default(),
            levels: HashMap::new(),
        }
    }

    /// Adds the points of an `ExportMetricsServiceRequest`. `lock` is called for each slice of them.
    ///
    /// # Errors
    /// The request cannot be decoded, and nothing has changed.
    pub fn receive<G: DerefMut<Target = Registry>>(
        &mut self,
        request: &[u8],
        lock: impl Fn() -> G,
        now: Now,
    ) -> Result<Report, Malformed> {
        request::check(request)?;
        let mut report = Report::default();
        for resource in request::resources(request).flatten() {
            let source = self.read_source(resource, &mut lock(), now);
            for scope in resource.scopes().flatten() {
                let labels = scope_labels(&scope);
                for metric in scope.metrics().flatten() {
                    let is_counter = metric.kind == Kind::Counter;
                    let name = metric_name(&text(metric.name), &text(metric.unit), is_counter);
                    let result = match (&source, &labels) {
                        (Ok(source), Ok(labels)) if metric.is_valid() => self.receive_metric(
                            (&metric, &name),
                            (source, labels),
                            &lock,
                            now,
                            &mut report,
                        ),
                        (Err(reason), _) => Err(*reason),
                        _ => Err(Reason::Invalid),
                    };

                    let points = metric.points().count() as u64;
                    report.points += points;
                    if let Err(reason) = result {
                        report.reject(reason, &name, points);
                    }
                }
            }
        }
        Ok(report)
    }

    /// Forgets senders that have gone. Should be called every few seconds.
    pub fn sweep(&mut self, registry: &mut Registry, now: Now) {
        self.ledger.sweep(self.ttl, now);
        self.cache.sweep(registry);
        self.levels.retain(|id, identity| {
            self.ledger.is_alive(*identity) && registry.shift(*id, 0.0, now.monotonic)
        });
    }

    /// The estimated memory beside the registry.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.ledger.bytes() + self.cache.bytes()
    }

    /// The records that belong to the present totals.
    pub fn save(&self) -> impl Iterator<Item = SavedRecord> {
        self.ledger.save()
    }

    /// Replaces the records with those that were saved together with the restored totals. Without any, all present
    /// senders begin with a baseline.
    pub fn restore(&mut self, records: impl Iterator<Item = SavedRecord>, now: Now) {
        self.ledger.restore(records, now);
        self.cache = Cache::default();
    }

    /// Identifies the sender, and updates `target_info`.
    fn read_source(
        &mut self,
        resource: Resource<'_>,
        registry: &mut Registry,
        now: Now,
    ) -> Result<Source, Reason> {
        let target = Target::read(resource)?;
        let periods = resource
            .scopes()
            .flatten()
            .flat_map(|scope| scope.metrics().flatten())
            .flat_map(|metric| metric.points().flatten())
            .flat_map(Period::read);
        let sender = self.ledger.identify(target.identity(), periods, now)?;
        let source = Source {
            key: Key::of(Role::Resource, resource.description),
            service_labels: target.service_labels(),
            sender_labels: target.sender_labels(&sender),
            sender,
        };

        let info = Family {
            name: "target_info",
            help: "Attributes of an OpenTelemetry resource",
            labels: [&[], &[]],
            ttl: self.ttl,
        };
        let labels = target.into_info_labels();
        if !labels.is_empty()
            && let Ok(id) = series::intern(registry, &info, &labels, Shape::Gauge, now.monotonic)
        {
            registry.set(id, 1.0, now.monotonic);
        }
        Ok(source)
    }

    /// An error rejects all points of the metric.
    fn receive_metric<G: DerefMut<Target = Registry>>(
        &mut self,
        (metric, name): (&Metric<'_>, &str),
        (source, scope): (&Source, &CommonLabels),
        lock: impl Fn() -> G,
        now: Now,
        report: &mut Report,
    ) -> Result<(), Reason> {
        let is_shared = metric.kind.is_total() && !metric.name.starts_with(HOST_PREFIX);
        let (owner, ttl) = if is_shared {
            (&source.service_labels, Duration::ZERO)
        } else {
            (&source.sender_labels, self.ttl)
        };
        let key = Key::of_parts(
            Role::Metric,
            &[metric.name, metric.unit, &[metric.kind as u8]],
        )
        .and(scope.key);
        let help = text(&metric.description[..metric.description.len().min(HELP_BYTES_MAX)]);
        let context = Context {
            metric,
            sender: &source.sender,
            family: Family {
                name,
                help: &help,
                labels: [&owner.attributes, &scope.attributes],
                ttl,
            },
            key: key.and(owner.key),
            now,
        };

        let mut points = metric.points().flatten().peekable();
        if let Some(Ok(period)) = points.peek().map(|point| Period::read(point)) {
            let is_cumulative = metric.temporality == Temporality::Cumulative;
            self.ledger
                .note_period(&source.sender, period, is_cumulative, now, report);
        }
        if metric.temporality == Temporality::Delta {
            let content = Key::of(Role::Delta, metric.data).and(key).and(source.key);
            if !self.ledger.admit_deltas(content, now)? {
                return Ok(());
            }
        }

        while points.peek().is_some() {
            let mut registry = lock();
            for point in points.by_ref().take(SLICE_POINTS) {
                if let Err(reason) = self.receive_point(&context, point, &mut registry, report) {
                    report.reject(reason, name, 1);
                }
            }
        }
        Ok(())
    }

    fn receive_point(
        &mut self,
        context: &Context<'_>,
        encoded: &[u8],
        registry: &mut Registry,
        report: &mut Report,
    ) -> Result<(), Reason> {
        let Context {
            metric,
            sender,
            family,
            ..
        } = context;
        let now = context.now.monotonic;
        let Some(Point { period, value }) = Point::read(metric.kind, encoded)? else {
            return Ok(());
        };
        let mut key = context.key;
        for attribute in point::attributes(metric.kind, encoded) {
            key = key.and(Key::of(Role::Attribute, attribute?));
        }
        let series = (key, point::attributes(metric.kind, encoded));
        let is_delta = metric.temporality == Temporality::Delta;

        match value {
            Value::Total { amount, bounds } => {
                let options = series::histogram_options(&amount.buckets, bounds);
                let add = |increase: Option<&Amount>| {
                    let shape = options.as_ref().map_or(Shape::Counter, Shape::Histogram);
                    let id = self.cache.find(registry, series, family, shape, now)?.id;
                    if let Some(options) = &options
                        && !registry.prepare_histogram(id, options, self.ttl, now)
                    {
                        return Err(Reason::Buckets);
                    }
                    if let Some(increase) = increase {
                        series::add(registry, id, increase, now);
                    }
                    Ok(())
                };
                if is_delta {
                    return add(Some(&amount));
                }
                self.ledger
                    .count(sender, key, (period, amount), report, add)?;
            }
            Value::Number(change) if is_delta => {
                let id = self
                    .cache
                    .find(registry, series, family, Shape::Gauge, now)?
                    .id;
                registry.shift(id, change, now);
                self.levels.insert(id, sender.identity);
            }
            Value::Number(number) => {
                let entry = self
                    .cache
                    .find(registry, series, family, Shape::Gauge, now)?;
                if entry.advance(period, self.ttl)? {
                    registry.set(entry.id, number, now);
                }
            }
            Value::Summary {
                quantiles,
                sum,
                count,
            } => {
                let shape = Shape::Summary(&REPORTED_SUMMARY);
                let entry = self.cache.find(registry, series, family, shape, now)?;
                if entry.advance(period, self.ttl)? {
                    registry.set_summary(entry.id, quantiles, sum, count, now);
                }
            }
        }
        Ok(())
    }
}

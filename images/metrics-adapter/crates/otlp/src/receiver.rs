//! Takes a request apart, and counts each point.

use std::net::IpAddr;
use std::ops::DerefMut;
use std::time::Duration;

use statsd::registry::{RETENTION, Registry, Shape};
use timestamps::WallNs;

use crate::key::{Key, Role};
use crate::labels::text;
use crate::ledger::{Ledger, Now, Run, SavedRecord};
use crate::names::metric_name;
use crate::origin::{CommonLabels, Target, scope_labels};
use crate::point::{self, Period, Point, Value};
use crate::report::{Reason, Report};
use crate::request::{self, Kind, Metric, Resource, Temporality};
use crate::series::{self, Cache, Family, Keeper, Order, REPORTED_SUMMARY};
use crate::total::Total;
use crate::wire::Malformed;

/// The number of points after which other users of the registry get a turn.
const SLICE_POINTS: usize = 512;
const HELP_BYTES_MAX: usize = 1_024;
/// The semantic conventions' names for the host, its containers and its cluster. Each process reports the same
/// counters, with all their past, so they must not be added up.
const OBSERVED: [&str; 4] = ["system.*", "hw.*", "container.*", "k8s.*"];

/// The settings of a [`Receiver`].
#[derive(Clone, Debug)]
pub struct Settings {
    /// A sender that is silent for this long has gone.
    pub ttl: Duration,
    /// The memory for the bookkeeping. Beyond it, points that need a new record are rejected.
    pub bytes_max: usize,
    /// Further counters and histograms that are not added up. A name may end in `*`.
    pub per_process: Vec<String>,
}

/// Adds requests to a registry. It must always be the same registry.
#[derive(Debug)]
pub struct Receiver {
    settings: Settings,
    ledger: Ledger,
    cache: Cache,
}

/// The context that all metrics of a request share.
struct Arrival<'a> {
    request: &'a [u8],
    peer: IpAddr,
    now: Now,
    /// Whether the request is no retry. Only deltas need to know.
    is_first: Option<Result<bool, Reason>>,
    report: Report,
}

/// The context that all metrics of a resource share.
struct Source<'a> {
    run: Run,
    resource: Resource<'a>,
    is_micrometer: bool,
    service_labels: CommonLabels,
    process_labels: CommonLabels,
}

/// The context that all points of a metric share.
struct Context<'a> {
    kind: Kind,
    is_delta: bool,
    source: &'a Source<'a>,
    family: Family<'a>,
    key: Key,
    now: Now,
}

impl Receiver {
    /// Creates a receiver that has no records of the time before `now`.
    #[must_use]
    pub fn new(settings: Settings, now: WallNs) -> Self {
        Self {
            ledger: Ledger::new(now, settings.ttl, settings.bytes_max),
            settings,
            cache: Cache::default(),
        }
    }

    /// Adds the points of an `ExportMetricsServiceRequest` from `peer`. `lock` is called for each slice of them.
    ///
    /// # Errors
    /// The request cannot be decoded, and nothing has changed.
    pub fn receive<G: DerefMut<Target = Registry>>(
        &mut self,
        request: &[u8],
        peer: IpAddr,
        lock: impl Fn() -> G,
        now: Now,
    ) -> Result<Report, Malformed> {
        request::check(request)?;
        let mut arrival = Arrival {
            request,
            peer,
            now,
            is_first: None,
            report: Report::default(),
        };
        for resource in request::resources(request).flatten() {
            let source = self.read_source(resource, &mut lock(), &arrival);
            for scope in resource.scopes().flatten() {
                let labels = scope_labels(&scope);
                for metric in scope.metrics().flatten() {
                    let is_counter = metric.kind == Kind::Counter;
                    let name = metric_name(&text(metric.name), &text(metric.unit), is_counter);
                    let result = match (&source, &labels) {
                        (Ok(source), Ok(labels)) if metric.is_valid() => {
                            self.receive_metric(&metric, &name, source, labels, &lock, &mut arrival)
                        }
                        (Err(reason), _) => Err(*reason),
                        _ => Err(Reason::Invalid),
                    };

                    let points = metric.points().count() as u64;
                    arrival.report.points += points;
                    if let Err(reason) = result {
                        arrival.report.reject(reason, &name, points);
                    }
                }
            }
        }
        Ok(arrival.report)
    }

    /// Forgets senders that have gone, and returns whether that has changed a total. Should be called every few seconds.
    pub fn sweep(&mut self, registry: &mut Registry, now: Now) -> bool {
        self.cache.sweep(registry, &self.ledger);
        self.ledger.sweep(registry, now)
    }

    /// The time from the last request of a total's sender until the total expires.
    #[must_use]
    pub fn total_ttl(&self) -> Duration {
        self.settings.ttl + RETENTION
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

    /// Identifies the sender, and updates its `target_info`.
    fn read_source<'a>(
        &mut self,
        resource: Resource<'a>,
        registry: &mut Registry,
        &Arrival { peer, now, .. }: &Arrival<'_>,
    ) -> Result<Source<'a>, Reason> {
        let target = Target::read(resource)?;
        let periods = resource
            .scopes()
            .flatten()
            .flat_map(|scope| scope.metrics().flatten())
            .flat_map(|metric| metric.points().flatten())
            .flat_map(Period::read);
        let has_room = self.ledger.has_room();
        let run = self
            .ledger
            .runs
            .identify(target.identity(), periods, has_room, now);
        let run = run.ok_or(Reason::Limit)?;
        let name = self
            .ledger
            .instances
            .assign(&run, target.instance_name(peer), now);
        let service_labels = target.service_labels(run.identity);
        let source = Source {
            run,
            resource,
            is_micrometer: target.is_micrometer(),
            process_labels: service_labels.clone().with_instance(name),
            service_labels,
        };

        let info = Family {
            name: "target_info",
            help: "Attributes of an OpenTelemetry resource",
            labels: [&source.process_labels.attributes, &[]],
            ttl: self.settings.ttl,
            is_total: false,
        };
        if let Ok(id) = series::intern(registry, &info, target.0, Shape::Gauge, now.monotonic) {
            registry.set(id, 1.0, now.monotonic);
            // A join fails if a process has two series.
            self.cache
                .replace(registry, source.process_labels.key, Some(id));
        }
        Ok(source)
    }

    fn is_observed(&self, name: &[u8]) -> bool {
        let more = self.settings.per_process.iter().map(String::as_str);
        OBSERVED
            .into_iter()
            .chain(more)
            .any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => name.starts_with(prefix.as_bytes()),
                None => name == pattern.as_bytes(),
            })
    }

    /// An error rejects all points of the metric.
    fn receive_metric<G: DerefMut<Target = Registry>>(
        &mut self,
        metric: &Metric<'_>,
        name: &str,
        source: &Source<'_>,
        scope: &CommonLabels,
        lock: impl Fn() -> G,
        arrival: &mut Arrival<'_>,
    ) -> Result<(), Reason> {
        let now = arrival.now;
        let is_delta = metric.temporality == Temporality::Delta;
        // Micrometer sends the tasks that are running now as a histogram, in either temporality.
        let is_level = matches!(metric.kind, Kind::Histogram | Kind::ExponentialHistogram)
            && metric.name.ends_with(b".active")
            && (source.is_micrometer || !is_delta);
        let is_total = metric.kind.is_total()
            && !is_level
            && !self.is_observed(metric.name)
            && !self.is_observed(name.as_bytes());
        let owner = if is_total {
            &source.service_labels
        } else {
            &source.process_labels
        };
        let key = Key::of_parts(
            Role::Metric,
            &[metric.name, metric.unit, &[metric.kind as u8]],
        )
        .and(scope.key);
        let help = text(&metric.description[..metric.description.len().min(HELP_BYTES_MAX)]);
        let context = Context {
            kind: metric.kind,
            is_delta: is_delta && !is_level,
            source,
            family: Family {
                name,
                help: &help,
                labels: [&owner.attributes, &scope.attributes],
                ttl: self.settings.ttl,
                is_total,
            },
            key: key.and(owner.key),
            now,
        };

        let mut points = metric.points().flatten().peekable();
        if let Some(Ok(period)) = points.peek().map(|point| Period::read(point)) {
            let has_room = self.ledger.has_room();
            let (runs, run) = (&mut self.ledger.runs, &source.run);
            runs.mark(run, period.start, has_room, now);
            if metric.temporality != Temporality::Cumulative {
                runs.mark(run, period.end, has_room, now);
            }
            arrival.report.shared_starts +=
                u64::from(has_room && runs.shares_start(run, period.start, now));
        }
        if is_delta {
            let is_first = (*arrival.is_first.get_or_insert_with(|| {
                let parts = [arrival.request, &arrival.peer.to_string().into_bytes()];
                self.ledger
                    .admit_request(Key::of_parts(Role::Request, &parts), now)
            }))?;
            if !is_first
                || self
                    .ledger
                    .inherited
                    .has_deltas(key, metric.data, source.resource.description)
            {
                return Ok(());
            }
        }

        let report = &mut arrival.report;
        while points.peek().is_some() {
            let mut registry = lock();
            self.cache.trim(&registry);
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
            kind,
            is_delta,
            source,
            ref family,
            mut key,
            now,
        } = *context;
        let (run, now) = (&source.run, now.monotonic);
        let point = Point::read(kind, encoded)?;
        for attribute in point::attributes(kind, encoded) {
            key = key.and(Key::of(Role::Attribute, attribute?));
        }
        let Some(Point { period, mut value }) = point else {
            if !family.is_total {
                self.cache.replace(registry, key, None);
            }
            return Ok(());
        };

        let options = match &mut value {
            Value::Total { amount, bounds } => {
                series::histogram_options(&amount.buckets, std::mem::take(bounds))
            }
            _ => None,
        };
        let shape = match value {
            Value::Total { .. } => options.as_ref().map_or(Shape::Counter, Shape::Histogram),
            Value::Number(_) => Shape::Gauge,
            Value::Summary { .. } => Shape::Summary(&REPORTED_SUMMARY),
        };
        let attributes = point::attributes(kind, encoded);
        let entry =
            self.cache
                .find(registry, key, attributes, family, shape, now)
                .and_then(|entry| {
                    entry.keeper = None;
                    if options.as_ref().is_some_and(|it| {
                        !registry.prepare_histogram(entry.id, it, family.ttl, now)
                    }) {
                        return Err(Reason::Buckets);
                    }
                    // Replicas without a name may align their deltas, so that one run goes on through all deployments.
                    if family.is_total && (run.identity.names_process || !is_delta) {
                        entry.keeper = Some(Keeper::Run(run.id));
                    } else if !family.is_total && is_delta {
                        entry.keeper = Some(Keeper::Instance(source.process_labels.key));
                    }
                    Ok(entry)
                });

        if family.is_total
            && !is_delta
            && let Value::Total { amount, .. } = value
        {
            let total = entry.map(|entry| Total::new(registry, entry.id, now));
            return self.ledger.count(run, key, period, amount, total, report);
        }
        let entry = entry?;
        let order = if is_delta {
            Order::Next
        } else {
            entry.advance(period, family.ttl)
        };
        match value {
            _ if order == Order::Late => {}
            _ if order == Order::Twin => self.ledger.runs.note_twin(run.id),
            Value::Total { amount, .. } if is_delta => {
                Total::new(registry, entry.id, now).add(&amount)
            }
            Value::Total { amount, .. } => Total::new(registry, entry.id, now).set(&amount),
            Value::Number(change) if is_delta => _ = registry.shift(entry.id, change, now),
            Value::Number(number) => _ = registry.set(entry.id, number, now),
            Value::Summary {
                quantiles,
                sum,
                count,
            } => registry.set_summary(entry.id, quantiles, sum, count, now),
        }
        Ok(())
    }
}

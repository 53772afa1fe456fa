//! Adds the values of Graphite lines to the registry, as gauges that expire.
//!
//! Graphite lines are not cached, because clients send each path only once in ten seconds or a minute.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use statsd::EventKind;
use statsd::graphite::{self, Graphite};
use statsd::mapping::{Action, MetricType};
use statsd::registry::{GaugeChange, MonotonicSecs, Registry, Shape, Spec};

use super::labels::{SeriesLabels, is_replaced};
use super::{Core, Protocol, RejectReason};

impl Core {
    /// Adds Graphite lines to the registry. Timestamps are compared with `wall_time`: a sample that is older than the
    /// time to live of its series is dropped.
    pub fn graphite(
        &mut self,
        registry: &mut Registry,
        bytes: &[u8],
        now: MonotonicSecs,
        wall_time: SystemTime,
    ) {
        for line in bytes.split(|&byte| byte == b'\n') {
            let result = match graphite::parse(line) {
                Ok(None) => continue,
                Ok(Some(sample)) => self.graphite_sample(registry, &sample, now, wall_time),
                Err(reason) => {
                    self.counters.graphite_errors[reason as usize] += 1;
                    Err(RejectReason::Graphite(reason))
                }
            };
            if let Err(reason) = result {
                self.rejections.add(Protocol::Graphite, reason, line);
            }
            self.counters.graphite_lines += 1;
        }
    }

    /// Adds one sample to the registry. The error is the reason why the sample is rejected.
    fn graphite_sample(
        &mut self,
        registry: &mut Registry,
        sample: &Graphite<'_>,
        now: MonotonicSecs,
        wall_time: SystemTime,
    ) -> Result<(), RejectReason> {
        let counters = &mut self.counters;
        counters.graphite_tag_errors += sample.bad_tags as u64;
        let mapping = &self.graphite_mapping;
        let found = mapping.find(sample.name, MetricType::Gauge);
        let settings = found
            .as_ref()
            .map_or(&mapping.unmapped, |found| &found.rule.settings);
        let ttl = if settings.ttl.is_zero() {
            self.graphite_ttl
        } else {
            settings.ttl
        };
        if !ttl.is_zero() && age(sample, wall_time) > ttl {
            counters.graphite_expired += 1;
            return Err(RejectReason::ExpiredTimestamp);
        }
        let (name, labels) = match &found {
            Some(found) if found.rule.action == Action::Drop => {
                counters.graphite_dropped += 1;
                return Ok(());
            }
            Some(found) if found.name.is_empty() => {
                counters.empty_metric_name += 1;
                return Err(RejectReason::EmptyName);
            }
            Some(found) => (found.name.as_str(), &found.labels[..]),
            None => (sample.name, &[][..]),
        };
        let labels = SeriesLabels::new(&sample.tags, labels, settings, &settings.drop_labels);
        let replaced = labels.has_replaced || is_replaced(name, settings);
        counters.non_ascii_replaced += u64::from(replaced);
        let name = settings.non_ascii_names.escape(name, graphite::escape_path);
        let default_help;
        let help = if let Some(help) = &settings.help {
            help
        } else {
            default_help = format!("Graphite metric {name}");
            &default_help
        };
        let spec = Spec {
            name: &name,
            help,
            shape: Shape::Gauge,
            labels: &labels.pairs(),
            ttl,
        };
        let id = super::intern(counters, registry, EventKind::Gauge, &spec, now)?;

        let value = sample.value * settings.scale.unwrap_or(1.0);
        if labels.dropped.is_empty() {
            registry.set(id, value, now);
        } else {
            let changed = registry.change_part(id, &labels.dropped, GaugeChange::Set(value), now);
            if changed.is_err() {
                counters.events_over_limit += 1;
                return Err(RejectReason::OverLimit);
            }
        }
        Ok(())
    }
}

/// The age of a sample in whole seconds. It is zero without a timestamp, and for a timestamp in the future.
fn age(sample: &Graphite<'_>, now: SystemTime) -> Duration {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Duration::from_secs(now.saturating_sub(sample.timestamp.unwrap_or(now)))
}

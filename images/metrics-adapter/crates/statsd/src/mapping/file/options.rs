//! Applies the options that `defaults` and rules have in common.

use std::time::Duration;

use settings::{ConfigError, Field};

use super::keys::{
    Buckets, DropLabels, HistogramKeys, NonAsciiNamesWord, Quantiles, SignedGaugesWord, SummaryKeys,
};
use super::numbers::{Count, GoDuration};
use crate::mapping::Settings;
use crate::mapping::lint::Warning;
use crate::tags::tag_name;

/// The options of `defaults` or a rule.
pub(super) struct Options {
    pub(super) quantiles: Option<Quantiles>,
    pub(super) buckets: Option<Buckets>,
    pub(super) summary: Option<SummaryKeys>,
    pub(super) histogram: Option<HistogramKeys>,
    pub(super) signed_gauges: Option<SignedGaugesWord>,
    pub(super) non_ascii_names: Option<NonAsciiNamesWord>,
    pub(super) drop_labels: Option<DropLabels>,
}

/// The time to live of `parent`, which is `defaults` or a rule. Zero if it has none.
pub(super) fn ttl(
    ttl: Option<GoDuration>,
    parent: &Field<'_>,
    warnings: &mut Vec<Warning>,
) -> Duration {
    let ttl = ttl.map_or_default(|ttl| ttl.0);
    let at = parent.at("ttl");
    let text = at.written().unwrap_or_default();
    if !ttl.is_zero() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        let message =
            format!("`ttl: {text}` has no unit and means nanoseconds; write `{text}s` for seconds");
        warnings.push((at.node().line, message));
    }
    ttl
}

impl Options {
    /// Missing options, and options that are zero, keep their previous value. An option at its old place counts if the
    /// new place does not have it.
    pub(super) fn apply(self, at: &Field<'_>, settings: &mut Settings) -> Result<(), ConfigError> {
        if let Some(word) = self.signed_gauges {
            settings.signed_gauges = word.0;
        }
        if let Some(word) = self.non_ascii_names {
            settings.non_ascii_names = word.0;
        }
        if let Some(list) = self.drop_labels {
            let names = list.0.iter().map(|name| tag_name(name).into_owned());
            settings.drop_labels = names.collect();
        }

        let summary = &mut settings.summary;
        let histogram = &mut settings.histogram;
        set_quantiles(self.quantiles, &mut summary.quantiles);
        set_buckets(self.buckets, at, &mut histogram.buckets)?;
        if let Some(keys) = self.summary {
            set_quantiles(keys.quantiles, &mut summary.quantiles);
            if let Some(max_age) = keys.max_age.filter(|age| !age.0.is_zero()) {
                summary.max_age = max_age.0;
            }
            set_count(keys.age_buckets, &mut summary.age_buckets);
            set_count(keys.buf_cap, &mut summary.buf_cap);
        }
        if let Some(keys) = self.histogram {
            let section = at.at("histogram_options");
            set_buckets(keys.buckets, &section, &mut histogram.buckets)?;
            if let Some(factor) = keys.native_histogram_bucket_factor
                && factor.0 > 0.0
            {
                histogram.native_bucket_factor = factor.0;
            }
            set_count(
                keys.native_histogram_max_buckets,
                &mut histogram.native_max_buckets,
            );
        }
        Ok(())
    }
}

fn set_quantiles(list: Option<Quantiles>, quantiles: &mut Vec<(f64, f64)>) {
    let mut pairs: Vec<(f64, f64)> = Vec::new();
    for keys in list.unwrap_or_default().0 {
        let quantile = keys.quantile.map_or(0.0, |share| share.0);
        // If a quantile is listed twice, the last one counts.
        pairs.retain(|(earlier, _)| *earlier != quantile);
        pairs.push((quantile, keys.error.map_or(0.0, |share| share.0)));
    }
    if !pairs.is_empty() {
        *quantiles = pairs;
    }
}

fn set_buckets(
    list: Option<Buckets>,
    parent: &Field<'_>,
    buckets: &mut Vec<f64>,
) -> Result<(), ConfigError> {
    let items = list.unwrap_or_default().0;
    let mut bounds: Vec<f64> = Vec::new();
    for (index, bound) in items.iter().map(|bound| bound.0).enumerate() {
        // There is always a bucket for everything.
        if bound == f64::INFINITY && index + 1 == items.len() {
            break;
        }
        if !bound.is_finite() || bounds.last().is_some_and(|last| *last >= bound) {
            let fields = parent.at("buckets").items()?;
            return Err(fields[index].invalid_value("a finite number above the bound before"));
        }
        bounds.push(bound);
    }
    if !items.is_empty() {
        *buckets = bounds;
    }
    Ok(())
}

fn set_count<const MAX: u32>(count: Option<Count<MAX>>, value: &mut u32) {
    if let Some(Count(count @ 1..)) = count {
        *value = count;
    }
}

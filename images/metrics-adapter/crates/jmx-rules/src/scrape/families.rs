//! Groups the samples of a scrape into metrics.

use std::sync::Arc;

use exposition::{Family, Kind, Labels};
use hashbrown::{HashMap, HashSet};

use crate::budget::Budget;
use crate::config::{Naming, RuleKind};
use crate::engine::Engine;
use crate::flatten::{BeanText, Scalar, short};

/// A series that a rule produces: everything about a sample except the attribute's value.
#[derive(Debug)]
pub(super) struct SeriesTemplate {
    pub(super) name: Arc<str>,
    pub(super) labels: Labels,
    pub(super) kind: RuleKind,
    pub(super) help: Help,
    pub(super) fixed: Option<f64>,
    pub(super) factor: f64,
    pub(super) bean: Arc<BeanText>,
    /// The match string before its last colon, without the bean in front.
    pub(super) tail: Box<str>,
}

#[derive(Debug)]
pub(super) enum Help {
    Rule(Box<str>),
    Default {
        description: Option<Arc<str>>,
        attribute: Arc<str>,
    },
}

#[derive(Debug)]
pub(super) struct Sample {
    pub(super) emit: Arc<SeriesTemplate>,
    pub(super) value: f64,
}

// === impl SeriesTemplate ===

impl SeriesTemplate {
    /// Computes the value of a sample. Returns `None` for a text attribute if the rule has no `value`.
    pub(super) fn value(&self, scalar: Scalar<'_>) -> Option<f64> {
        match (self.fixed, scalar) {
            (Some(fixed), _) => Some(fixed * self.factor),
            // The factor is for numbers only.
            (None, Scalar::Boolean(_)) => scalar.number(),
            (None, _) => scalar.number().map(|number| number * self.factor),
        }
    }

    /// Estimates the memory of one sample of this series, in bytes.
    pub(super) fn weight(&self) -> usize {
        let help = match &self.help {
            Help::Rule(help) => help.len(),
            Help::Default { .. } => 0,
        };
        size_of::<Self>()
            + size_of::<Sample>()
            + self.labels.as_str().len()
            + self.tail.len()
            + help
    }

    fn help(&self) -> String {
        match &self.help {
            Help::Rule(help) => help.to_string(),
            Help::Default {
                description,
                attribute,
            } => {
                let property = |key| short(self.bean.property(key).unwrap_or("null"));
                let name = property("name");
                let kind = property("type");
                let domain = short(&self.bean.domain);
                let attribute = short(attribute);
                let place = format!("{domain}:name={name},type={kind},attribute={attribute}");
                match description {
                    Some(text) => format!("{} {place}", short(text)),
                    None => place,
                }
            }
        }
    }

    /// Estimates the bytes that one sample of this series adds to its family.
    fn page_weight(&self, with_origin: bool) -> usize {
        let origin = if with_origin {
            self.bean.angled.len() + self.tail.len()
        } else {
            0
        };
        size_of::<(Labels, f64)>() + self.labels.as_str().len() + origin
    }

    /// Returns the labels with `_objectname` added, which distinguishes series whose other labels are equal.
    fn labels_with_origin(&self) -> Labels {
        let origin = format!("{}{}", self.bean.angled, self.tail);
        let mut pairs: Vec<(String, String)> = self
            .labels
            .pairs()
            .map(|(name, value)| (name.to_owned(), value.into_owned()))
            .filter(|(name, _)| name != "_objectname")
            .collect();
        pairs.push(("_objectname".to_owned(), origin));
        pairs.sort();
        Labels::new(pairs)
    }
}

/// Groups samples with the same name into one family each, and sorts the families by name.
pub(super) fn families(
    samples: &[Sample],
    naming: Naming,
    engine: &Engine,
    budget: &mut Budget,
) -> Vec<Family> {
    // Names are interned: one name has one address.
    let mut by_name: HashMap<usize, Vec<&Sample>> = HashMap::new();
    for sample in samples {
        by_name
            .entry(sample.emit.name.as_ptr().addr())
            .or_default()
            .push(sample);
    }
    let mut by_name: Vec<Vec<&Sample>> = by_name.into_values().collect();
    // Sort before the budget is spent, so that every scrape refuses the same samples.
    by_name.sort_unstable_by(|left, right| left[0].emit.name.cmp(&right[0].emit.name));
    let mut families: Vec<Family> = by_name
        .iter()
        .filter_map(|samples| {
            let family = family(samples, naming, engine, budget);
            let kept = family.as_ref().map_or(0, |family| family.samples.len());
            budget.refuse((samples.len() - kept) as u64);
            family
        })
        .collect();
    // The suffix `_total` of counters may change the order.
    families.sort_unstable_by(|left, right| left.name.cmp(&right.name));
    families
}

/// Builds the family from samples with the same name. Returns `None` if no sample fits the budget.
fn family(
    samples: &[&Sample],
    naming: Naming,
    engine: &Engine,
    budget: &mut Budget,
) -> Option<Family> {
    let first = &samples[0].emit;
    let kind = match &first.kind {
        kind if samples.iter().any(|sample| sample.emit.kind != *kind) => Kind::Untyped,
        RuleKind::Counter => Kind::Counter,
        RuleKind::Gauge => Kind::Gauge,
        RuleKind::Unknown | RuleKind::Other(_) => Kind::Untyped,
    };
    let name = match (naming, kind) {
        (Naming::V1, Kind::Counter) => format!("{}_total", first.name),
        _ => first.name.to_string(),
    };
    let mut help = first.help();
    engine.cut(&mut help);
    let bytes = size_of::<Family>() + name.len() + help.len();
    if !budget.page.take(bytes) {
        return None;
    }
    let mut labels = HashSet::with_capacity(if samples.len() > 1 { samples.len() } else { 0 });
    let unique = samples.len() < 2
        || samples
            .iter()
            .all(|sample| labels.insert(sample.emit.labels.as_str()));
    let series = |sample: &&Sample| {
        if !budget.page.take(sample.emit.page_weight(!unique)) {
            return None;
        }
        let labels = if unique {
            sample.emit.labels.clone()
        } else {
            sample.emit.labels_with_origin()
        };
        Some((labels, sample.value))
    };
    let samples: Vec<_> = samples.iter().filter_map(series).collect();
    (!samples.is_empty()).then_some(Family {
        name,
        help,
        kind,
        samples,
    })
}

//! Applies the rules in a scrape, and reuses results of earlier scrapes.

mod families;

use std::sync::Arc;

use exposition::{Family, Labels};
use hashbrown::HashMap;
use jmx::{AttributeInfo, Number, ObjectName, Value};

use super::config::{MetricCustomizer, Naming};
use super::engine::{MappedMetric, Outcome};
use super::flatten::{BeanText, Scalar, ScalarPath, flatten, short, text};
use super::jvm::{self, JvmDetails, JvmFamilies};
use super::names::without_reserved_suffixes;
use super::prefilter::ALPHABET;
use super::{Rules, customizer};
use families::{Help, Sample, SeriesTemplate, families};

/// Limit for cached results. Further values are evaluated in every scrape.
const PLANS_MAX: usize = 500_000;
/// Longest text whose outcome is kept, in bytes.
const TEXT_BYTES_MAX: usize = 256;
/// Estimated memory per distinct name or description, with the family that it may become.
const NAME_BYTES: usize = 192;

/// One scrape: attributes go in, families come out.
#[derive(Debug)]
pub struct Scrape<'a> {
    rules: &'a mut Rules,
    samples: Vec<Sample>,
    /// Places of this scrape whose outcome is kept.
    visited: usize,
    cached_beans: u64,
    jvm: JvmFamilies,
    /// Number of samples that were counted and not kept.
    discarded: usize,
    /// Total length of the names of all samples.
    name_bytes: usize,
    /// Total length of their labels.
    label_bytes: usize,
}

/// The size that a scrape has reached.
#[derive(Clone, Copy, Debug)]
pub struct ScrapeSize {
    /// Number of samples.
    pub samples: usize,
    /// Total length of their names.
    pub name_bytes: usize,
    /// Total length of their labels.
    pub label_bytes: usize,
    /// Estimated memory of the cached results.
    pub cache_bytes: usize,
}

/// The cached data of a bean.
#[derive(Debug)]
pub(super) struct Bean {
    text: Arc<BeanText>,
    customizer: Option<usize>,
    /// Labels of the customizer; if their values change, all cached results are invalid.
    custom: Vec<(String, String)>,
    places: HashMap<Box<str>, CachedResult>,
    seen: u32,
}

/// The cached result for an attribute.
#[derive(Debug)]
struct CachedResult {
    /// For numbers and truth values, or for one text.
    of: Option<Box<str>>,
    emit: Option<Arc<SeriesTemplate>>,
    /// The original would call it cached.
    cached: bool,
    seen: u32,
    /// Bytes that it takes, its series and a sample of that included.
    weight: usize,
}

// === impl Scrape ===

impl<'a> Scrape<'a> {
    pub(super) fn new(rules: &'a mut Rules) -> Self {
        rules.seen = rules.seen.wrapping_add(1);
        rules.budget.renew();
        Self {
            rules,
            samples: Vec::new(),
            visited: 0,
            cached_beans: 0,
            jvm: JvmFamilies::default(),
            discarded: 0,
            name_bytes: 0,
            label_bytes: 0,
        }
    }

    /// The size after the beans so far.
    #[must_use]
    pub fn size(&self) -> ScrapeSize {
        let held = self.rules.budget.held.used();
        ScrapeSize {
            samples: self.discarded + self.samples.len(),
            name_bytes: self.name_bytes,
            label_bytes: self.label_bytes,
            // A quarter is added for the allocator and for the free places of tables.
            cache_bytes: held + held / 4 + self.rules.names.len() * NAME_BYTES,
        }
    }

    /// Frees all samples and cached results, which still count in [`Scrape::size`]. The scrape is then only good for
    /// measuring.
    pub fn discard(&mut self) {
        self.discarded += std::mem::take(&mut self.samples).len();
        self.rules.beans = HashMap::new();
        self.rules.plans = 0;
        self.visited = 0;
    }

    /// The readable, wanted attributes of one bean with their values.
    pub fn bean(&mut self, name: &ObjectName, attributes: &[(&AttributeInfo, &Value)]) {
        if let Some(ruled) = &self.rules.ruled
            && jvm::wants_bean(name)
        {
            self.jvm.bean(name, attributes, &mut self.rules.budget);
            if !ruled.wants_bean(name) {
                return;
            }
            let seen: Vec<_> = attributes
                .iter()
                .filter(|(info, _)| ruled.wants_attribute(name, info))
                .copied()
                .collect();
            return self.apply_rules(name, &seen);
        }
        self.apply_rules(name, attributes);
    }

    /// Adds the JVM metrics that no bean of this scrape provides. Must be called after the last bean.
    pub fn jvm_details(&mut self, details: &JvmDetails) {
        self.jvm.details(details, &mut self.rules.budget);
    }

    /// Applies the rules to the attributes of a bean.
    fn apply_rules(&mut self, name: &ObjectName, attributes: &[(&AttributeInfo, &Value)]) {
        // The bean is taken out of the cache while it is visited, and only returns if it fits the budget.
        let rules = &mut *self.rules;
        let (key, mut bean) = match rules.beans.remove_entry(name.as_str()) {
            Some(entry) => entry,
            None => (name.as_str().into(), Bean::new(name, &rules.customizers)),
        };
        bean.seen = rules.seen;

        let mut extra = Vec::new();
        if let Some(index) = bean.customizer {
            let customizer = &rules.customizers[index];
            extra.clone_from(&customizer.extra_metrics);
            let labels = customizer_labels(customizer, attributes);
            if labels != bean.custom {
                rules.plans -= bean.places.len();
                bean.places.clear();
                bean.custom = labels;
            }
        }

        let label_bytes = |(name, value): &(String, String)| name.len() + value.len();
        let custom_bytes: usize = bean.custom.iter().map(label_bytes).sum();
        if !rules.budget.held.take(bean.text.weight() + custom_bytes) {
            rules.budget.refuse(attributes.len() as u64);
            rules.plans -= bean.places.len();
            let is_visited = |known: &&CachedResult| known.seen == rules.seen;
            self.visited -= bean.places.values().filter(is_visited).count();
            return;
        }

        let text = Arc::clone(&bean.text);
        let refused = flatten(&text, &extra, attributes, &mut |place, scalar| {
            self.leaf(&mut bean, place, scalar);
        });
        self.rules.budget.refuse(refused);
        self.rules.beans.insert(key, bean);
    }

    /// Returns the families, sorted by name. Cached results that this scrape did not use are
    /// removed.
    #[must_use]
    pub fn finish(self) -> Vec<Family> {
        let rules = &mut *self.rules;
        rules.cached_beans = self.cached_beans;
        let budget = &mut rules.budget;
        let mut families = families(&self.samples, rules.naming, &rules.engine, budget);
        self.jvm.finish(&mut families, rules.naming, budget);
        drop(self.samples);
        // The cache has more entries than this scrape used, so some values have disappeared.
        let seen = rules.seen;
        let before = rules.beans.len();
        rules.beans.retain(|_, bean| bean.seen == seen);
        if rules.beans.len() != before || rules.plans != self.visited {
            for bean in rules.beans.values_mut() {
                bean.places.retain(|_, known| known.seen == seen);
            }
            rules.plans = rules.beans.values().map(|bean| bean.places.len()).sum();
            rules.names.retain(|name| Arc::strong_count(name) > 1);
        } else if rules.names.len() > 2 * rules.plans + 1024 {
            rules.names.retain(|name| Arc::strong_count(name) > 1);
        }
        families
    }
}

// === impl Bean ===

impl Bean {
    fn new(name: &ObjectName, customizers: &[MetricCustomizer]) -> Self {
        Self {
            text: Arc::new(BeanText::new(name)),
            customizer: customizer(customizers, name),
            custom: Vec::new(),
            places: HashMap::new(),
            seen: 0,
        }
    }

    /// Bytes of the cached paths, and of the labels of their series.
    #[cfg(test)]
    pub(super) fn known_bytes(&self) -> usize {
        let labels = |known: &CachedResult| {
            known
                .emit
                .as_ref()
                .map_or(0, |emit| emit.labels.as_str().len() + emit.tail.len())
        };
        self.places
            .iter()
            .map(|(path, known)| path.len() + labels(known))
            .sum()
    }
}

/// Labels that a customizer takes from attributes; of values that are too long, as much as a label
/// may have.
pub(super) fn customizer_labels(
    customizer: &MetricCustomizer,
    attributes: &[(&AttributeInfo, &Value)],
) -> Vec<(String, String)> {
    let mut labels = Vec::new();
    for name in &customizer.attributes_as_labels {
        let attribute = attributes.iter().find(|(info, _)| info.name == *name);
        if let Some(value) = attribute.and_then(|(_, value)| text(value)) {
            labels.push((name.clone(), short(&value).to_owned()));
        }
    }
    labels
}

// === impl Scrape: single values ===

impl Scrape<'_> {
    fn leaf(&mut self, bean: &mut Bean, place: &ScalarPath<'_>, scalar: Scalar<'_>) {
        let engine = &self.rules.engine;
        let of_text = match scalar {
            // Texts cannot become metrics unless a rule makes numbers of them.
            Scalar::Text(_) if !engine.text_matters && !engine.has_cache => return,
            Scalar::Text(text) => Some(text),
            _ => None,
        };
        // The text of a big number comes from the JVM, so its characters must be checked.
        let plain = match scalar {
            Scalar::Number(Number::Big(text)) => text.bytes().all(|b| ALPHABET.contains(&b)),
            _ => true,
        };
        if plain
            && let Some(path) = place.path
            && let Some(known) = bean.places.get_mut(path)
            && known.of.as_deref() == of_text
        {
            let emit = known.emit.clone();
            if !self.rules.budget.held.take(known.weight) {
                return self.refuse(emit.as_deref(), scalar);
            }
            if known.seen != self.rules.seen {
                known.seen = self.rules.seen;
                self.visited += 1;
            }
            self.cached_beans += u64::from(known.cached);
            return self.sample(emit, scalar);
        }
        self.evaluate(bean, place, scalar, of_text);
    }

    fn evaluate(
        &mut self,
        bean: &mut Bean,
        place: &ScalarPath<'_>,
        scalar: Scalar<'_>,
        of_text: Option<&str>,
    ) {
        let match_bytes = place.bean.angled.len() + scalar.len();
        if !self.rules.budget.tried.take(match_bytes) {
            // The result of the rules is unknown, so this counts as one refused sample.
            self.rules.budget.refuse(1);
            return self.forget(bean, place);
        }
        let extended;
        let (text, own) = if place.rows.is_empty() {
            (place.bean, 0)
        } else {
            extended = Arc::new(place.bean.extended(place.rows));
            (&extended, extended.weight())
        };
        let engine = &mut self.rules.engine;
        let found = engine.evaluate(text, place, scalar, &bean.custom);
        let cached = engine.has_cache && found.rule.is_none_or(|rule| engine.caches(rule));
        let emit = match found.outcome {
            Outcome::Metric(made) => Some(Arc::new(self.emit(made, text, place))),
            Outcome::NoRule | Outcome::Dropped(_) => None,
        };
        let keeps = match of_text {
            None => found.stable,
            Some(text) => text.len() <= TEXT_BYTES_MAX,
        };
        let has_room = self.rules.plans < PLANS_MAX;
        let path = place.path.filter(|_| keeps && has_room);
        let of_place = path.map_or(0, |path| {
            size_of::<(Box<str>, CachedResult)>() + path.len() + of_text.map_or(0, str::len)
        });
        let weight = of_place + emit.as_ref().map_or(0, |emit| own + emit.weight());
        if !self.rules.budget.held.take(weight) {
            self.refuse(emit.as_deref(), scalar);
            return self.forget(bean, place);
        }
        self.cached_beans += u64::from(cached);
        if let Some(path) = path {
            let of = of_text.map(Box::from);
            let known = CachedResult {
                of,
                emit: emit.clone(),
                cached,
                seen: self.rules.seen,
                weight,
            };
            // The attribute may have been counted already, with another type of value.
            let before = bean.places.insert(path.into(), known);
            self.rules.plans += usize::from(before.is_none());
            let counted = before.is_some_and(|before| before.seen == self.rules.seen);
            self.visited += usize::from(!counted);
        } else {
            self.forget(bean, place);
        }
        self.sample(emit, scalar);
    }

    /// Removes the cached result for a value.
    fn forget(&mut self, bean: &mut Bean, place: &ScalarPath<'_>) {
        if let Some(before) = place.path.and_then(|path| bean.places.remove(path)) {
            self.rules.plans -= 1;
            self.visited -= usize::from(before.seen == self.rules.seen);
        }
    }

    fn sample(&mut self, emit: Option<Arc<SeriesTemplate>>, scalar: Scalar<'_>) {
        if let Some(emit) = emit
            && let Some(value) = emit.value(scalar)
        {
            self.name_bytes += emit.name.len();
            self.label_bytes += emit.labels.as_str().len();
            self.samples.push(Sample { emit, value });
        }
    }

    /// Counts a sample that is left out, if there would have been one.
    fn refuse(&mut self, emit: Option<&SeriesTemplate>, scalar: Scalar<'_>) {
        let made = emit.is_some_and(|emit| emit.value(scalar).is_some());
        self.rules.budget.refuse(u64::from(made));
    }

    fn emit(
        &mut self,
        made: MappedMetric,
        bean: &Arc<BeanText>,
        place: &ScalarPath<'_>,
    ) -> SeriesTemplate {
        let name = match self.rules.naming {
            Naming::V1 => without_reserved_suffixes(&made.name),
            Naming::V0 => &made.name,
        };
        let help = match made.help {
            Some(help) => Help::Rule(help.into()),
            None => Help::Default {
                description: place.description.map(|text| self.intern(text)),
                attribute: self.intern(place.attribute),
            },
        };
        let tail = made.origin.strip_prefix(&*bean.angled);
        SeriesTemplate {
            name: self.intern(name),
            labels: Labels::new(made.labels),
            kind: made.kind,
            help,
            fixed: made.fixed,
            factor: made.factor,
            bean: Arc::clone(bean),
            tail: tail.unwrap_or(&made.origin).into(),
        }
    }

    fn intern(&mut self, text: &str) -> Arc<str> {
        let names = &mut self.rules.names;
        let found = names.get_or_insert_with(text, |text| Arc::from(text));
        Arc::clone(found)
    }
}

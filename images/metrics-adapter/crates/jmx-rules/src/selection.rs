//! Decides which beans and attributes are read.

use std::collections::{HashMap, HashSet};

use jmx::{AttributeInfo, ObjectName, Value};

use super::config::{BeanAttributes, JmxConfig};
use super::jvm;

/// Domains of the JVM itself, left out by `excludeJvmMetrics`.
const JVM_DOMAINS: [&str; 11] = [
    "com.sun.management",
    "com.sun.management.jmxremote",
    "java.lang",
    "java.nio",
    "java.util.logging",
    "javax.management",
    "javax.management.remote",
    "jdk.internal",
    "jdk.management",
    "jdk.management.jfr",
    "sun.management",
];

/// Attributes of `java.lang:type=Runtime` that cost much and give nothing.
const RUNTIME_SKIPPED: [&str; 4] = [
    "SystemProperties",
    "ClassPath",
    "BootClassPath",
    "LibraryPath",
];

/// Which beans and attributes are wanted, with what scrapes have learnt.
#[derive(Clone, Debug)]
pub struct Selection {
    include: Option<Vec<ObjectName>>,
    exclude: Vec<ObjectName>,
    exclude_jvm: bool,
    /// By canonical name.
    include_attributes: HashMap<String, HashSet<String>>,
    exclude_attributes: HashMap<String, HashSet<String>>,
    /// Attributes that the rules cannot use, by canonical name of their bean.
    learnt: HashMap<String, HashSet<String>>,
    learns: bool,
    /// Attributes that become labels: useful even if they are no metric.
    labels: HashSet<String>,
    /// Platform beans are read for `jvmMetrics`, regardless of the other filters.
    jvm: bool,
}

// === impl Selection ===

impl Selection {
    /// The selection in a rules file.
    #[must_use]
    pub fn new(config: &JmxConfig) -> Self {
        Self {
            jvm: config.jvm_metrics,
            ..Self::of_rules(config)
        }
    }

    /// The selection for the rules of a file, without beans that are only read for `jvmMetrics`.
    pub(super) fn of_rules(config: &JmxConfig) -> Self {
        let customizers = config.customizers.iter();
        Self {
            include: config.include.clone(),
            exclude: config.exclude.clone(),
            exclude_jvm: config.exclude_jvm_metrics,
            include_attributes: by_bean(&config.include_attributes),
            exclude_attributes: by_bean(&config.exclude_attributes),
            learnt: HashMap::new(),
            learns: config.auto_exclude_attributes,
            labels: customizers
                .flat_map(|one| one.attributes_as_labels.clone())
                .collect(),
            jvm: false,
        }
    }

    /// Patterns for querying the server; `None` queries all names. The results of several patterns
    /// are merged.
    #[must_use]
    pub fn queries(&self) -> Vec<Option<ObjectName>> {
        let Some(patterns) = &self.include else {
            return vec![None];
        };
        let mut queries: Vec<_> = patterns.iter().cloned().map(Some).collect();
        if self.jvm {
            let of_jvm = jvm::QUERIES.into_iter().flat_map(ObjectName::parse);
            queries.extend(of_jvm.map(Some));
        }
        queries
    }

    /// Whether a bean that a query found is to be read. Beans that are included by name are read regardless of
    /// `excludeJvmMetrics`.
    #[must_use]
    pub fn wants_bean(&self, name: &ObjectName) -> bool {
        (self.jvm && jvm::wants_bean(name)) || self.rules_want_bean(name)
    }

    fn rules_want_bean(&self, name: &ObjectName) -> bool {
        let included = match &self.include {
            None => !(self.exclude_jvm && JVM_DOMAINS.contains(&name.domain())),
            Some(patterns) => patterns.iter().any(|pattern| pattern.matches(name)),
        };
        included
            && !self.exclude.iter().any(|pattern| pattern.matches(name))
            && name.as_str() != "jdk.management.jfr:type=FlightRecorder"
            && (self.include_attributes.is_empty()
                || self.include_attributes.contains_key(&name.canonical()))
    }

    /// Whether an attribute of a wanted bean is to be read.
    #[must_use]
    pub fn wants_attribute(&self, name: &ObjectName, attribute: &AttributeInfo) -> bool {
        (self.jvm && attribute.readable && jvm::wants_attribute(name, &attribute.name))
            || (self.rules_want_bean_of(name) && self.rules_want_attribute(name, attribute))
    }

    /// The rules do not see beans that are read only for `jvmMetrics`.
    fn rules_want_bean_of(&self, name: &ObjectName) -> bool {
        !self.jvm || !jvm::wants_bean(name) || self.rules_want_bean(name)
    }

    fn rules_want_attribute(&self, name: &ObjectName, attribute: &AttributeInfo) -> bool {
        let label = self.labels.contains(&attribute.name);
        // No rule ever sees an array.
        if !attribute.readable || (attribute.declared.starts_with('[') && !label) {
            return false;
        }
        if name.as_str() == "java.lang:type=Runtime"
            && RUNTIME_SKIPPED
                .iter()
                .any(|skip| attribute.name.eq_ignore_ascii_case(skip))
        {
            return false;
        }
        let named = [
            &self.include_attributes,
            &self.exclude_attributes,
            &self.learnt,
        ];
        if named.iter().all(|map| map.is_empty()) {
            return true;
        }
        let bean = name.canonical();
        let has = |map: &HashMap<String, HashSet<String>>| {
            map.get(&bean)
                .is_some_and(|names| names.contains(&attribute.name))
        };
        (self.include_attributes.is_empty() || has(&self.include_attributes))
            && !has(&self.exclude_attributes)
            && !has(&self.learnt)
    }

    /// Remembers attributes whose values are of no use, so that they are not read again. True when
    /// there were any: the bean's list of wanted attributes has changed then.
    pub fn learn(&mut self, name: &ObjectName, values: &[(&AttributeInfo, &Value)]) -> bool {
        if !self.learns {
            return false;
        }
        let mut changed = false;
        for (info, value) in values {
            if matches!(value, Value::Other(_)) {
                let names = self.learnt.entry(name.canonical()).or_default();
                changed |= names.insert(info.name.clone());
            }
        }
        changed
    }

    /// Forgets what was learnt of beans that are gone.
    pub fn retain(&mut self, alive: &[ObjectName]) {
        if self.learnt.is_empty() {
            return;
        }
        let alive: HashSet<String> = alive.iter().map(ObjectName::canonical).collect();
        self.learnt.retain(|bean, _| alive.contains(bean));
    }
}

fn by_bean(given: &[BeanAttributes]) -> HashMap<String, HashSet<String>> {
    let mut out: HashMap<String, HashSet<String>> = HashMap::new();
    for BeanAttributes { bean, attributes } in given {
        out.entry(bean.canonical())
            .or_default()
            .extend(attributes.iter().cloned());
    }
    out
}

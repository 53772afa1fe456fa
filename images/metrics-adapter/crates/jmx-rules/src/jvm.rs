//! Makes the metrics `jvm_*` and `process_*` that the Java agent of `jmx_exporter` has, from the beans of the JVM and
//! from [`JvmDetails`]. Rules and filters of the rules file do not touch them. `docs/metrics-adapter/reference.md` lists them.

mod details;
mod sources;

use std::collections::BTreeMap;

use exposition::{Family, Kind, Labels};
use jmx::{AttributeInfo, ObjectName, Value};

use super::Naming;
use super::budget::Budget;
use super::flatten::{short, text};
pub use details::{JvmDetails, NativeMemory, RuntimeProperties};
use sources::{INFO_LABELS, NAMES_OF_0_20, SOURCES, USAGE_KEYS, USAGES};

/// Patterns for the beans that are read.
pub(super) const QUERIES: [&str; 2] = ["java.lang:*", "java.nio:*"];

/// The JVM metrics of one scrape.
#[derive(Debug, Default)]
pub(super) struct JvmFamilies {
    families: BTreeMap<String, Family>,
    /// Values of the labels of `jvm_runtime_info`, in the order of [`INFO_LABELS`].
    info: Option<[String; 3]>,
}

/// Whether any JVM metric is read from this bean.
pub(super) fn wants_bean(name: &ObjectName) -> bool {
    bean_type(name).is_some()
}

/// Whether a JVM metric is read from this attribute of the bean.
pub(super) fn wants_attribute(name: &ObjectName, attribute: &str) -> bool {
    bean_type(name).is_some_and(|bean| attributes().any(|wanted| wanted == (bean, attribute)))
}

/// Lists all attributes that are read, each with the `type` of its bean.
fn attributes() -> impl Iterator<Item = (&'static str, &'static str)> {
    let numbers = SOURCES.iter().map(|source| (source.bean, source.attribute));
    let usages = USAGES.iter().map(|usage| (usage.bean, usage.attribute));
    let texts = INFO_LABELS.iter().map(|label| ("Runtime", label.attribute));
    numbers.chain(usages).chain(texts)
}

/// Returns the `type` property of the bean if a JVM metric is read from it.
fn bean_type(name: &ObjectName) -> Option<&str> {
    let bean = match name.domain() {
        "java.lang" => name.property("type").filter(|bean| *bean != "BufferPool")?,
        "java.nio" => name.property("type").filter(|bean| *bean == "BufferPool")?,
        _ => return None,
    };
    attributes().any(|(known, _)| known == bean).then_some(bean)
}

/// Returns the label that tells beans of the same type apart, if there can be several.
fn bean_labels(bean: &str, name: &ObjectName) -> Labels {
    let label = match bean {
        "GarbageCollector" => "gc",
        "BufferPool" | "MemoryPool" => "pool",
        _ => return Labels::default(),
    };
    Labels::new([(label, short(name.property("name").unwrap_or_default()))])
}

// === impl JvmFamilies ===

impl JvmFamilies {
    /// Adds the JVM metrics that the attributes of this bean provide.
    pub(super) fn bean(
        &mut self,
        name: &ObjectName,
        attributes: &[(&AttributeInfo, &Value)],
        budget: &mut Budget,
    ) {
        let Some(bean) = bean_type(name) else { return };
        let labels = bean_labels(bean, name);
        let value_of = |attribute: &str| {
            attributes
                .iter()
                .find(|(info, _)| info.name == attribute)
                .map(|(_, value)| *value)
        };

        for source in SOURCES.iter().filter(|source| source.bean == bean) {
            if let Some(Value::Number(number)) = value_of(source.attribute) {
                let family = self.family(source.name, source.kind(), source.help);
                let value = number.as_f64() / source.divisor;
                push(family, labels.clone(), value, budget);
            }
        }

        for usage in USAGES.iter().filter(|usage| usage.bean == bean) {
            let Some(Value::Composite { entries, .. }) = value_of(usage.attribute) else {
                continue;
            };
            let area = usage.area.map(|area| Labels::new([("area", area)]));
            let labels = area.as_ref().unwrap_or(&labels);
            for (key, help) in USAGE_KEYS {
                if let Some((_, Value::Number(number))) = entries.iter().find(|it| it.0 == key) {
                    let name = format!("{}_{key}_bytes", usage.prefix);
                    let help = format!("{help} {}", usage.place);
                    let family = self.family(&name, Kind::Gauge, &help);
                    push(family, labels.clone(), number.as_f64(), budget);
                }
            }
        }

        if bean == "Runtime" {
            self.info = Some(INFO_LABELS.map(|label| {
                let value = value_of(label.attribute).and_then(text);
                short(&value.unwrap_or_default()).to_owned()
            }));
        }
    }

    fn family(&mut self, name: &str, kind: Kind, help: &str) -> &mut Family {
        self.families
            .entry(name.to_owned())
            .or_insert_with(|| Family {
                name: name.to_owned(),
                help: help.to_owned(),
                kind,
                samples: Vec::new(),
            })
    }

    /// Copies each family that has another name in the agent 0.20 to that name.
    fn add_names_of_0_20(&mut self, budget: &mut Budget) {
        for (name, old_name) in NAMES_OF_0_20 {
            let Some(original) = self.families.get(name).cloned() else {
                continue;
            };
            let family = self.family(old_name, original.kind, &original.help);
            for (labels, value) in original.samples {
                push(family, labels, value, budget);
            }
        }
    }

    /// Inserts the JVM families into the sorted families of the rules. If both have a name, the family of the rules
    /// wins, so that turning the JVM metrics on changes no series of a page.
    pub(super) fn finish(
        mut self,
        families: &mut Vec<Family>,
        naming: Naming,
        budget: &mut Budget,
    ) {
        if let Some(values) = self.info.take() {
            let names = INFO_LABELS.map(|label| label.name);
            let labels = Labels::new(names.into_iter().zip(values));
            let help = "Always 1; the labels have the name, vendor and version of the Java runtime";
            let family = self.family("jvm_runtime_info", Kind::Gauge, help);
            push(family, labels, 1.0, budget);
        }
        if naming == Naming::V0 {
            self.add_names_of_0_20(budget);
        }

        for mut family in self.families.into_values() {
            // An application can register further beans with the type and the name of one of the JVM's.
            family.samples.sort_by(|one, other| one.0.cmp(&other.0));
            family.samples.dedup_by(|later, first| later.0 == first.0);

            let place = families.binary_search_by(|other| other.name.cmp(&family.name));
            if let Err(place) = place
                && !family.samples.is_empty()
            {
                families.insert(place, family);
            }
        }
    }
}

fn push(family: &mut Family, labels: Labels, value: f64, budget: &mut Budget) {
    let bytes = size_of::<(Labels, f64)>() + labels.as_str().len();
    if budget.page.take(bytes) {
        family.samples.push((labels, value));
    } else {
        budget.refuse(1);
    }
}

//! Makes the JVM metrics whose values are not among the attributes that a scrape reads.

use std::collections::BTreeMap;

use exposition::{Kind, Labels};
use jmx::Value;

use super::sources::INFO_LABELS;
use super::{Budget, JvmFamilies, push, short};

/// Results of operations of the JVM, and other values that need a call of their own. A missing value has no metric.
#[derive(Clone, Debug, Default)]
pub struct JvmDetails {
    pub properties: RuntimeProperties,
    /// Number of threads in each state.
    pub thread_states: BTreeMap<&'static str, usize>,
    /// Threads in a deadlock of any kind.
    pub deadlocked: Option<usize>,
    /// Threads in a deadlock of `synchronized` blocks.
    pub deadlocked_on_monitors: Option<usize>,
    pub native_memory: Vec<NativeMemory>,
    pub resident_bytes: Option<u64>,
}

/// The system properties that are labels of `jvm_runtime_info`. Others are not kept, because they may be secrets.
#[derive(Clone, Debug, Default)]
pub struct RuntimeProperties([Option<String>; 3]);

/// One category of the JVM's native memory tracking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NativeMemory {
    pub pool: String,
    pub reserved_bytes: u64,
    pub committed_bytes: u64,
}

// === impl RuntimeProperties ===

impl RuntimeProperties {
    /// Takes the properties from the attribute `SystemProperties`, which is a table over JMX and a map from Jolokia.
    #[must_use]
    pub fn new(system_properties: &Value) -> Self {
        Self(INFO_LABELS.map(|label| {
            let value = match system_properties {
                Value::Composite { entries, .. } => text_at(entries, label.property),
                Value::Tabular { rows, .. } => rows
                    .iter()
                    .find(|row| text_at(row, "key") == Some(label.property))
                    .and_then(|row| text_at(row, "value")),
                _ => None,
            };
            value.map(|value| short(value).to_owned())
        }))
    }
}

fn text_at<'a>(entries: &'a [(String, Value)], key: &str) -> Option<&'a str> {
    match entries.iter().find(|(name, _)| name == key)? {
        (_, Value::Text(text)) => Some(text),
        _ => None,
    }
}

// === impl JvmFamilies ===

impl JvmFamilies {
    /// Adds the metrics of the details. Must be called after the last bean.
    pub(crate) fn details(&mut self, details: &JvmDetails, budget: &mut Budget) {
        for (label, property) in self.info.iter_mut().flatten().zip(&details.properties.0) {
            if let Some(property) = property {
                label.clone_from(property);
            }
        }

        let mut gauge = |name: &str, help: &str, label: Option<(&str, &str)>, value: f64| {
            let family = self.family(name, Kind::Gauge, help);
            push(family, Labels::new(label), value, budget);
        };
        for (state, count) in &details.thread_states {
            let help = "Threads of the JVM that are in this state";
            let label = Some(("state", *state));
            gauge("jvm_threads_state", help, label, *count as f64);
        }
        if let Some(count) = details.deadlocked {
            let help = "Threads that wait for each other's locks or synchronized blocks";
            gauge("jvm_threads_deadlocked", help, None, count as f64);
        }
        if let Some(count) = details.deadlocked_on_monitors {
            let help = "Threads that wait for each other's synchronized blocks";
            gauge("jvm_threads_deadlocked_monitor", help, None, count as f64);
        }
        for memory in &details.native_memory {
            let label = Some(("pool", short(&memory.pool)));
            gauge(
                "jvm_native_memory_reserved_bytes",
                "Address space that the JVM has reserved for this purpose, in bytes",
                label,
                memory.reserved_bytes as f64,
            );
            gauge(
                "jvm_native_memory_committed_bytes",
                "Memory that the system has granted to the JVM for this purpose, in bytes",
                label,
                memory.committed_bytes as f64,
            );
        }
        if let Some(bytes) = details.resident_bytes {
            let help = "Physical memory that the JVM process occupies, in bytes";
            gauge("process_resident_memory_bytes", help, None, bytes as f64);
        }
    }
}

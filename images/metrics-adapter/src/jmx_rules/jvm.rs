//! Makes the metrics of `jvmMetrics` from the beans of the JVM, with the names that the Java agent of `jmx_exporter`
//! uses. Rules and filters of the file do not touch them.
//!
//! Metrics that no attribute provides are missing: thread states, deadlocks, and bytes allocated per pool.
//! The label `runtime` of `jvm_runtime_info` has the name of the virtual machine instead of the runtime's.

use std::collections::BTreeMap;

use exposition::{Family, Kind, Labels};
use jmx::{AttributeInfo, ObjectName, Value};

use super::budget::Budget;
use super::flatten::short;

/// The bean attribute from which a metric family gets its value.
struct Source {
    /// `type` of the bean.
    bean: &'static str,
    attribute: &'static str,
    /// Key of composite data; empty for a plain attribute.
    key: &'static str,
    name: &'static str,
    /// Name and value of a label; an empty value stands for the bean's `name`.
    label: Option<(&'static str, &'static str)>,
    kind: Kind,
    factor: f64,
    help: &'static str,
}

/// Families of one scrape.
#[derive(Debug, Default)]
pub(super) struct JvmFamilies(BTreeMap<&'static str, Family>);

const fn plain(
    bean: &'static str,
    attribute: &'static str,
    name: &'static str,
    help: &'static str,
) -> Source {
    Source {
        bean,
        attribute,
        key: "",
        name,
        label: None,
        kind: Kind::Gauge,
        factor: 1.0,
        help,
    }
}

const fn counter(source: Source, factor: f64) -> Source {
    Source {
        kind: Kind::Counter,
        factor,
        ..source
    }
}

const fn labelled(source: Source, name: &'static str, value: &'static str) -> Source {
    Source {
        label: Some((name, value)),
        ..source
    }
}

const SOURCES: [Source; 19] = [
    plain(
        "ClassLoading",
        "LoadedClassCount",
        "jvm_classes_currently_loaded",
        "Classes that the JVM has loaded and not unloaded",
    ),
    counter(
        plain(
            "ClassLoading",
            "TotalLoadedClassCount",
            "jvm_classes_loaded_total",
            LOADED,
        ),
        1.0,
    ),
    counter(
        plain(
            "ClassLoading",
            "UnloadedClassCount",
            "jvm_classes_unloaded_total",
            UNLOADED,
        ),
        1.0,
    ),
    counter(
        plain(
            "Compilation",
            "TotalCompilationTime",
            "jvm_compilation_time_seconds_total",
            COMPILED,
        ),
        0.001,
    ),
    plain(
        "Threading",
        "ThreadCount",
        "jvm_threads_current",
        "Live threads of the JVM, daemon threads included",
    ),
    plain(
        "Threading",
        "DaemonThreadCount",
        "jvm_threads_daemon",
        "Live daemon threads of the JVM",
    ),
    plain(
        "Threading",
        "PeakThreadCount",
        "jvm_threads_peak",
        "Highest number of live threads since the JVM started",
    ),
    counter(
        plain(
            "Threading",
            "TotalStartedThreadCount",
            "jvm_threads_started_total",
            STARTED,
        ),
        1.0,
    ),
    plain(
        "Memory",
        "ObjectPendingFinalizationCount",
        "jvm_memory_objects_pending_finalization",
        "Objects that wait until their finalizer runs",
    ),
    labelled(
        Source {
            kind: Kind::Untyped,
            ..plain(
                "GarbageCollector",
                "CollectionCount",
                "jvm_gc_collection_seconds_count",
                GC,
            )
        },
        "gc",
        "",
    ),
    labelled(
        Source {
            kind: Kind::Untyped,
            factor: 0.001,
            ..plain(
                "GarbageCollector",
                "CollectionTime",
                "jvm_gc_collection_seconds_sum",
                GC,
            )
        },
        "gc",
        "",
    ),
    labelled(
        plain(
            "BufferPool",
            "MemoryUsed",
            "jvm_buffer_pool_used_bytes",
            "Memory that the JVM uses for this buffer pool, in bytes",
        ),
        "pool",
        "",
    ),
    labelled(
        plain(
            "BufferPool",
            "TotalCapacity",
            "jvm_buffer_pool_capacity_bytes",
            "Total capacity of the buffers in this pool, in bytes",
        ),
        "pool",
        "",
    ),
    labelled(
        plain(
            "BufferPool",
            "Count",
            "jvm_buffer_pool_used_buffers",
            "Buffers in this buffer pool",
        ),
        "pool",
        "",
    ),
    counter(
        plain(
            "OperatingSystem",
            "ProcessCpuTime",
            "process_cpu_seconds_total",
            CPU,
        ),
        1e-9,
    ),
    plain(
        "OperatingSystem",
        "OpenFileDescriptorCount",
        "process_open_fds",
        "Open file descriptors of the JVM process",
    ),
    plain(
        "OperatingSystem",
        "MaxFileDescriptorCount",
        "process_max_fds",
        "Limit on open file descriptors of the JVM process",
    ),
    plain(
        "OperatingSystem",
        "CommittedVirtualMemorySize",
        "process_virtual_memory_bytes",
        "Virtual memory of the JVM process, in bytes",
    ),
    Source {
        factor: 0.001,
        ..plain(
            "Runtime",
            "StartTime",
            "process_start_time_seconds",
            "Start time of the JVM, in seconds since 1970",
        )
    },
];
const LOADED: &str = "Classes that the JVM has loaded since it started";
const UNLOADED: &str = "Classes that the JVM has unloaded since it started";
const COMPILED: &str = "Time that the JVM has spent on compiling bytecode, in seconds";
const STARTED: &str = "Threads that were started since the JVM started";
const GC: &str =
    "Number of garbage collections (_count) and the seconds spent on them (_sum), by collector";
const CPU: &str = "CPU time of the JVM process in user and system mode, in seconds";

/// A composite attribute that describes memory usage. Each of its four keys becomes a metric family.
struct Usage {
    bean: &'static str,
    attribute: &'static str,
    /// Families in the order of [`USAGE_KEYS`].
    names: [&'static str; 4],
    /// Name and value of the label, as in [`Source`].
    label: (&'static str, &'static str),
}
const USAGES: [Usage; 4] = [
    Usage {
        bean: "Memory",
        attribute: "HeapMemoryUsage",
        names: AREAS,
        label: ("area", "heap"),
    },
    Usage {
        bean: "Memory",
        attribute: "NonHeapMemoryUsage",
        names: AREAS,
        label: ("area", "nonheap"),
    },
    Usage {
        bean: "MemoryPool",
        attribute: "Usage",
        names: [
            "jvm_memory_pool_used_bytes",
            "jvm_memory_pool_committed_bytes",
            "jvm_memory_pool_max_bytes",
            "jvm_memory_pool_init_bytes",
        ],
        label: ("pool", ""),
    },
    Usage {
        bean: "MemoryPool",
        attribute: "CollectionUsage",
        names: [
            "jvm_memory_pool_collection_used_bytes",
            "jvm_memory_pool_collection_committed_bytes",
            "jvm_memory_pool_collection_max_bytes",
            "jvm_memory_pool_collection_init_bytes",
        ],
        label: ("pool", ""),
    },
];
const AREAS: [&str; 4] = [
    "jvm_memory_used_bytes",
    "jvm_memory_committed_bytes",
    "jvm_memory_max_bytes",
    "jvm_memory_init_bytes",
];
/// Keys of the composite data that describes memory usage.
const USAGE_KEYS: [&str; 4] = ["used", "committed", "max", "init"];
/// Attributes and labels of `jvm_runtime_info`.
const INFO: [(&str, &str); 3] = [
    ("VmName", "runtime"),
    ("VmVendor", "vendor"),
    ("VmVersion", "version"),
];

/// Patterns for the beans that are read.
pub(super) const QUERIES: [&str; 2] = ["java.lang:*", "java.nio:*"];

/// Whether any JVM metric is read from this bean.
pub(super) fn wants_bean(name: &ObjectName) -> bool {
    bean_type(name).is_some()
}

/// Whether a JVM metric is read from this attribute of the bean.
pub(super) fn wants_attribute(name: &ObjectName, attribute: &str) -> bool {
    bean_type(name).is_some_and(|bean| {
        sources().any(|source| source.bean == bean && source.attribute == attribute)
            || (bean == "Runtime" && INFO.iter().any(|(name, _)| *name == attribute))
    })
}

/// Lists all sources: the plain attributes, then one for each key of each memory usage attribute.
fn sources() -> impl Iterator<Item = Source> {
    let usages = USAGES.iter().flat_map(
        |Usage {
             bean,
             attribute,
             names,
             label,
         }| {
            let keys = names.iter().zip(USAGE_KEYS);
            keys.map(|(name, key)| Source {
                key,
                ..labelled(
                    plain(
                        bean,
                        attribute,
                        name,
                        "Memory of the JVM in this area or pool, in bytes",
                    ),
                    label.0,
                    label.1,
                )
            })
        },
    );
    SOURCES.into_iter().chain(usages)
}

/// Returns the `type` property of the bean if a JVM metric is read from it.
fn bean_type(name: &ObjectName) -> Option<&str> {
    let bean = name.property("type")?;
    let in_expected_domain = match name.domain() {
        "java.lang" => bean != "BufferPool",
        "java.nio" => bean == "BufferPool",
        _ => false,
    };
    let has_metrics = bean == "Runtime" || sources().any(|source| source.bean == bean);
    (in_expected_domain && has_metrics).then_some(bean)
}

fn push(family: &mut Family, labels: Labels, value: f64, budget: &mut Budget) {
    let bytes = size_of::<(Labels, f64)>() + labels.as_str().len();
    if budget.page.take(bytes) {
        family.samples.push((labels, value));
    } else {
        budget.refuse(1);
    }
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
        for source in sources().filter(|source| source.bean == bean) {
            let value = attributes
                .iter()
                .find(|(info, _)| info.name == source.attribute);
            let number = match (source.key, value.map(|(_, value)| *value)) {
                ("", Some(Value::Number(number))) => number.as_f64(),
                (key, Some(Value::Composite { entries, .. })) => {
                    match entries.iter().find(|(name, _)| name == key) {
                        Some((_, Value::Number(number))) => number.as_f64(),
                        _ => continue,
                    }
                }
                _ => continue,
            };
            let label = source.label.map(|(label, value)| match value {
                "" => (label, short(name.property("name").unwrap_or_default())),
                value => (label, value),
            });
            let family = self.family(source.name, source.kind, source.help);
            push(family, Labels::new(label), number * source.factor, budget);
        }
        if bean == "Runtime" {
            let text = |wanted: &str| {
                let found = attributes.iter().find(|(info, _)| info.name == wanted);
                let text = found.and_then(|(_, value)| super::flatten::text(value));
                text.map(|text| short(&text).to_owned()).unwrap_or_default()
            };
            let labels = Labels::new(INFO.map(|(attribute, label)| (label, text(attribute))));
            let family = self.family(
                "jvm_runtime_info",
                Kind::Gauge,
                "Always 1; the labels have the name, vendor and version of the JVM",
            );
            push(family, labels, 1.0, budget);
        }
    }

    fn family(&mut self, name: &'static str, kind: Kind, help: &str) -> &mut Family {
        self.0.entry(name).or_insert_with(|| Family {
            name: name.to_owned(),
            help: help.to_owned(),
            kind,
            samples: Vec::new(),
        })
    }

    /// Inserts the JVM families into the sorted families of the rules. If both have a name, the family of the rules
    /// wins.
    pub(super) fn finish(self, families: &mut Vec<Family>) {
        for family in self
            .0
            .into_values()
            .filter(|family| !family.samples.is_empty())
        {
            let at = families.binary_search_by(|other| other.name.cmp(&family.name));
            if let Err(at) = at {
                families.insert(at, family);
            }
        }
    }
}

//! Lists the bean attributes from which the JVM metrics get their values.

use exposition::Kind;

/// A numeric attribute that becomes a metric.
pub(super) struct Source {
    /// The property `type` of the bean.
    pub(super) bean: &'static str,
    pub(super) attribute: &'static str,
    pub(super) name: &'static str,
    /// How many units of the attribute are one unit of the metric.
    pub(super) divisor: f64,
    pub(super) help: &'static str,
}

/// A composite attribute that describes memory usage. Each of the [`USAGE_KEYS`] becomes a gauge `PREFIX_KEY_bytes`.
pub(super) struct Usage {
    /// The property `type` of the bean.
    pub(super) bean: &'static str,
    pub(super) attribute: &'static str,
    pub(super) prefix: &'static str,
    /// Value of the label `area`.
    pub(super) area: Option<&'static str>,
    /// End of the help text.
    pub(super) place: &'static str,
}

// === impl Source ===

impl Source {
    /// The type of the metric, which follows from the suffix of its name by the conventions of Prometheus.
    pub(super) fn kind(&self) -> Kind {
        match self.name.rsplit('_').next() {
            Some("total") => Kind::Counter,
            Some("count" | "sum") => Kind::Summary,
            _ => Kind::Gauge,
        }
    }
}

pub(super) const SOURCES: &[Source] = &[
    Source {
        bean: "ClassLoading",
        attribute: "LoadedClassCount",
        name: "jvm_classes_currently_loaded",
        divisor: 1.0,
        help: "Classes that the JVM has loaded and not unloaded",
    },
    Source {
        bean: "ClassLoading",
        attribute: "TotalLoadedClassCount",
        name: "jvm_classes_loaded_total",
        divisor: 1.0,
        help: "Classes that the JVM has loaded since it started",
    },
    Source {
        bean: "ClassLoading",
        attribute: "UnloadedClassCount",
        name: "jvm_classes_unloaded_total",
        divisor: 1.0,
        help: "Classes that the JVM has unloaded since it started",
    },
    Source {
        bean: "Compilation",
        attribute: "TotalCompilationTime",
        name: "jvm_compilation_time_seconds_total",
        divisor: 1e3,
        help: "Time that the JVM has spent on compiling bytecode, in seconds",
    },
    Source {
        bean: "Threading",
        attribute: "ThreadCount",
        name: "jvm_threads_current",
        divisor: 1.0,
        help: "Live threads of the JVM, daemon threads included",
    },
    Source {
        bean: "Threading",
        attribute: "DaemonThreadCount",
        name: "jvm_threads_daemon",
        divisor: 1.0,
        help: "Live daemon threads of the JVM",
    },
    Source {
        bean: "Threading",
        attribute: "PeakThreadCount",
        name: "jvm_threads_peak",
        divisor: 1.0,
        help: "Highest number of live threads since the JVM started",
    },
    Source {
        bean: "Threading",
        attribute: "TotalStartedThreadCount",
        name: "jvm_threads_started_total",
        divisor: 1.0,
        help: "Threads that were started since the JVM started",
    },
    Source {
        bean: "Memory",
        attribute: "ObjectPendingFinalizationCount",
        name: "jvm_memory_objects_pending_finalization",
        divisor: 1.0,
        help: "Objects that wait until their finalizer runs",
    },
    Source {
        bean: "GarbageCollector",
        attribute: "CollectionCount",
        name: "jvm_gc_collection_seconds_count",
        divisor: 1.0,
        help: "Number of garbage collections (_count) and the seconds spent on them (_sum), by collector",
    },
    Source {
        bean: "GarbageCollector",
        attribute: "CollectionTime",
        name: "jvm_gc_collection_seconds_sum",
        divisor: 1e3,
        help: "Number of garbage collections (_count) and the seconds spent on them (_sum), by collector",
    },
    Source {
        bean: "BufferPool",
        attribute: "MemoryUsed",
        name: "jvm_buffer_pool_used_bytes",
        divisor: 1.0,
        help: "Memory that the JVM uses for this buffer pool, in bytes",
    },
    Source {
        bean: "BufferPool",
        attribute: "TotalCapacity",
        name: "jvm_buffer_pool_capacity_bytes",
        divisor: 1.0,
        help: "Total capacity of the buffers in this pool, in bytes",
    },
    Source {
        bean: "BufferPool",
        attribute: "Count",
        name: "jvm_buffer_pool_used_buffers",
        divisor: 1.0,
        help: "Buffers in this buffer pool",
    },
    Source {
        bean: "OperatingSystem",
        attribute: "ProcessCpuTime",
        name: "process_cpu_seconds_total",
        divisor: 1e9,
        help: "CPU time of the JVM process in user and system mode, in seconds",
    },
    Source {
        bean: "OperatingSystem",
        attribute: "OpenFileDescriptorCount",
        name: "process_open_fds",
        divisor: 1.0,
        help: "Open file descriptors of the JVM process",
    },
    Source {
        bean: "OperatingSystem",
        attribute: "MaxFileDescriptorCount",
        name: "process_max_fds",
        divisor: 1.0,
        help: "Limit on open file descriptors of the JVM process",
    },
    Source {
        bean: "OperatingSystem",
        attribute: "CommittedVirtualMemorySize",
        name: "process_virtual_memory_bytes",
        divisor: 1.0,
        help: "Virtual memory of the JVM process, in bytes",
    },
    Source {
        bean: "Runtime",
        attribute: "StartTime",
        name: "process_start_time_seconds",
        divisor: 1e3,
        help: "Start time of the JVM, in seconds since 1970",
    },
];

pub(super) const USAGES: &[Usage] = &[
    Usage {
        bean: "Memory",
        attribute: "HeapMemoryUsage",
        prefix: "jvm_memory",
        area: Some("heap"),
        place: "in this area",
    },
    Usage {
        bean: "Memory",
        attribute: "NonHeapMemoryUsage",
        prefix: "jvm_memory",
        area: Some("nonheap"),
        place: "in this area",
    },
    Usage {
        bean: "MemoryPool",
        attribute: "Usage",
        prefix: "jvm_memory_pool",
        area: None,
        place: "in this pool",
    },
    Usage {
        bean: "MemoryPool",
        attribute: "CollectionUsage",
        prefix: "jvm_memory_pool_collection",
        area: None,
        place: "in this pool, as of its last garbage collection",
    },
];

/// Keys of the composite data that describes memory usage, each with the beginning of its help text.
pub(super) const USAGE_KEYS: [(&str, &str); 4] = [
    ("used", "Bytes that the JVM uses"),
    ("committed", "Bytes that the system has granted to the JVM"),
    (
        "max",
        "Most bytes (-1 without a limit) that the JVM may use",
    ),
    ("init", "Bytes that the JVM requested at its start"),
];

/// The metrics that the agent 0.20 names differently: the name in 1.x, and the name in 0.20.
pub(super) const NAMES_OF_0_20: [(&str, &str); 9] = [
    ("jvm_memory_used_bytes", "jvm_memory_bytes_used"),
    ("jvm_memory_committed_bytes", "jvm_memory_bytes_committed"),
    ("jvm_memory_max_bytes", "jvm_memory_bytes_max"),
    ("jvm_memory_init_bytes", "jvm_memory_bytes_init"),
    ("jvm_memory_pool_used_bytes", "jvm_memory_pool_bytes_used"),
    (
        "jvm_memory_pool_committed_bytes",
        "jvm_memory_pool_bytes_committed",
    ),
    ("jvm_memory_pool_max_bytes", "jvm_memory_pool_bytes_max"),
    ("jvm_memory_pool_init_bytes", "jvm_memory_pool_bytes_init"),
    ("jvm_runtime_info", "jvm_info"),
];

/// A label of `jvm_runtime_info`.
pub(super) struct InfoLabel {
    pub(super) name: &'static str,
    /// The system property with the value.
    pub(super) property: &'static str,
    /// The attribute of the bean `Runtime` that is used if the property cannot be read.
    pub(super) attribute: &'static str,
}

pub(super) const INFO_LABELS: [InfoLabel; 3] = [
    InfoLabel {
        name: "runtime",
        property: "java.runtime.name",
        attribute: "VmName",
    },
    InfoLabel {
        name: "vendor",
        property: "java.vm.vendor",
        attribute: "VmVendor",
    },
    InfoLabel {
        name: "version",
        property: "java.runtime.version",
        attribute: "VmVersion",
    },
];

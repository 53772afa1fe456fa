//! The metrics of the Java agent, read from real JVMs with `--jvm-metrics`.

use std::collections::BTreeSet;
use std::path::Path;

use exposition::Format;
use exposition::read::{self, ReadFamily};

use crate::support::adapter::{Adapter, command, get};
use crate::support::jvm::{Jdk, Launch};

/// The manual, whose table of metrics must be what the page has.
const MANUAL: &str = include_str!("../../../../docs/metrics-adapter/reference.md");

/// Starts the adapter with a configuration file, and with the variable that the sidecars set.
fn start(dir: &Path, config: &str) -> Adapter {
    let file = dir.join("adapter.yml");
    std::fs::write(&file, config).unwrap();
    let mut command = command(&["--listen=127.0.0.1:0", "--scrape-timeout=1m", "--config"]);
    command.arg(file).env("METRICS_ADAPTER_JVM_METRICS", "true");
    Adapter::start(command)
}

/// Parses the page strictly, which refuses a series that appears twice.
fn page(adapter: &Adapter) -> Vec<ReadFamily> {
    read::page(Format::Text, adapter.metrics().as_bytes()).unwrap()
}

/// The values of all series with this name that have these labels.
fn values(page: &[ReadFamily], name: &str, labels: &[(&str, &str)]) -> Vec<f64> {
    page.iter()
        .flat_map(|family| &family.samples)
        .filter(|sample| sample.name == name)
        .filter(|sample| {
            let has = |&(name, value): &(&str, &str)| {
                sample.labels.contains(&(name.to_owned(), value.to_owned()))
            };
            labels.iter().all(has)
        })
        .map(|sample| sample.value)
        .collect()
}

/// Name, type and labels of each JVM metric on a page, in the form of the manual's table.
fn rows(page: &[ReadFamily]) -> BTreeSet<String> {
    let row = |family: &ReadFamily| {
        let labels: Vec<String> = family.samples[0]
            .labels
            .iter()
            .map(|(name, _)| format!("`{name}`"))
            .collect();
        let kind = format!("{:?}", family.kind).to_lowercase();
        format!("`{}` | {kind} | {}", family.name, labels.join(", "))
    };
    page.iter()
        .filter(|family| family.name.starts_with("jvm_") || family.name.starts_with("process_"))
        .map(row)
        .collect()
}

fn documented_rows() -> BTreeSet<String> {
    MANUAL
        .split("\n## ")
        .find(|it| it.starts_with("JVM metrics\n"))
        .unwrap()
        .lines()
        .filter_map(|line| line.strip_prefix("| ").filter(|row| row.starts_with('`')))
        .flat_map(|row| without_braces(row.strip_suffix(" |").unwrap()))
        .collect()
}

/// Expands `a_{b,c}` to `a_b` and `a_c`.
fn without_braces(row: &str) -> Vec<String> {
    let Some((before, rest)) = row.split_once('{') else {
        return vec![row.to_owned()];
    };
    let (choices, after) = rest.split_once('}').unwrap();
    let choices = choices.split(',');
    choices.map(|it| format!("{before}{it}{after}")).collect()
}

#[test]
fn every_documented_metric_is_read_with_real_jvms() {
    for jdk in Jdk::all() {
        let flags = ["-XX:NativeMemoryTracking=summary"];
        let mut jvm = Launch::new(&jdk).flags(&flags).start();
        let dir = tempfile::tempdir().unwrap();
        let rules = "whitelistObjectNames: ['shapes:type=Numbers']";
        std::fs::write(dir.path().join("rules.yml"), rules).unwrap();
        let pid = jvm.pid();
        let config = format!("inputs: [{{type: attach, pid: {pid}, rules: rules.yml}}]");
        let adapter = start(dir.path(), &config);

        let first = page(&adapter);
        assert_eq!(rows(&first), documented_rows());
        assert_eq!(values(&first, "jvm_threads_deadlocked", &[]), [0.0]);
        assert_eq!(values(&first, "jvm_threads_state", &[]).len(), 7);
        let heap = [("pool", "Java Heap")];
        let reserved = values(&first, "jvm_native_memory_reserved_bytes", &heap);
        assert_eq!(reserved, [f64::from(192 << 20)]);
        let runtime = [("runtime", "OpenJDK Runtime Environment")];
        assert_eq!(values(&first, "jvm_runtime_info", &runtime), [1.0]);
        let resident = values(&first, "process_resident_memory_bytes", &[])[0];
        assert!(resident > 1e7, "{resident}");
        assert!(!first.iter().any(|it| it.name.starts_with("java_lang")));

        jvm.command("deadlock");
        jvm.command("gc");
        let second = page(&adapter);
        assert_eq!(values(&second, "jvm_threads_deadlocked", &[]), [2.0]);
        assert_eq!(
            values(&second, "jvm_threads_deadlocked_monitor", &[]),
            [2.0]
        );
        assert!(values(&second, "jvm_threads_state", &[("state", "BLOCKED")])[0] >= 2.0);
        let full = [("gc", "MarkSweepCompact")];
        let collections = |page| values(page, "jvm_gc_collection_seconds_count", &full)[0];
        assert!(collections(&second) > collections(&first));

        for format in [Format::OpenMetrics, Format::Protobuf] {
            let response = get(
                adapter.page,
                "/metrics",
                &[("Accept", format.content_type())],
            );
            let page = read::page(format, &response.body).unwrap();
            assert_eq!(rows(&page).len(), documented_rows().len());
        }
    }
}

#[test]
fn each_input_has_its_own_series_with_real_jvms() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let jvm = Launch::new(&jdk).args(&["--port", "0"]).start();
    let dir = tempfile::tempdir().unwrap();
    let rule = "rules: [{pattern: 'java.lang<name=(.+), type=GarbageCollector><>CollectionCount', \
                name: jvm_gc_collection_seconds_count, labels: {collector: $1}}]";
    let mut config = "inputs:\n".to_owned();
    for (name, rules) in [
        ("plain", "rules: []"),
        ("ruled", rule),
        ("off", "jvmMetrics: false\nrules: []"),
        ("excluded", "excludeJvmMetrics: true\nrules: []"),
    ] {
        std::fs::write(dir.path().join(name), rules).unwrap();
        let target = format!("127.0.0.1:{}", jvm.port());
        config += &format!("- {{type: jmx, name: {name}, target: '{target}', rules: {name}}}\n");
    }

    let page = page(&start(dir.path(), &config));
    for (input, count) in [("plain", 1), ("ruled", 1), ("off", 0), ("excluded", 0)] {
        let series = values(&page, "process_cpu_seconds_total", &[("input", input)]);
        assert_eq!(series.len(), count, "{input}");
    }
    assert_eq!(values(&page, "process_cpu_seconds_total", &[]).len(), 2);
    let counts = |label| values(&page, "jvm_gc_collection_seconds_count", &[label]).len();
    assert_eq!(counts(("gc", "Copy")), 1);
    assert_eq!(counts(("collector", "Copy")), 1);
    let sums = values(&page, "jvm_gc_collection_seconds_sum", &[("gc", "Copy")]);
    assert_eq!(sums.len(), 2);
}

#[test]
fn a_read_only_user_gets_the_attributes_with_real_jvms() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let passwords = write("passwords", "monitor word\n");
    let access = write("access", "monitor readonly\n");
    let args = ["--port", "0", "--password", &passwords, "--access", &access];
    let jvm = Launch::new(&jdk).args(&args).start();
    let config = format!(
        "inputs: [{{type: jmx, target: '127.0.0.1:{}', username: monitor, password: word}}]",
        jvm.port()
    );
    let adapter = start(dir.path(), &config);

    let page = page(&adapter);
    assert_eq!(values(&page, "jmx_scrape_error", &[]), [0.0]);
    assert_eq!(values(&page, "jvm_threads_current", &[]).len(), 1);
    assert!(values(&page, "jvm_threads_deadlocked", &[]).is_empty());
    testing::wait::until("the log names the missing right", || {
        let log = adapter.child.log();
        log.iter().any(|line| line.contains("readwrite"))
    });
}

#[test]
fn without_a_jvm_the_setting_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let config = "inputs: [{type: statsd, udp: '127.0.0.1:0'}]";
    let adapter = start(dir.path(), config);
    adapter.send("orders:1|c");

    let names: Vec<String> = page(&adapter).into_iter().map(|it| it.name).collect();
    assert_eq!(names, ["orders"]);
}

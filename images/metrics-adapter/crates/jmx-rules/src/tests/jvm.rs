use super::*;

fn memory() -> TestBean {
    let usage = composite(&[
        ("committed", long(3)),
        ("init", long(1)),
        ("max", long(4)),
        ("used", long(2)),
    ]);
    (
        "java.lang:type=Memory",
        vec![
            ("HeapMemoryUsage", usage),
            ("Verbose", Value::Boolean(false)),
        ],
    )
}

#[test]
fn platform_beans_become_the_metrics_of_the_agent() {
    let beans = [
        memory(),
        (
            "java.lang:name=G1,type=GarbageCollector",
            vec![("CollectionTime", long(1500))],
        ),
        (
            "java.nio:name=direct,type=BufferPool",
            vec![("Count", long(7))],
        ),
        (
            "java.lang:type=Runtime",
            vec![("VmName", text("V")), ("VmVersion", text("17"))],
        ),
        ("java.lang:type=Other", vec![("Count", long(7))]),
    ];
    assert_eq!(
        twice("jvmMetrics: true\nrules: []", &beans),
        [
            r#"gauge jvm_buffer_pool_used_buffers{pool="direct"} 7"#,
            r#"summary jvm_gc_collection_seconds_sum{gc="G1"} 1.5"#,
            r#"gauge jvm_memory_committed_bytes{area="heap"} 3"#,
            r#"gauge jvm_memory_init_bytes{area="heap"} 1"#,
            r#"gauge jvm_memory_max_bytes{area="heap"} 4"#,
            r#"gauge jvm_memory_used_bytes{area="heap"} 2"#,
            r#"gauge jvm_runtime_info{runtime="V",vendor="",version="17"} 1"#,
        ]
    );
}

#[test]
fn the_naming_of_0_20_adds_the_names_of_that_agent() {
    let keys = ["committed", "init", "max", "used"];
    let usage = || composite(&keys.map(|key| (key, long(5))));
    let pool = vec![("Usage", usage()), ("CollectionUsage", usage())];
    let beans = [
        memory(),
        ("java.lang:name=Eden,type=MemoryPool", pool),
        ("java.lang:type=Runtime", vec![("VmVersion", text("17"))]),
    ];
    let current = twice("jvmMetrics: true\nrules: []", &beans);
    let both = twice("jvmMetrics: true\nrules: []\nnaming: jmx_0.20", &beans);

    let (kept, added): (Vec<_>, Vec<_>) = both.into_iter().partition(|line| current.contains(line));
    assert_eq!(kept, current);
    assert_eq!(
        added,
        [
            r#"gauge jvm_info{runtime="",vendor="",version="17"} 1"#,
            r#"gauge jvm_memory_bytes_committed{area="heap"} 3"#,
            r#"gauge jvm_memory_bytes_init{area="heap"} 1"#,
            r#"gauge jvm_memory_bytes_max{area="heap"} 4"#,
            r#"gauge jvm_memory_bytes_used{area="heap"} 2"#,
            r#"gauge jvm_memory_pool_bytes_committed{pool="Eden"} 5"#,
            r#"gauge jvm_memory_pool_bytes_init{pool="Eden"} 5"#,
            r#"gauge jvm_memory_pool_bytes_max{pool="Eden"} 5"#,
            r#"gauge jvm_memory_pool_bytes_used{pool="Eden"} 5"#,
        ]
    );
}

#[test]
fn rules_see_only_the_platform_beans_that_the_file_selects() {
    let names = |config: &str| {
        let all = twice(&format!("jvmMetrics: true\n{config}"), &[memory()]);
        all.iter().filter(|line| line.contains("java_lang")).count()
    };
    assert_eq!(names(""), 5);
    assert_eq!(names("excludeJvmMetrics: true"), 0);
    assert_eq!(names("includeObjectNames: ['a:*']"), 0);
    assert_eq!(
        names("excludeObjectNameAttributes: {'java.lang:type=Memory': [Verbose]}"),
        4
    );
}

#[test]
fn a_family_of_a_rule_wins_over_a_jvm_metric_of_that_name() {
    let text = "
jvmMetrics: true
rules: [{pattern: 'java.lang<type=Memory><Heap.*>used', name: jvm_memory_used_bytes}]";
    let all = twice(text, &[memory()]);
    assert!(
        all.contains(&"untyped jvm_memory_used_bytes{} 2".to_owned()),
        "{all:?}"
    );
    assert_eq!(all.len(), 4);
}

#[test]
fn platform_beans_are_read_whatever_the_file_includes() {
    let selection = Selection::new(&config("jvmMetrics: true\nincludeObjectNames: ['a:*']"));
    let queries = selection.queries();
    let queries: Vec<&str> = queries.iter().flatten().map(ObjectName::as_str).collect();
    assert_eq!(queries, ["a:*", "java.lang:*", "java.nio:*"]);
    let memory = ObjectName::parse("java.lang:type=Memory").unwrap();
    assert!(selection.wants_bean(&memory));
    assert!(selection.wants_attribute(&memory, &info("HeapMemoryUsage")));
    assert!(!selection.wants_attribute(&memory, &info("Verbose")));
    let other = ObjectName::parse("java.lang:type=Other").unwrap();
    assert!(!selection.wants_bean(&other));
    assert_eq!(
        Selection::new(&config("jvmMetrics: true")).queries(),
        [None]
    );
}

#[test]
fn a_bean_that_imitates_one_of_the_jvm_adds_no_second_series() {
    let beans = [
        ("java.lang:type=Threading", vec![("ThreadCount", long(7))]),
        (
            "java.lang:type=Threading,x=y",
            vec![("ThreadCount", long(8))],
        ),
    ];
    let all = twice("jvmMetrics: true\nrules: []", &beans);
    assert_eq!(all, ["gauge jvm_threads_current{} 7"]);
}

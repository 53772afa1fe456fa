//! The keys of a mapping that `statsd_exporter` does not have.

use statsd::registry::CopyCursor;

use super::*;

const DROP_HOST: &str = "defaults: {drop_labels: [host.name], ttl: 10s}";

fn mapped(mapping: &str, cache_size: usize) -> Core {
    let mapping = Mapping::parse("map.yml".as_ref(), mapping).unwrap();
    Core::new(DIALECTS, Arc::new(mapping), cache_size)
}

/// Returns the sorted samples and the counters after some lines. The cache must make no difference.
fn after(mapping: &str, lines: &[&str]) -> (Vec<String>, Counters) {
    let [cached, uncached] = [1000, 0].map(|cache_size| {
        let mut core = mapped(mapping, cache_size);
        let mut registry = Registry::new(LIMITS);
        core.datagram(&mut registry, lines.join("\n").as_bytes(), MonotonicSecs(1));
        let mut counters = core.counters();
        counters.cache = Default::default();
        let mut samples = samples(&registry, 1);
        samples.sort();
        (samples, counters)
    });
    assert_eq!(cached, uncached);
    cached
}

#[test]
fn signed_gauges_are_set_where_the_mapping_says_so() {
    let mapping = "
defaults: {signed_gauges: set}
mappings: [{match: jobs, name: jobs, signed_gauges: shift}, {match: heat, name: heat}]";
    let lines = ["cold:-5|g", "heat:+1:+2|g", "jobs:-5|g"].repeat(3);
    assert_eq!(after(mapping, &lines).0, ["cold -5", "heat 2", "jobs -15"]);
    assert_eq!(after("", &lines).0, ["cold -15", "heat 9", "jobs -15"]);
}

#[test]
fn names_outside_ascii_are_counted_or_kept_apart() {
    let lines = ["注文:1|c", "在庫:5|c", "t:1|c|#ä:1,ö:2", "plain:1|c|#a:ü"].repeat(2);

    let (samples, counters) = after("defaults: {non_ascii_names: replace}", &lines);
    assert_eq!(samples, ["__ 12", r#"plain{a="ü"} 2"#, r#"t{_="2"} 2"#]);
    assert_eq!(counters.non_ascii_replaced, 6);

    let (samples, counters) = after("", &lines);
    let expected = [
        r#"plain{a="ü"} 2"#,
        r#"t{u00e4_="1",u00f6_="2"} 2"#,
        "u5728_u5eab_ 10",
        "u6ce8_u6587_ 2",
    ];
    assert_eq!(samples, expected);
    assert_eq!(counters.non_ascii_replaced, 0);
}

#[test]
fn series_that_differ_only_in_a_dropped_label_are_added_up() {
    let mapping = "
defaults: {drop_labels: [host, pod], observer_type: histogram, histogram_options: {buckets: [2]}}
mappings:
- {match: kept, name: kept, drop_labels: []}
- {match: disk.*, name: disk, labels: {host: $1}}";
    let lines = [
        "c:1|c|#host:a,zone:x",
        "c:2|c|#host:b,zone:x",
        "g:10|g|#host:a,pod:1",
        "g:20|g|#pod:1,host:a",
        "g:3|g|#host:b",
        "g:-1|g|#host:b",
        "g:100|g",
        "h:1|h|#host:a",
        "h:3|h|#host:b",
        "s:ann|s|#host:a",
        "s:ann|s|#host:b",
        "kept:1|c|#host:a",
        "disk.a:1|g",
        "disk.b:2|g",
        "_sc|up|1|#host:a",
    ];
    let expected = [
        r#"c{zone="x"} 6"#,
        "disk 3",
        "g 122",
        r#"h_bucket{le="+Inf"} 4"#,
        r#"h_bucket{le="2"} 2"#,
        "h_count 4",
        "h_sum 8",
        r#"kept{host="a"} 2"#,
        "s 1",
        r#"up{host="a"} 1"#,
    ];
    assert_eq!(after(mapping, &lines.repeat(2)).0, expected);
}

#[test]
fn a_silent_sender_leaves_the_sum_of_gauges_but_not_a_counter() {
    let mut core = mapped(DROP_HOST, 1000);
    let mut registry = Registry::new(LIMITS);
    let mut send = |lines: &str, now| {
        core.sweep(&mut registry, MonotonicSecs(now));
        core.datagram(&mut registry, lines.as_bytes(), MonotonicSecs(now));
        samples(&registry, now)
    };

    send("c:1|c|#host.name:a\ng:1|g|#host.name:a", 0);
    send("c:2|c|#host.name:b\ng:2|g|#host.name:b", 5);
    assert_eq!(send("", 10), ["c 3", "g 3"]);
    assert_eq!(send("", 11), ["c 3", "g 2"]);
    assert_eq!(send("g:+4|g|#host.name:a", 12), ["c 3", "g 6"]);
    assert!(send("", 23).is_empty());
}

#[test]
fn parts_of_a_gauge_are_limited_and_expired_ones_make_room() {
    let by_bytes = Limits {
        bytes_max: 20_000,
        ..LIMITS
    };
    let by_count = Limits {
        family_series_max: 50,
        ..LIMITS
    };
    for limits in [by_bytes, by_count] {
        let mut core = mapped(DROP_HOST, 1000);
        let mut registry = Registry::new(limits);
        for host in 0..1000 {
            let line = format!("g:1|g|#host.name:{host}");
            core.line(&mut registry, line.as_bytes(), MonotonicSecs(0));
        }
        let refused = core.counters().events_over_limit;
        assert!((1..1000).contains(&refused), "{refused}");
        assert_eq!(samples(&registry, 0), [format!("g {}", 1000 - refused)]);
        assert!(registry.counters().bytes_reserved <= 20_000);

        core.line(&mut registry, b"g:1|g|#host.name:0", MonotonicSecs(5));
        core.line(&mut registry, b"g:7|g|#host.name:new", MonotonicSecs(12));
        assert_eq!(samples(&registry, 12), ["g 8"]);
    }
}

#[test]
fn a_restored_sum_of_gauges_still_knows_its_parts() {
    let mut core = mapped(DROP_HOST, 0);
    let mut registry = Registry::new(LIMITS);
    core.datagram(
        &mut registry,
        b"g:1|g|#host.name:a\ng:2|g|#host.name:b",
        MonotonicSecs(0),
    );
    let saved = registry.copy(&mut CopyCursor::default(), 100, MonotonicSecs(4));

    let mut registry = Registry::new(LIMITS);
    registry.restore(&saved[0], MonotonicSecs(100)).unwrap();
    core.line(&mut registry, b"g:10|g|#host.name:a", MonotonicSecs(100));
    assert_eq!(samples(&registry, 106), ["g 12"]);
    assert_eq!(samples(&registry, 107), ["g 10"]);
}

#[test]
fn graphite_gauges_are_added_up() {
    let mapping = Mapping::parse("map.yml".as_ref(), DROP_HOST).unwrap();
    let mut core = mapped("", 0);
    core.remap_graphite(Arc::new(mapping), Duration::ZERO);
    let mut registry = Registry::new(LIMITS);
    let lines = b"g;host.name=a 1\ng;host.name=b 2\ng;host.name=a 5";
    core.graphite(&mut registry, lines, MonotonicSecs(0), UNIX_EPOCH);
    assert_eq!(samples(&registry, 0), ["g 7"]);
}

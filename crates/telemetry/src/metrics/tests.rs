//! Tests the formats of the `/metrics` response.

use super::*;

#[test]
fn values_follow_the_text_format() {
    let mut families = Families::default();
    let checks = [(["a\"b\\c\nd", "true"], true)];
    families.gauges(
        "mgmt_check_passing",
        &["check", "critical"],
        "Passes",
        checks,
    );
    families.gauge("process_threads", "Threads", 3_u64);
    families.counters("none_total", &["label"], "None", [([""; 1], 0.0); 0]);
    let text = String::from_utf8(families.text()).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[1], "# TYPE mgmt_check_passing gauge");
    assert_eq!(
        lines[2],
        r#"mgmt_check_passing{check="a\"b\\c\nd",critical="true"} 1"#
    );
    assert_eq!(lines[5], "process_threads 3");
    assert_eq!(
        lines[6..],
        ["# HELP none_total None", "# TYPE none_total counter"]
    );
}

#[test]
fn samples_with_equal_labels_are_added_up() {
    let mut families = Families::default();
    let samples = [(["b"], 1.0), (["a"], 2.0), (["b"], 4.0)];
    families.counters("calls_total", &["server"], "Calls", samples);
    let text = String::from_utf8(families.text()).unwrap();
    let series: Vec<&str> = text.lines().skip(2).collect();
    assert_eq!(
        series,
        [
            r#"calls_total{server="b"} 5"#,
            r#"calls_total{server="a"} 2"#
        ]
    );
}

#[test]
fn metrics_of_an_image_are_sorted_and_those_without_samples_are_left_out() {
    let metrics = ImageMetrics::default();
    metrics.set(|families| {
        families.gauges("b", &["pool"], "B", [(["y"], 0.5), (["x"], 2.0)]);
        families.counters("none_total", &["label"], "None", [([""; 1], 0.0); 0]);
        families.counter("a_total", r"A\", 1_u64);
    });

    let expected = r#"
# HELP a_total A\\
# TYPE a_total counter
a_total 1
# HELP b B
# TYPE b gauge
b{pool="x"} 2
b{pool="y"} 0.5
"#;
    assert_eq!(
        String::from_utf8(metrics.text()).unwrap(),
        expected.trim_start()
    );
}

#[test]
fn histograms_have_cumulative_buckets_in_seconds() {
    let latency = Latency::default();
    for millis in [250, 500, 100_000] {
        latency.observe(std::time::Duration::from_millis(millis));
    }
    let mut families = Families::default();
    families.histograms("call_seconds", &["pool"], "Calls", [(["a"], &latency)]);

    for format in [Format::Text, Format::OpenMetrics] {
        let text = format.convert(String::from_utf8(families.text()).unwrap());
        for expected in [
            "# TYPE call_seconds histogram",
            r#"call_seconds_bucket{pool="a",le="0.1"} 0"#,
            r#"call_seconds_bucket{pool="a",le="0.25"} 1"#,
            r#"call_seconds_bucket{pool="a",le="60"} 2"#,
            r#"call_seconds_bucket{pool="a",le="+Inf"} 3"#,
            r#"call_seconds_sum{pool="a"} 100.75"#,
            r#"call_seconds_count{pool="a"} 3"#,
        ] {
            assert!(
                text.lines().any(|line| line == expected),
                "{expected}: {text}"
            );
        }
    }
}

#[test]
fn the_client_chooses_the_format_by_weight() {
    const OPEN: &str = "application/openmetrics-text;version=1.0.0";
    let chosen = |accept: &str| {
        let mut headers = http::HeaderMap::new();
        headers.insert("accept", accept.parse().unwrap());
        Format::of(&headers)
    };
    for accept in [
        OPEN.to_owned(),
        format!("{OPEN},text/plain"),
        format!("text/plain;q=0.3, {OPEN}; Q=0.5"),
    ] {
        assert_eq!(chosen(&accept), Format::OpenMetrics, "{accept}");
    }
    for accept in [
        "*/*".to_owned(),
        format!("text/plain,{OPEN}"),
        format!("{OPEN};q=0.2,text/plain;version=0.0.4;q=0.9"),
        format!("{OPEN};q=0"),
        format!("{OPEN};q=0,text/plain;q=0"),
    ] {
        assert_eq!(chosen(&accept), Format::Text, "{accept}");
    }
}

#[test]
fn each_family_has_its_own_name_in_openmetrics() {
    let mut families = Families::default();
    families.counter("hits_total", "Hits of the \"cache\"", 1_u64);
    families.gauge("connections", "Open connections", 2_u64);
    families.counter("connections_total", "Accepted connections", 3_u64);
    families.gauge("series_total", "Series in memory", 4_u64);

    let text = String::from_utf8(families.text()).unwrap();
    let page = Format::OpenMetrics.convert(text);

    let expected = r#"
# HELP hits Hits of the \"cache\"
# TYPE hits counter
hits_total 1
# HELP connections Open connections
# TYPE connections gauge
connections 2
# HELP connections_total Accepted connections
# TYPE connections_total unknown
connections_total 3
# HELP series_total Series in memory
# TYPE series_total gauge
series_total 4
# EOF
"#;
    assert_eq!(page, expected.trim_start());
}

use std::collections::BTreeSet;

use super::*;

#[test]
fn metric_names_are_valid_and_unique() {
    let ours = declared();
    let theirs = declared_as_statsd_exporter();
    let mut names = BTreeSet::new();
    for metric in ours.iter().chain(&theirs) {
        assert!(names.insert(metric.name), "{} is there twice", metric.name);
        let good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        assert!(
            metric.name.chars().all(good),
            "{} cannot be made",
            metric.name
        );
        // One of theirs is a gauge with the name of a counter.
        let total = metric.name.ends_with("_total");
        let odd = metric.name == "statsd_exporter_metrics_total";
        assert!(
            odd || total == (metric.kind == "counter"),
            "{}",
            metric.name
        );
    }
}

//! Series that are copied out of one registry and restored in another.

use super::*;

fn copy_all(registry: &Registry, slice: usize, now: u32) -> Vec<SavedSeries> {
    let mut cursor = CopyCursor::default();
    let mut all = Vec::new();
    loop {
        let copies = registry.copy(&mut cursor, slice, MonotonicSecs(now));
        if copies.is_empty() {
            return all;
        }
        all.extend(copies);
    }
}

fn restored(saved: &[SavedSeries], limits: Limits) -> Registry {
    let mut registry = Registry::new(limits);
    for series in saved {
        assert_eq!(series.check(), Ok(()), "{series:?}");
        let _ = registry.restore(series, MonotonicSecs(0));
    }
    registry.remap();
    registry
}

fn count(registry: &mut Registry, name: &str, labels: &[(&str, &str)], amount: f64) {
    let id = registry
        .intern(&spec(name, Shape::Counter, labels), MonotonicSecs(0))
        .unwrap();
    registry.add(id, amount, MonotonicSecs(0));
}

#[test]
fn slices_of_any_size_copy_each_series_once() {
    let mut registry = Registry::new(LIMITS);
    for value in ["1", "a \"b\"\\\n", "3"] {
        for name in ["b", "a", "c"] {
            count(&mut registry, name, &[("label", value)], 0.1);
        }
    }
    for slice in 1..=10 {
        let saved = copy_all(&registry, slice, 0);
        assert_eq!(saved.len(), 9);
        assert_eq!(text(&restored(&saved, LIMITS), 0), text(&registry, 0));
    }
}

#[test]
fn native_histograms_of_every_schema_come_back_exactly() {
    for schema in -4..=8 {
        let options = histogram_options((1.2 * f64::from(-schema).exp2()).exp2());
        let mut registry = Registry::new(LIMITS);
        let id = registry
            .intern(
                &spec("h", Shape::Histogram(&options), &[]),
                MonotonicSecs(0),
            )
            .unwrap();
        for value in [0.0, 3e-39, 0.3, 0.5, 1.0, 1.001, 7.0, 65536.0, f64::MAX] {
            registry.observe(id, value, 3.0, MonotonicSecs(0));
            registry.observe(id, -value, 1.0, MonotonicSecs(0));
        }
        let saved = copy_all(&registry, 10, 0);
        assert_eq!(copy_all(&restored(&saved, LIMITS), 10, 0), saved);
    }
}

#[test]
fn series_beyond_a_limit_are_left_out_and_the_overflow_series_keeps_its_value() {
    let limits = |family_series_max| Limits {
        family_series_max,
        ..LIMITS
    };
    let mut registry = Registry::new(limits(2));
    for (value, amount) in [("1", 1.0), ("2", 2.0), ("3", 3.0)] {
        count(&mut registry, "c", &[("a", value)], amount);
    }
    let smaller = restored(&copy_all(&registry, 10, 0), limits(1));
    assert_eq!(
        samples(&smaller, 0),
        ["c{a=\"1\"} 1", "c{overflow=\"true\"} 3"]
    );
}

#[test]
fn a_restored_series_expires_after_the_rest_of_its_time_to_live() {
    let mut registry = Registry::new(LIMITS);
    let expiring = |name| Spec {
        ttl: Duration::from_secs(60),
        ..spec(name, Shape::Gauge, &[])
    };
    registry
        .intern(&expiring("idle"), MonotonicSecs(100))
        .unwrap();
    registry
        .intern(&expiring("used"), MonotonicSecs(100))
        .unwrap();

    let mut registry = restored(&copy_all(&registry, 10, 150), LIMITS);
    registry
        .intern(&expiring("used"), MonotonicSecs(0))
        .unwrap();
    registry.sweep(MonotonicSecs(10));
    assert_eq!(samples(&registry, 10), ["idle 0", "used 0"]);
    registry.sweep(MonotonicSecs(11));
    assert_eq!(samples(&registry, 11), ["used 0"]);
}

#[test]
fn the_first_line_decides_the_type_and_the_help_of_a_restored_metric() {
    let mut registry = Registry::new(LIMITS);
    for name in ["kept", "retyped", "timer_count", "timer_sum"] {
        count(&mut registry, name, &[], 5.0);
    }
    let mut registry = restored(&copy_all(&registry, 10, 0), LIMITS);

    let with_new_help = Spec {
        help: "new",
        ..spec("kept", Shape::Counter, &[])
    };
    registry.intern(&with_new_help, MonotonicSecs(0)).unwrap();
    registry
        .intern(&spec("retyped", Shape::Gauge, &[]), MonotonicSecs(0))
        .unwrap();
    registry
        .intern(
            &spec("timer", Shape::Summary(&summary_options()), &[]),
            MonotonicSecs(0),
        )
        .unwrap();
    let page = text(&registry, 0);
    for line in ["# HELP kept new", "kept 5", "retyped 0", "timer_count 0"] {
        assert!(
            page.lines().any(|found| found == line),
            "{line} is not in\n{page}"
        );
    }
    let conflict = registry.intern(&spec("kept", Shape::Gauge, &[]), MonotonicSecs(0));
    assert_eq!(conflict, Err(Refused::Conflict));
}

#[test]
fn a_saved_summary_does_not_replace_a_live_histogram_after_a_reload() {
    let with_timer = |shape: Shape<'_>| {
        let mut registry = Registry::new(LIMITS);
        let id = registry
            .intern(&spec("timer", shape, &[]), MonotonicSecs(0))
            .unwrap();
        registry.observe(id, 0.5, 1.0, MonotonicSecs(0));
        registry
    };
    let saved = copy_all(&with_timer(Shape::Summary(&summary_options())), 10, 0);
    let mut live = with_timer(Shape::Histogram(&histogram_options(1.1)));
    live.remap();
    let page = text(&live, 0);

    assert!(live.restore(&saved[0], MonotonicSecs(0)).is_err());
    assert_eq!(text(&live, 0), page);
}

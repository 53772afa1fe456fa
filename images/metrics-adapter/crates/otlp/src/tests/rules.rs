//! Checks one rule at a time.

use expect_test::expect;
use exposition::Format;

use super::{Adapter, BEGIN, TTL_SECONDS, orders, time};
use crate::Reason;
use crate::sample::{
    Buckets, CUMULATIVE, DELTA, Data, ExponentialPoint, HistogramPoint, Metric, Quantile,
    SummaryPoint, counter, metric, number, points,
};

fn level(temporality: i32, start: i64, end: i64, value: f64) -> Metric {
    let point = number(&[], time(start), time(end), value);
    metric("active", Data::Sum(points(temporality, vec![point])))
}

fn histogram(start: i64, bounds: &[f64], counts: &[u64]) -> Metric {
    let point = HistogramPoint {
        start: time(start),
        end: time(start + 1),
        sum: 1.0,
        counts: counts.to_vec(),
        bounds: bounds.to_vec(),
    };
    metric("wait", Data::Histogram(points(CUMULATIVE, vec![point])))
}

#[test]
fn counters_of_the_host_are_not_added_up() {
    let mut adapter = Adapter::at(BEGIN);
    for (instance, start) in [("a", 1), ("b", 2)] {
        for (end, seconds) in [(10, 5000.0), (20, 5010.0)] {
            for name in ["system.cpu.time", "systemd.restarts"] {
                let point = number(&[], time(start), time(end), seconds);
                adapter.send(instance, counter(name, CUMULATIVE, vec![point]));
            }
        }
    }
    expect![[r#"
        system_cpu_time_total{service_instance_id="a",service_name="shop"} 5010
        system_cpu_time_total{service_instance_id="b",service_name="shop"} 5010
        systemd_restarts_total{service_name="shop"} 10020
    "#]]
    .assert_eq(&adapter.lines("system"));

    adapter.wait(TTL_SECONDS + 2);
    assert_eq!(adapter.lines("system_"), "");
}

#[test]
fn workers_share_a_total_and_keep_their_own_gauges_until_they_expire() {
    let mut adapter = Adapter::at(BEGIN);
    for (instance, start) in [("a", 1), ("b", 2), ("", 3)] {
        adapter.send(instance, orders(CUMULATIVE, start, 10, 5.0));
        adapter.send(instance, level(CUMULATIVE, start, 10, 2.0));
    }
    expect![[r#"
        active{service_instance_id="a",service_name="shop"} 2
        active{service_instance_id="b",service_name="shop"} 2
        active{service_instance_id="10.0.0.1",service_name="shop"} 2
        orders_total{service_name="shop"} 15
        target_info{service_instance_id="a",service_name="shop"} 1
        target_info{service_instance_id="b",service_name="shop"} 1
        target_info{service_instance_id="10.0.0.1",service_name="shop"} 1
    "#]]
    .assert_eq(&(adapter.lines("active") + &adapter.lines("orders") + &adapter.lines("target")));

    adapter.wait(TTL_SECONDS + 2);
    assert_eq!(adapter.lines("active") + &adapter.lines("target"), "");
    assert_eq!(adapter.sum("orders_total"), 15.0);
    assert!(adapter.receiver.bytes() < 2_000, "{:?}", adapter.receiver);

    let report = adapter.send("b", orders(CUMULATIVE, 2, 400, 9.0));
    assert_eq!(
        (report.expired_baselines, adapter.sum("orders_total")),
        (1, 15.0)
    );
    adapter.send("b", orders(CUMULATIVE, 2, 410, 10.0));
    assert_eq!(adapter.sum("orders_total"), 16.0);
}

#[test]
fn an_old_sender_gives_a_baseline_but_its_later_series_count_in_full() {
    for instance in ["a", ""] {
        let mut adapter = Adapter::at(BEGIN);
        let report = adapter.send(instance, orders(CUMULATIVE, -100, 10, 500.0));
        assert_eq!((report.baselines, report.expired_baselines), (1, 0));
        // The second part of the same export.
        let visits = counter(
            "visits",
            CUMULATIVE,
            vec![number(&[], time(-100), time(10), 70.0)],
        );
        adapter.send(instance, visits);

        let errors = counter(
            "errors",
            CUMULATIVE,
            vec![number(&[], time(-99), time(70), 3.0)],
        );
        let resource = [("service.name", "shop"), ("service.instance.id", instance)];
        adapter.send_as(&resource, vec![errors, orders(CUMULATIVE, -100, 70, 502.0)]);
        let sums = ["orders", "visits", "errors"].map(|name| adapter.sum(name));
        assert_eq!(sums, [2.0, 0.0, 3.0]);
    }
}

#[test]
fn different_ids_with_one_start_time_are_reported() {
    for temporality in [DELTA, CUMULATIVE] {
        let mut adapter = Adapter::at(BEGIN);
        let shared = ["a", "a", "b"].map(|id| {
            adapter
                .send(id, orders(temporality, 1, 5, 1.0))
                .shared_starts
        });
        assert_eq!(shared, [0, 0, 1]);
    }
}

#[test]
fn other_buckets_are_rejected_until_the_old_senders_have_gone() {
    let mut adapter = Adapter::at(BEGIN);
    adapter.send("old", histogram(1, &[1.0], &[1, 2]));
    let new = || histogram(2, &[5.0, f64::INFINITY], &[7, 0, 0]);
    for _ in 0..2 {
        let report = adapter.send("new", new());
        assert_eq!(report.rejected(Reason::Buckets), (1, "wait"));
        assert_eq!(adapter.sum("wait_count"), 3.0);
        adapter.wait(TTL_SECONDS / 2 + 1);
    }

    assert_eq!(adapter.send("new", new()).rejected_points(), 0);
    expect![[r#"
        wait_bucket{service_name="shop",le="5"} 7
        wait_bucket{service_name="shop",le="+Inf"} 7
        wait_sum{service_name="shop"} 1
        wait_count{service_name="shop"} 7
    "#]]
    .assert_eq(&adapter.lines("wait"));
}

#[test]
fn an_exponential_histogram_continues_when_its_scale_changes() {
    let mut adapter = Adapter::at(BEGIN);
    // The values 3, 3 and 5, and then also 100.
    let fine = (10, 1_622, [&[2][..], &[0; 754], &[1]].concat());
    for (end, (scale, offset, counts)) in [(2, fine), (3, (0, 1, vec![2, 1, 0, 0, 0, 1]))] {
        let point = ExponentialPoint {
            start: time(1),
            end: time(end),
            sum: 1.0,
            scale,
            positive: Buckets { offset, counts },
        };
        adapter.send(
            "a",
            metric("size", Data::Exponential(points(CUMULATIVE, vec![point]))),
        );
        adapter = adapter.restarted();
    }

    let families = adapter.families(Format::Protobuf);
    let (_, native) = &families[0].natives[0];
    assert_eq!((native.schema, native.count), (0, 4.0));
    assert_eq!(native.positive, [(2, 2.0), (3, 1.0), (7, 1.0)]);
}

#[test]
fn a_summary_shows_the_quantiles_of_its_sender() {
    let mut adapter = Adapter::at(BEGIN);
    for (end, count) in [(20, 9), (10, 4)] {
        let quantiles =
            [(0.9, 7.0), (0.5, 2.0)].map(|(quantile, value)| Quantile { quantile, value });
        let point = SummaryPoint {
            start: time(1),
            end: time(end),
            count,
            sum: 30.0,
            quantiles: quantiles.into(),
        };
        adapter.send("a", metric("pause", Data::Summary(points(0, vec![point]))));
    }
    expect![[r#"
        pause{service_instance_id="a",service_name="shop",quantile="0.5"} 2
        pause{service_instance_id="a",service_name="shop",quantile="0.9"} 7
        pause_sum{service_instance_id="a",service_name="shop"} 30
        pause_count{service_instance_id="a",service_name="shop"} 9
    "#]]
    .assert_eq(&adapter.lines("pause"));
    assert_eq!(adapter.restarted().sum("pause_count"), 9.0);
}

#[test]
fn a_sum_of_deltas_that_can_fall_lives_as_long_as_its_sender() {
    let mut adapter = Adapter::at(BEGIN);
    for (start, change) in [(1, 5.0), (2, -2.0), (2, -2.0)] {
        adapter.send("", level(DELTA, start, start + 1, change));
    }
    for minute in 1..20 {
        adapter.wait(60);
        adapter.send("", orders(DELTA, minute * 60, minute * 60 + 1, 1.0));
    }
    assert_eq!(
        (
            adapter.lines("active").lines().count(),
            adapter.sum("active")
        ),
        (1, 3.0)
    );

    adapter.wait(TTL_SECONDS + 2);
    assert_eq!(adapter.lines("active"), "");
}

#[test]
fn attributes_become_labels_in_any_order() {
    let mut adapter = Adapter::at(BEGIN);
    let mut pairs = [
        ("http.route", "/\"a\"\n"),
        ("a_b", "2"),
        ("a.b", "1"),
        ("service_name", "shop"),
        ("名前", "3"),
        ("国", "4"),
    ];
    for value in [1.0, 2.0] {
        adapter.send(
            "a",
            counter(
                "hits",
                CUMULATIVE,
                vec![number(&pairs, time(1), time(2), value)],
            ),
        );
        pairs.reverse();
    }
    expect![[r#"
        hits_total{a_b="1;2",http_route="/\"a\"\n",service_name="shop",u540d_u524d_="3",u56fd_="4"} 2
    "#]]
    .assert_eq(&adapter.lines("hits"));

    let point = number(&[("service_name", "db")], time(1), time(2), 1.0);
    adapter.send("a", counter("calls", CUMULATIVE, vec![point]));
    let expected = "calls_total{exported_service_name=\"db\",service_name=\"shop\"} 1\n";
    assert_eq!(adapter.lines("calls"), expected);
}

#[test]
fn each_rejected_point_is_counted_and_the_others_are_kept() {
    let mut adapter = Adapter::at(BEGIN);
    let values = [1.0, -1.0, f64::NAN].map(|value| number(&[], time(1), time(2), value));
    let gauge = metric(
        "orders_total",
        Data::Gauge(points(0, vec![values[0].clone()])),
    );
    let metrics = vec![
        counter("orders", DELTA, values.to_vec()),
        counter("without_temporality", 0, values.to_vec()),
        gauge,
        histogram(1, &[2.0, 1.0], &[1, 1, 1]),
    ];
    let report = adapter.send_as(&[], metrics);
    assert_eq!((report.points, report.rejected_points()), (8, 7));
    assert_eq!(report.rejected(Reason::Conflict), (1, "orders_total"));
    assert_eq!(adapter.lines("orders"), "orders_total 1\n");
}

#[test]
fn series_and_bookkeeping_stay_within_their_limits() {
    let mut adapter = Adapter::at(BEGIN);
    let numbers = (0..20_000).map(|id| number(&[("id", &id.to_string())], time(1), time(2), 1.0));
    let report = adapter.send("a", counter("hits", CUMULATIVE, numbers.collect()));

    let (rejected, _) = report.rejected(Reason::Limit);
    assert!(rejected > 0);
    assert_eq!(adapter.sum("hits") as u64 + rejected, 20_000);
    assert_eq!(adapter.lines("hits").lines().count(), 101);
    assert!(adapter.receiver.bytes() < 2 * super::SETTINGS.bytes_max);
}

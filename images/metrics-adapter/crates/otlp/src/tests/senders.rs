//! Sends requests in the shapes of several SDKs, and checks that their processes are told apart.

use expect_test::expect;

use super::{Adapter, BEGIN, SETTINGS, orders, time};
use crate::sample::{
    CUMULATIVE, DELTA, Data, HistogramPoint, Metric, NumberPoint, counter, metric, number, points,
};
use crate::{Receiver, Settings};

const SHOP: (&str, &str) = ("service.name", "shop");
const HOST: (&str, &str) = ("host.name", "web");
const ID: (&str, &str) = ("service.instance.id", "pod");

fn heap(start: i64, end: i64, value: f64) -> Metric {
    let point = number(&[], time(start), time(end), value);
    metric("heap", Data::Gauge(points(0, vec![point])))
}

/// The values of `service_instance_id`, in the lines that begin with `prefix`.
fn instances(adapter: &Adapter, prefix: &str) -> Vec<String> {
    let lines = adapter.lines(prefix);
    let id = |line: &str| {
        let (_, rest) = line
            .split_once(",service_instance_id=\"")
            .or(line.split_once("{service_instance_id=\""))?;
        Some(rest.split_once('"')?.0.to_owned())
    };
    let mut ids = Vec::from_iter(lines.lines().filter_map(id));
    ids.sort();
    ids
}

#[test]
fn workers_that_differ_in_any_attribute_add_up_and_have_their_own_gauges() {
    for common in [&[SHOP][..], &[SHOP, HOST], &[SHOP, ID]] {
        for key in ["process.pid", "container.id", "worker"] {
            let mut adapter = Adapter::at(BEGIN);
            for (end, count) in [(10, 40.0), (20, 80.0)] {
                for value in ["1", "2"] {
                    let metrics = vec![orders(CUMULATIVE, 1, end, count), heap(1, end, 1.0)];
                    adapter.send_as(&[common, &[(key, value)]].concat(), metrics);
                }
                assert_eq!(
                    (adapter.sum("orders"), adapter.sum("heap")),
                    (2.0 * count, 2.0)
                );
                assert_eq!(
                    instances(&adapter, "target_info"),
                    instances(&adapter, "heap")
                );
                adapter = adapter.restarted();
            }
        }
    }
}

#[test]
fn a_php_process_has_one_series_whatever_its_number_of_requests() {
    for common in [&[SHOP][..], &[SHOP, HOST]] {
        let mut adapter = Adapter::at(BEGIN);
        for request in 1..=400 {
            let pid = (request % 4).to_string();
            let (start, end) = (2 * request, 2 * request + 1);
            let metrics = vec![orders(CUMULATIVE, start, end, 1.0), heap(start, end, 3.0)];
            adapter.send_as(&[common, &[("process.pid", &pid)]].concat(), metrics);
        }
        assert_eq!((adapter.sum("orders"), adapter.sum("heap")), (400.0, 12.0));
    }
}

#[test]
fn start_times_separate_processes_with_equal_resources() {
    for resource in [&[SHOP][..], &[SHOP, ID]] {
        let mut adapter = Adapter::at(BEGIN);
        for end in [10, 20, 30] {
            for start in [1, 2] {
                let metrics = vec![
                    orders(CUMULATIVE, start, end, 5.0),
                    heap(start, end, start as f64),
                ];
                adapter.send_as(resource, metrics);
            }
        }
        assert_eq!((adapter.sum("orders"), adapter.sum("heap")), (10.0, 3.0));
    }
}

#[test]
fn equal_deltas_count_for_each_address_and_a_retry_counts_once() {
    let mut adapter = Adapter::at(BEGIN);
    for (address, memory) in [(1, 7.0), (1, 7.0), (2, 7.0), (2, 8.0), (1, 7.0)] {
        adapter.peer = [10, 0, 0, address].into();
        adapter.send_as(
            &[SHOP],
            vec![heap(0, 60, memory), orders(DELTA, 0, 60, 1.0)],
        );
        adapter = adapter.restarted();
    }
    assert_eq!(adapter.sum("orders"), 3.0);
    assert_eq!(instances(&adapter, "heap"), ["10.0.0.1", "10.0.0.2"]);
}

#[test]
fn a_process_stays_one_sender_when_it_gains_an_attribute() {
    let mut adapter = Adapter::at(BEGIN);
    let process = [SHOP, ID, ("process.pid", "7")];
    for (end, more) in [(10, &[][..]), (20, &[HOST])] {
        let metrics = vec![orders(CUMULATIVE, 1, end, end as f64), heap(1, end, 1.0)];
        adapter.send_as(&[&process, more].concat(), metrics);
    }
    assert_eq!((adapter.sum("orders"), adapter.sum("heap")), (20.0, 1.0));
    expect![[r#"
        target_info{host_name="web",process_pid="7",service_instance_id="pod",service_name="shop"} 1
    "#]]
    .assert_eq(&adapter.lines("target_info"));
}

#[test]
fn a_new_version_takes_over_the_instance_id_of_the_stopped_one() {
    let mut adapter = Adapter::at(BEGIN);
    for (version, start) in [("1", 1), ("2", 30)] {
        adapter.send_as(
            &[SHOP, ID, ("service.version", version)],
            vec![heap(start, start + 10, 1.0)],
        );
    }
    assert_eq!(instances(&adapter, "heap"), ["pod"]);
    assert_eq!(instances(&adapter, "target_info"), ["pod"]);
}

/// The totals after each of these points of one stream, which are times and values.
fn totals(start: u64, sent: &[(i64, f64)]) -> Vec<f64> {
    let mut adapter = Adapter::at(BEGIN);
    let total = |&(end, value): &(i64, f64)| {
        let point = number(&[], start, time(end), value);
        adapter.send("", counter("orders", CUMULATIVE, vec![point]));
        adapter = adapter.restarted();
        adapter.sum("orders")
    };
    sent.iter().map(total).collect()
}

#[test]
fn increments_count_after_a_fall_and_late_points_are_no_fall() {
    let reset = [
        (10, 1000.0),
        (20, 1500.0),
        (30, 10.0),
        (20, 1500.0),
        (10, 1000.0),
        (40, 60.0),
        (30, 10.0),
    ];
    assert_eq!(
        totals(0, &reset),
        [0.0, 500.0, 510.0, 510.0, 510.0, 560.0, 560.0]
    );

    let passing = [(10, 100.0), (20, 10.0), (400, 90.0), (410, 120.0)];
    assert_eq!(totals(time(1), &passing), [100.0, 110.0, 190.0, 220.0]);
}

#[test]
fn workers_that_cannot_be_told_apart_never_inflate_a_total() {
    let sent = [
        (10, 100.0),
        (10, 40.0),
        (20, 110.0),
        (21, 50.0),
        (10, 100.0),
    ];
    assert_eq!(totals(time(1), &sent), [100.0, 140.0, 150.0, 160.0, 160.0]);
    assert_eq!(totals(time(-100), &sent), [0.0, 0.0, 10.0, 20.0, 20.0]);
}

#[test]
fn micrometers_running_tasks_keep_their_value() {
    for temporality in [CUMULATIVE, DELTA] {
        let mut adapter = Adapter::at(BEGIN);
        for (end, count) in [(10, 2), (20, 9), (30, 1), (40, 0)] {
            let point = HistogramPoint {
                start: time(1),
                end: time(end),
                sum: 1.0,
                counts: vec![count],
                bounds: Vec::new(),
            };
            let active = metric(
                "requests.active",
                Data::Histogram(points(temporality, vec![point])),
            );
            adapter.send_as(
                &[SHOP, ("telemetry.sdk.name", "io.micrometer")],
                vec![active],
            );
            assert_eq!(adapter.sum("requests_active_count"), count as f64);
        }
    }
}

#[test]
fn observed_totals_keep_the_value_of_each_process_through_its_restart() {
    let mut adapter = Adapter::at(BEGIN);
    let settings = Settings {
        per_process: vec!["db.commits".to_owned(), "pg_*".to_owned()],
        ..SETTINGS
    };
    adapter.receiver = Receiver::new(settings, adapter.now().wall);
    for name in [
        "db.commits",
        "pg.rows",
        "container.cpu.time",
        "k8s.pod.cpu.time",
        "hw.errors",
    ] {
        for (start, value) in [(1, 1000.0), (20, 1010.0)] {
            let point = number(&[], time(start), time(start + 5), value);
            adapter.send("a", counter(name, CUMULATIVE, vec![point]));
        }
        assert_eq!(adapter.sum(&name.replace('.', "_")), 1010.0, "{name}");
    }
}

#[test]
fn a_point_without_a_value_ends_its_gauge() {
    let mut adapter = Adapter::at(BEGIN);
    adapter.send("a", heap(1, 10, 5.0));
    let end = NumberPoint {
        flags: 1,
        ..number(&[], time(1), time(20), 0.0)
    };
    adapter.send("a", metric("heap", Data::Gauge(points(0, vec![end]))));
    assert_eq!(adapter.lines("heap"), "");
}

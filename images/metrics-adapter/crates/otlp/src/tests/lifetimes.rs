//! Checks what happens when senders and totals expire.

use statsd::registry::{Limits, RETENTION, Registry};

use super::{Adapter, BEGIN, LIMITS, SECOND, SETTINGS, TTL_SECONDS, orders, time};
use crate::sample::{CUMULATIVE, DELTA, counter, number};

#[test]
fn the_expiry_of_other_senders_costs_a_long_job_nothing() {
    // The last case has more neighbours than the ledger can remember one by one.
    for (service, neighbours) in [("shop", 1), ("web", 1), ("web", 4_000)] {
        let mut adapter = Adapter::at(BEGIN);
        for index in 0..neighbours {
            let start = time(10) + index;
            let visits = counter(
                "visits",
                CUMULATIVE,
                vec![number(&[], start, time(11), 1.0)],
            );
            let id = if index == 0 {
                String::new()
            } else {
                index.to_string()
            };
            adapter.send_as(
                &[("service.name", service), ("service.instance.id", &id)],
                vec![visits],
            );
            if index % 200 == 0 {
                adapter.wait(TTL_SECONDS + 2);
            }
        }
        adapter.wait(TTL_SECONDS + 2);
        assert!(adapter.receiver.bytes() < SETTINGS.bytes_max / 2);
        let mut adapter = adapter.restarted();

        adapter.send("", orders(CUMULATIVE, 5, 400, 1591.0));
        assert_eq!(adapter.sum("orders"), 1591.0);

        let visits = counter(
            "visits",
            CUMULATIVE,
            vec![number(&[], time(10), time(900), 1.0)],
        );
        adapter.send_as(
            &[("service.name", service), ("service.instance.id", "")],
            vec![visits],
        );
        assert_eq!(adapter.sum("visits"), neighbours as f64);
    }
}

#[test]
fn a_first_point_without_a_duration_counts_only_if_it_is_the_last() {
    let mut adapter = Adapter::at(BEGIN);
    adapter.send("observer", orders(CUMULATIVE, 1, 1, 1_000_000.0));
    adapter.send("observer", orders(CUMULATIVE, 1, 60, 1_000_005.0));
    for _ in 0..2 {
        adapter.send("script", orders(CUMULATIVE, 2, 2, 3.0));
    }
    assert_eq!(adapter.sum("orders"), 5.0);

    let mut adapter = adapter.restarted();
    for _ in 0..2 {
        adapter.wait(TTL_SECONDS + 2);
        assert_eq!(adapter.sum("orders"), 8.0);
        adapter.send("script", orders(CUMULATIVE, 2, 2, 3.0));
    }
}

#[test]
fn a_total_expires_eight_days_after_its_last_sender() {
    let mut adapter = Adapter::at(BEGIN);
    adapter.send("a", orders(DELTA, 0, 0, 1.0));
    // The sender goes on for ten days without another order.
    for step in 0..3_000 {
        adapter.wait(TTL_SECONDS);
        let period = [step, step + 1].map(|step| time(step * TTL_SECONDS.cast_signed()));
        adapter.send(
            "a",
            counter("ticks", DELTA, vec![number(&[], period[0], period[1], 1.0)]),
        );
    }
    adapter.wait(5);

    let mut adapter = adapter.restarted();
    adapter.wait(RETENTION.as_secs());
    assert_eq!(adapter.sum("orders"), 1.0);
    adapter.wait(TTL_SECONDS + 2);
    assert_eq!(adapter.lines(""), "");
}

#[test]
fn a_year_of_deployments_with_new_addresses_never_rejects_the_running_process() {
    // The first limits are those of the shipped files. A day between deployments lets totals expire, and an hour does not.
    let shipped = Limits {
        family_series_max: 100_000,
        series_max: 200_000,
        bytes_max: 64 << 20,
        ..LIMITS
    };
    let few_series = Limits {
        series_max: 300,
        ..shipped
    };
    let few_bytes = Limits {
        bytes_max: 64 << 10,
        ..shipped
    };
    for (limits, hours) in [(shipped, 24), (few_series, 1), (few_bytes, 1), (LIMITS, 1)] {
        let mut adapter = Adapter::at(BEGIN);
        *adapter.registry.get_mut() = Registry::new(limits);
        for deployment in 0..365 {
            let host = format!("host-{deployment}");
            let (start, end) = (adapter.time, adapter.time + SECOND);
            let point = |route: u32| {
                number(
                    &[("host", &host), ("route", &route.to_string())],
                    start,
                    end,
                    1.0,
                )
            };
            let report = adapter.send(
                &host,
                counter("hits", CUMULATIVE, (0..50).map(point).collect()),
            );

            assert_eq!(report.rejected_points(), 0);
            assert_eq!(adapter.sum(&format!("hits_total{{host=\"{host}\"")), 50.0);
            assert!(adapter.lines("hits").lines().count() <= 9 * 50 || hours == 1);
            adapter.wait(hours * 3_600);
        }
    }
}

#[test]
fn only_totals_without_a_sender_are_evicted_also_after_a_restart() {
    let hits = |kind: &str, start: i64| {
        let point = |id: u32| {
            number(
                &[(kind, &id.to_string())],
                time(start),
                time(start + 1),
                1.0,
            )
        };
        counter("hits", CUMULATIVE, (0..50).map(point).collect())
    };
    let mut adapter = Adapter::at(BEGIN);
    adapter.send("a", hits("gone", 1));
    adapter.wait(TTL_SECONDS + 2);
    adapter.send("b", hits("living", 400));

    let mut adapter = adapter.restarted();
    adapter.send("c", hits("new", 401));
    adapter.send("d", hits("next", 402));
    let sums = ["gone", "living", "new", "overflow"]
        .map(|kind| adapter.sum(&format!("hits_total{{{kind}")));
    assert_eq!(sums, [0.0, 50.0, 50.0, 50.0]);
}

//! Sends damaged requests. Every page and every saved state must stay valid.

use exposition::Format;
use testing::rng::{Rng, seeds};

use super::{Adapter, BEGIN};
use crate::sample::{
    self, Buckets, CUMULATIVE, DELTA, Data, ExponentialPoint, HistogramPoint, Quantile,
    SummaryPoint, counter, metric, number, points,
};

fn request_with_all_types(temporality: i32) -> Vec<u8> {
    let (start, end) = (BEGIN + 1, BEGIN + 2);
    let numbers = vec![number(&[("le", "1"), ("quantile", "x")], start, end, 2.0)];
    let histogram = HistogramPoint {
        start,
        end,
        sum: 3.0,
        counts: vec![1, 2, 3],
        bounds: vec![0.5, 1.0],
    };
    let positive = Buckets {
        offset: -3,
        counts: vec![1, 0, 200],
    };
    let exponential = ExponentialPoint {
        start,
        end,
        sum: 3.0,
        scale: 3,
        positive,
    };
    let quantiles = vec![Quantile {
        quantile: 0.5,
        value: 1.0,
    }];
    let summary = SummaryPoint {
        start,
        end,
        count: 2,
        sum: 3.0,
        quantiles,
    };
    let metrics = vec![
        counter("a", temporality, numbers.clone()),
        metric("b", Data::Sum(points(temporality, numbers.clone()))),
        metric("c", Data::Gauge(points(0, numbers))),
        metric("d", Data::Histogram(points(temporality, vec![histogram]))),
        metric(
            "e",
            Data::Exponential(points(temporality, vec![exponential])),
        ),
        metric("f", Data::Summary(points(0, vec![summary]))),
    ];
    sample::request(
        &[("service.name", "shop"), ("service.instance.id", "a")],
        metrics,
    )
}

#[test]
fn damaged_requests_never_make_a_page_or_a_state_invalid() {
    for seed in seeds(100) {
        println!("TEST_SEED={seed}");
        let mut rng = Rng::new(seed);
        let mut adapter = Adapter::at(BEGIN);
        for _ in 0..50 {
            let mut request = request_with_all_types(*rng.pick(&[DELTA, CUMULATIVE]));
            for _ in 0..=rng.below(3) {
                let at = rng.below(request.len());
                let any = rng.draw() as u8;
                request[at] = *rng.pick(&[0, 0x7f, 0xff, any]);
            }
            let _ = adapter.receive(&request);
        }
        for format in [Format::Text, Format::OpenMetrics, Format::Protobuf] {
            assert!(!adapter.families(format).is_empty());
            adapter.restarted().families(format);
        }
    }
}

#[test]
fn a_request_that_is_cut_off_changes_nothing() {
    let request = request_with_all_types(DELTA);
    let mut adapter = Adapter::at(BEGIN);
    for length in 1..request.len() {
        let doubled = [&request, &request[..length]].concat();
        assert!(adapter.receive(&doubled).is_err());
    }
    assert_eq!(adapter.lines(""), "");
}

//! Scrapes a page that is much larger than its series.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use ::otlp::sample::{self, DELTA, Data, HistogramPoint, metric, points};
use exposition::{Format, read};
use flate2::read::GzDecoder;

use super::{now, orders, send, start, values};
use crate::support::adapter::{Adapter, get};

const SERVICES: usize = 400;
const BOUNDS: u32 = 99;

/// An adapter whose page has 40 MB of text.
fn filled() -> Adapter {
    let adapter = start(&[]);
    let point = HistogramPoint {
        start: now(),
        end: now(),
        sum: 1.0,
        counts: vec![1; BOUNDS as usize + 1],
        bounds: (0..BOUNDS).map(f64::from).collect(),
    };
    let wait = metric("wait", Data::Histogram(points(DELTA, vec![point])));
    let requests = (0..SERVICES).map(|number| {
        let name = format!("{number:01000}");
        sample::request(&[("service.name", &name)], vec![wait.clone()])
    });
    send(&adapter, &requests.flatten().collect::<Vec<_>>());
    adapter
}

fn peak_bytes(adapter: &Adapter) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", adapter.child.pid())).unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    rest.split_whitespace()
        .next()
        .unwrap()
        .parse::<usize>()
        .unwrap()
        << 10
}

#[test]
fn a_scrape_needs_far_less_memory_than_its_page() {
    let adapter = filled();
    let before = peak_bytes(&adapter);
    let page = adapter.metrics();
    assert_eq!(values(&page, "wait_count"), [100.0; SERVICES]);

    let packed = get(adapter.page, "/metrics", &[("Accept-Encoding", "gzip")]);
    let mut unpacked = String::new();
    GzDecoder::new(&packed.body[..])
        .read_to_string(&mut unpacked)
        .unwrap();
    assert!(unpacked == page);

    let growth = peak_bytes(&adapter) - before;
    assert!(growth < page.len() / 2, "{growth} for {}", page.len());
}

#[test]
fn a_large_family_arrives_whole_in_protobuf() {
    let adapter = start(&[]);
    let label = "x".repeat(1_000);
    let point =
        |id: usize| sample::number(&[("id", &id.to_string()), ("label", &label)], 1, 2, 1.0);
    let hits = sample::counter("hits", DELTA, (0..5_000).map(point).collect());
    send(&adapter, &sample::request(&[], vec![hits]));

    let page = get(
        adapter.page,
        "/metrics",
        &[("Accept", Format::Protobuf.content_type())],
    );
    let families = read::page(Format::Protobuf, &page.body).unwrap();
    let hits = families.iter().find(|it| it.name == "hits_total").unwrap();
    assert_eq!(hits.samples.len(), 5_000);
}

#[test]
fn scrapers_that_stop_reading_delay_neither_senders_nor_other_scrapers() {
    let adapter = filled();
    let stalled = [(); 6].map(|()| {
        let mut stream = TcpStream::connect(adapter.page).unwrap();
        stream
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n")
            .unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    });
    send(&adapter, &orders("a", DELTA, now(), 3.0));
    assert_eq!(values(&adapter.metrics(), "orders_total"), [3.0]);
    drop(stalled);
}

//! Pages of random lines, read by the parser of Python's client library, which is strict about
//! OpenMetrics.

use std::path::Path;
use std::process::Command;

use testing::python::{PROMETHEUS_CLIENT, checked, programs};
use testing::rng::Rng;

use crate::support::adapter::{Adapter, get};

const PAGES: usize = 20;
const LINES: usize = 300;
const MAPPING: &str = "mappings:
- {match: 'h*', name: 'h$1', observer_type: histogram}
- {match: 'b*', name: 'b$1', observer_type: histogram, histogram_options: {buckets: [-1, 0, 1e6]}}
";

/// Many lines of few names.
fn lines(rng: &mut Rng) -> String {
    const PARTS: [&[&str]; 6] = [
        &[
            "a", "hits", "h1", "h2", "b1", "b2", "time", "größe", "x.y-z",
        ],
        &[
            "", "", "_total", "_sum", "_count", "_bucket", "_created", "_info",
        ],
        &[
            ":1",
            ":5",
            ":0",
            ":-3",
            ":0.25",
            ":1e300",
            ":7.5",
            ":123456789",
            ":+2",
        ],
        &["|c", "|g", "|ms", "|ms", "|h", "|d", "|s"],
        &["", "|@0.3", "|@0.7", "|@0.1", "|@3", "|@0.0000003"],
        &[
            "",
            "|#a:1",
            "|#a:\"q\\",
            "|#le:5,quantile:1",
            "|#a: # EOF,b:é}",
            "|#b:,a:{",
        ],
    ];
    (0..LINES)
        .map(|_| PARTS.map(|texts| *rng.pick(texts)).concat())
        .collect::<Vec<_>>()
        .join("\n")
}

#[test]
fn an_outside_parser_takes_every_page() {
    let Some(programs) = programs(PROMETHEUS_CLIENT) else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    std::fs::write(at("map.yml"), MAPPING).unwrap();
    let own = "inputs: [{type: statsd, udp: \"127.0.0.1:0\", mapping: map.yml}]";
    std::fs::write(at("own.yml"), own).unwrap();
    let adapter = Adapter::own(&at("own.yml"));
    let mut rng = Rng::from_environment();
    for _ in 0..PAGES {
        adapter.send(&lines(&mut rng));
        let accept = [("Accept", "application/openmetrics-text; version=1.0.0")];
        let page = get(adapter.page, "/metrics", &accept);
        assert!(
            page.header("Content-Type")
                .unwrap()
                .starts_with("application/openmetrics-text")
        );
        std::fs::write(at("openmetrics"), page.body).unwrap();
        std::fs::write(at("text"), adapter.metrics()).unwrap();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/python/openmetrics.py");
        let mut python = Command::new(programs.join("python"));
        checked(python.arg(script).args([at("openmetrics"), at("text")])).unwrap();
    }
}

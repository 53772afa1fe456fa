//! The binary exposes statsd lines to Prometheus.

use std::net::UdpSocket;

use testing::{Child, child, free_address, http, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_metrics-adapter");

#[test]
fn counters_are_summed_and_gauges_replaced() {
    let statsd = free_address();
    let web = free_address();
    let flags = [
        "--statsd-listen",
        &statsd.to_string(),
        "--listen",
        &web.to_string(),
    ];
    let adapter = Child::start(child::image(BINARY, &flags));
    let probe = adapter.address("probe");
    wait::until("the adapter is ready", || {
        http::get(probe, "/readyz").unwrap().status == 200
    });

    let lines = "shop.orders:3|c|#country:de\nshop.orders:4|c|#country:de\nvisitors:9|g\nvisitors:5|g\nlast_line:1|c";
    let application = UdpSocket::bind("127.0.0.1:0").unwrap();
    application.send_to(lines.as_bytes(), statsd).unwrap();

    let scrape = || http::get(web, "/metrics").unwrap().text();
    wait::until("the lines have arrived", || {
        scrape().contains("\nlast_line ")
    });
    let page = scrape();
    for sample in [r#"shop_orders{country="de"} 7"#, "visitors 5"] {
        assert!(
            page.lines().any(|line| line == sample),
            "{sample} is missing in {page}"
        );
    }
}

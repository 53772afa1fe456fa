//! The adapter stays below the memory limit of its Compose fragment and its kustomize component.
//!
//! `cargo xtask soak` uses the full sizes: ten times the beans of the benchmark, and more names than the limits allow.

use std::io::{BufWriter, Read, Write};
use std::net::{Shutdown, TcpStream};

use testing::rng::amount;
use testing::wait::until;

use crate::support::adapter::{Adapter, command, get};
use crate::support::jvm::{Jdk, Launch};

const SHIPPED_LIMIT_MIB: u64 = 256;
const SHIPPED_SERIES_BYTES_MAX: &str = "64M";
const SCRAPERS: usize = 2;

/// Sends counters and timers with a new label value in each line, and waits until the adapter has read them.
fn send_new_series(adapter: &Adapter, count: usize) {
    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    let mut writer = BufWriter::new(&stream);
    for user in 0..count {
        let (name, kind) = [("requests", "c"), ("latency", "ms")][user % 2];
        writeln!(writer, "shop.{name}:7|{kind}|#route:/cart,user:{user}").unwrap();
    }
    writer
        .into_inner()
        .unwrap()
        .shutdown(Shutdown::Write)
        .unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}

fn peak_mib(adapter: &Adapter) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", adapter.child.pid())).unwrap();
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .unwrap();
    let kibibytes: u64 = peak.split_whitespace().next().unwrap().parse().unwrap();
    kibibytes / 1024
}

#[test]
fn a_large_jvm_and_a_flood_of_names_fit_into_the_shipped_limit() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let beans = amount(100, 20_000);
    let jvm = Launch::new(&jdk)
        .args(&["--port", "0", "--beans", &beans.to_string()])
        .start();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("adapter.yml");
    let config = format!(
        "listen: 127.0.0.1:0\ninputs:\n- {{type: statsd, tcp: '127.0.0.1:0'}}\n\
         - {{type: jmx, target: '127.0.0.1:{}'}}\n",
        jvm.port()
    );
    std::fs::write(&file, config).unwrap();
    let mut command = command(&[
        "--jvm-metrics",
        "--series-bytes-max",
        SHIPPED_SERIES_BYTES_MAX,
    ]);
    command.arg("--config").arg(&file);
    let adapter = Adapter::start(command);

    send_new_series(&adapter, amount(1_000, 500_000));
    let address = adapter.page;
    let is_complete = move || {
        let page = get(address, "/metrics", &[]).text();
        page.matches("\nload_Generated_Count{").count() == beans
            && page.contains("\nshop_latency_sum{")
    };
    for _ in 0..amount(1, 3) {
        std::thread::scope(|scope| {
            for _ in 0..SCRAPERS {
                scope.spawn(|| until("the page has all beans", is_complete));
            }
        });
    }

    let peak = peak_mib(&adapter);
    println!("peak resident memory: {peak} MiB");
    assert!(peak < SHIPPED_LIMIT_MIB, "{peak} MiB");
}

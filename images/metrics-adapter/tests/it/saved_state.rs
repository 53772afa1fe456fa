//! Pushed series survive a restart, and move between processes.

mod crash;

use std::fmt::Write as _;
use std::fs;
use std::io::Write;
use std::net::{TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use sha2::{Digest, Sha256};
use tempfile::TempDir;
use testing::wait::{came, until, until_some};
use testing::{Child, Signal, free_address, http};

use crate::support::adapter::{Adapter, command, get, run};

/// A file that version 1 of the format has written. Never change it.
const VERSION_1: &str = include_str!("../states/version-1.state");

const MAPPING: &str = "\
mappings:
- {match: orders.*, name: orders, help: Orders by country, labels: {country: $1}, ttl: 1h}
- match: size
  name: size
  observer_type: histogram
  histogram_options: {buckets: [1, 10], native_histogram_bucket_factor: 1.1}
";

/// Lines for series of every type, with numbers that are easily rounded.
const LINES: &str = "orders.eu:0.1|c\norders.eu:0.2|c\nlevel:1.7976931348623157e308|g|#note:a\"b\n\
                     unknown:nan|g\nendless:inf|g\nsize:0|h\nsize:5|h\nsize:-20|h\nlatency:250|ms\nusers:ann|s";

/// The configuration and the `--save-dir` of an adapter.
struct SaveDir(TempDir);

impl SaveDir {
    fn new() -> Self {
        let dir = Self(tempfile::tempdir().unwrap());
        dir.configure("127.0.0.1:0");
        fs::write(dir.path("mapping.yml"), MAPPING).unwrap();
        dir
    }

    fn configure(&self, statsd_tcp: &str) {
        let config = format!(
            "inputs:\n\
             - {{type: statsd, udp: \"127.0.0.1:0\", tcp: \"{statsd_tcp}\", mapping: mapping.yml}}\n\
             - {{type: graphite, udp: \"127.0.0.1:0\"}}\n"
        );
        fs::write(self.path("adapter.yml"), config).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn state_file(&self) -> PathBuf {
        self.path("metrics-adapter.state")
    }

    fn command(&self) -> Command {
        let mut command = command(&["--listen=127.0.0.1:0", "--grace=1m", "--config"]);
        command
            .arg(self.path("adapter.yml"))
            .arg("--save-dir")
            .arg(self.0.path());
        command
    }

    fn start(&self) -> Adapter {
        Adapter::start(self.command())
    }
}

fn stop(mut adapter: Adapter) {
    adapter.child.signal(Signal::SIGTERM);
    assert_eq!(adapter.child.end().code(), Some(0));
}

fn ctl_state(adapter: &Adapter, action: &str, file: &Path) -> Output {
    let url = format!("http://{}", adapter.admin);
    run(&[
        "ctl",
        "--url",
        &url,
        "state",
        action,
        file.to_str().unwrap(),
    ])
}

fn save(adapter: &Adapter) -> bool {
    http::post(adapter.admin, "/mgmt/v1/state", "").is_ok_and(|response| response.status == 200)
}

fn has(page: &str, line: &str) -> bool {
    page.lines().any(|found| found == line)
}

/// The lines of the page, without the values of quantiles and sets, which are not saved.
fn lasting_lines(adapter: &Adapter) -> Vec<String> {
    let is_lasting = |line: &&str| !line.contains("quantile=") && !line.starts_with("users ");
    adapter
        .metrics()
        .lines()
        .filter(is_lasting)
        .map(str::to_owned)
        .collect()
}

/// Adds 1 to each of `count` series, and waits until the last one has `total`.
fn count_many(adapter: &Adapter, count: usize, total: usize) {
    let mut lines = String::new();
    for number in 1..=count {
        writeln!(lines, "many:1|c|#n:{number}").unwrap();
    }
    let mut stream = TcpStream::connect(adapter.listener("statsd-tcp")).unwrap();
    stream.write_all(lines.as_bytes()).unwrap();
    let last = format!("many{{n=\"{count}\"}} {total}");
    until("all lines are counted", || has(&adapter.metrics(), &last));
}

#[test]
fn a_restart_keeps_the_values() {
    let dir = SaveDir::new();
    let adapter = dir.start();
    adapter.send(LINES);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .send_to(b"room.heat 21.5 -1\n", adapter.listener("graphite-udp"))
        .unwrap();
    until("the Graphite line is read", || {
        has(&adapter.metrics(), "room_heat 21.5")
    });
    let expected = lasting_lines(&adapter);
    stop(adapter);

    let adapter = dir.start();
    assert_eq!(lasting_lines(&adapter), expected);
    adapter.send("size:5|h\nlatency:250|ms");
    let page = adapter.metrics();
    assert!(has(&page, "size_count 4"), "{page}");
    assert!(has(&page, "latency_count 2"), "{page}");
}

#[test]
fn lines_right_before_the_stop_and_right_at_the_start_are_counted() {
    let dir = SaveDir::new();
    let statsd = free_address();
    dir.configure(&statsd.to_string());
    let adapter = dir.start();
    // Many series make the restore last until the next line has arrived.
    count_many(&adapter, 20_000, 1);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .send_to(b"visits:1|c", adapter.listener("statsd-udp"))
        .unwrap();
    stop(adapter);

    let child = Child::start(dir.command());
    let mut stream = until_some("the port is open", || TcpStream::connect(statsd).ok());
    stream.write_all(b"visits:2|c\n").unwrap();
    let page = child.address("http");
    until("both lines are counted", || {
        has(&get(page, "/metrics?name[]=visits", &[]).text(), "visits 3")
    });
}

#[test]
fn a_changed_mapping_takes_effect_with_the_next_line() {
    let dir = SaveDir::new();
    let adapter = dir.start();
    adapter.send(LINES);
    stop(adapter);

    let mapping = MAPPING
        .replace("[1, 10]", "[7]")
        .replace("by country", "by region");
    fs::write(dir.path("mapping.yml"), mapping).unwrap();
    let adapter = dir.start();
    assert!(has(&adapter.metrics(), "size_count 3"));
    adapter.send("size:5|h\norders.eu:1|c");
    let page = adapter.metrics();
    for line in [
        "size_bucket{le=\"7\"} 1",
        "# HELP orders Orders by region",
        "orders{country=\"eu\"} 1.3",
    ] {
        assert!(has(&page, line), "{line} is not in\n{page}");
    }
}

#[test]
fn ctl_carries_the_series_to_another_process() {
    let dir = SaveDir::new();
    let file = dir.path("snapshot");
    let source = Adapter::statsd(&[]);
    source.send("hits:3|c");
    let output = ctl_state(&source, "save", &file);
    assert!(output.status.success(), "{output:?}");

    let target = Adapter::statsd(&[]);
    target.send("hits:100|c\nother:1|c");
    let output = ctl_state(&target, "restore", &file);
    assert!(output.status.success(), "{output:?}");
    target.send("hits:1|c");
    until("the pause has ended", || {
        target.get("/metrics").status == 200
    });
    let page = target.metrics();
    assert!(has(&page, "hits 4") && has(&page, "other 1"), "{page}");
}

#[test]
fn a_state_with_one_invalid_series_changes_nothing() {
    let dir = SaveDir::new();
    let (content, _) = VERSION_1.rsplit_once("\nsha256 ").unwrap();
    let invalid =
        r#"{"name":"z","help":"","labels":{},"expires_in_seconds":0,"value":{"counter":"-1"}}"#;
    let content = format!("{content}{invalid}\n");
    let mut text = format!("{content}\nsha256 ");
    for byte in Sha256::digest(&content) {
        write!(text, "{byte:02x}").unwrap();
    }
    let file = dir.path("snapshot");
    fs::write(&file, text + "\n").unwrap();

    let adapter = dir.start();
    adapter.send("orders.eu:7|c");
    let expected = adapter.metrics();
    let output = ctl_state(&adapter, "restore", &file);
    assert_eq!(output.status.code(), Some(1));
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("a count is negative"), "{error}");
    until("the pause has ended", || {
        adapter.get("/metrics").status == 200
    });
    assert_eq!(adapter.metrics(), expected);
}

#[test]
fn a_kill_in_the_middle_of_a_save_leaves_a_whole_state() {
    const SERIES: usize = 10_000;
    let dir = SaveDir::new();
    let unfinished_file = dir.path("metrics-adapter.state.new");
    let mut adapter = dir.start();
    let mut total = 0;
    let mut interrupted_saves = 0;

    while interrupted_saves < 3 {
        total += 1;
        assert!(total < 30, "no kill has interrupted a save");
        count_many(&adapter, SERIES, total);
        assert!(save(&adapter));
        std::thread::scope(|scope| {
            scope.spawn(|| while save(&adapter) {});
            let is_saving = || fs::metadata(&unfinished_file).is_ok_and(|file| file.len() > 0);
            let has_begun = came(is_saving);
            adapter.child.signal(Signal::SIGKILL);
            assert!(has_begun, "no save has begun");
        });
        adapter.child.end();
        interrupted_saves += usize::from(unfinished_file.exists());

        adapter = dir.start();
        let page = adapter.metrics();
        let ending = format!("}} {total}");
        let restored = page.lines().filter(|line| line.ends_with(&ending));
        assert_eq!(restored.count(), SERIES);
    }
}

#[test]
fn a_damaged_file_is_refused_by_name_and_the_adapter_starts() {
    let dir = SaveDir::new();
    fs::write(dir.state_file(), VERSION_1.replace("21.5", "31.5")).unwrap();
    let adapter = dir.start();

    let logged = adapter
        .child
        .logged("the saved state is refused; starting without it");
    assert!(
        logged
            .to_string()
            .contains(dir.state_file().to_str().unwrap()),
        "{logged}"
    );
    assert_eq!(adapter.metrics(), "");

    let status = http::get(adapter.admin, "/mgmt/v1/status").unwrap().json();
    let findings = status["service"]["findings"].as_array().unwrap();
    let finding = findings.iter().find(|it| it["name"] == "saved state");
    assert_eq!(finding.unwrap()["level"], "warning", "{status}");
}

#[test]
fn a_file_of_version_1_is_restored() {
    let dir = SaveDir::new();
    fs::write(dir.state_file(), VERSION_1).unwrap();
    let page = dir.start().metrics();
    for line in [
        "# HELP orders Orders by country",
        "orders{country=\"eu\"} 0.30000000000000004",
        "unknown NaN",
        "endless +Inf",
        "room_heat 21.5",
        "size_bucket{le=\"1\"} 2",
        "size_sum -15",
        "latency_sum 0.25",
        "latency{quantile=\"0.5\"} NaN",
        "users 0",
    ] {
        assert!(has(&page, line), "{line} is not in\n{page}");
    }
}

#[test]
fn an_adapter_without_pushed_inputs_says_why_it_has_no_state() {
    let dir = tempfile::tempdir().unwrap();
    let adapter = Adapter::without_pushed_inputs(dir.path());
    let response = get(adapter.admin, "/mgmt/v1/state", &[]);
    assert_eq!(response.status, 501);
    assert!(response.text().contains("statsd and Graphite"));
}

//! Compares the pages of `statsd_exporter` and `jmx_exporter` with those of the adapter, for the
//! same input.
//!
//! A case in `tests/facts` is a headline, its input behind `>`, and the samples of the page; those of
//! the original alone stand behind `-`, ours alone behind `+`. So each difference that is known has its
//! place and its reason. Where the originals are at hand, they are asked again and the files written anew:
//!
//! ```sh
//! STATSD_EXPORTER=/path/to/statsd_exporter JMX_EXPORTER=/path/to/jmx_prometheus_standalone.jar \
//!   UPDATE_EXPECT=1 cargo test -p metrics-adapter --test it facts
//! ```

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;

use expect_test::expect_file;
use testing::wait::until;
use testing::{Child, free_port};

use crate::support::adapter::{Adapter, command, get};
use crate::support::jvm::{Jdk, Launch};

type Samples = BTreeSet<String>;

/// Sent last: when it is on the page, everything is.
const LAST: &str = "the_last:1|c";
/// Metrics that are not compared, because they describe the exporter or its process.
const HIDDEN: [&str; 12] = [
    "go_",
    "jmx_",
    "jvm_",
    "process_",
    "promhttp_",
    "statsd_exporter_build_info",
    "statsd_exporter_event_queue_flushed_total",
    "statsd_exporter_lines_total",
    "statsd_exporter_loaded_mappings",
    "statsd_exporter_udp_packets_total",
    "statsd_metric_mapper_cache",
    "the_last",
];

/// Compares all cases of a file with what `ours` and `original` say; without an original with what it
/// has said.
fn compare(name: &str, ours: &dyn Fn(&str) -> Samples, original: Option<&dyn Fn(&str) -> Samples>) {
    let path = facts(name);
    let text = std::fs::read_to_string(&path).unwrap();
    let mut found = String::new();
    for case in text.trim_end().split("\n\n") {
        let lines = |starts: &[&str]| -> Vec<&str> {
            case.lines()
                .filter(|line| starts.iter().any(|start| line.starts_with(start)))
                .collect()
        };
        let behind = |starts: &[&str]| lines(starts).into_iter().map(|line| line[2..].to_owned());
        let input = behind(&["> "]).collect::<Vec<_>>().join("\n");
        if input.is_empty() {
            let _ = writeln!(found, "{case}\n");
            continue;
        }
        let ours = ours(&input);
        let theirs = original.map_or_else(|| behind(&["  ", "- "]).collect(), |ask| ask(&input));
        let _ = writeln!(found, "{}", lines(&["# ", "> "]).join("\n"));
        for sample in ours.union(&theirs) {
            let mark = match (theirs.contains(sample), ours.contains(sample)) {
                (true, true) => ' ',
                (true, false) => '-',
                _ => '+',
            };
            let _ = writeln!(found, "{mark} {sample}");
        }
        found.push('\n');
    }
    expect_file![path].assert_eq(&format!("{}\n", found.trim_end()));
}

/// Types and samples of a page, numbers written in one way. Counters of the exporter itself are there before
/// they have counted, or not.
fn samples(page: &str) -> Samples {
    let lines = page
        .lines()
        .map(|line| line.trim_prefix("# TYPE "))
        .filter(|line| !line.starts_with('#'))
        .filter(|line| !HIDDEN.iter().any(|hidden| line.starts_with(hidden)))
        .map(|line| {
            let (series, value) = line.rsplit_once(' ').unwrap();
            value
                .parse()
                .map_or(line.to_owned(), |value: f64| format!("{series} {value:?}"))
        });
    let is_idle = |line: &String| {
        line.starts_with("statsd_exporter_")
            && [" 0.0", " counter", " gauge"]
                .iter()
                .any(|end| line.ends_with(end))
    };
    lines.filter(|line| !is_idle(line)).collect()
}

fn facts(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/facts")
        .join(name)
}

#[expect(
    clippy::disallowed_methods,
    reason = "it says where an original is, which nothing else can"
)]
fn original(variable: &str) -> Option<String> {
    std::env::var(variable).ok()
}

/// An original; it is killed when this is dropped.
struct Original {
    page: SocketAddr,
    _process: Child,
}

impl Original {
    /// Waits until it serves its page at a port.
    fn start(command: Command, port: u16) -> Self {
        let page = SocketAddr::from(([127, 0, 0, 1], port));
        let original = Self {
            page,
            _process: Child::start(command),
        };
        until("the original serves", || TcpStream::connect(page).is_ok());
        original
    }

    fn page(&self) -> String {
        get(self.page, "/metrics", &[]).text()
    }
}

#[test]
fn facts_of_statsd_exporter() {
    let mapping = format!("--statsd.mapping-config={}", facts("mapping.yml").display());
    let ours = |lines: &str| {
        let adapter = Adapter::statsd(&[&mapping]);
        adapter.send(&format!("{lines}\n{LAST}"));
        samples(&adapter.metrics())
    };
    let program = original("STATSD_EXPORTER");
    let theirs = |lines: &str| {
        let (page, udp) = (free_port(), free_port());
        let mut command = Command::new(program.as_deref().unwrap_or_default());
        command.args([
            &mapping,
            "--statsd.listen-tcp=",
            "--statsd.event-flush-interval=1ms",
        ]);
        command.arg(format!("--web.listen-address=127.0.0.1:{page}"));
        command.arg(format!("--statsd.listen-udp=127.0.0.1:{udp}"));
        let original = Original::start(command, page);
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket
            .send_to(format!("{lines}\n{LAST}").as_bytes(), ("127.0.0.1", udp))
            .unwrap();
        until("the lines are read", || {
            original.page().contains("\nthe_last 1\n")
        });
        samples(&original.page())
    };
    compare("statsd.txt", &ours, program.as_ref().map(|_| &theirs as _));
}

#[test]
fn facts_of_jmx_exporter() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let jvm = Launch::new(&jdk).args(&["--port", "0"]).start();
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let write = |rules: &str| {
        std::fs::write(
            path,
            format!("hostPort: 127.0.0.1:{}\n{rules}\n", jvm.port()),
        )
        .unwrap();
    };
    let ours = |rules: &str| {
        write(rules);
        samples(&Adapter::start(command(&["jmx_exporter", "127.0.0.1:0", path])).metrics())
    };
    let program = original("JMX_EXPORTER");
    let theirs = |rules: &str| {
        write(rules);
        let port = free_port();
        let mut java = jdk.tool("java");
        java.args([
            "-jar",
            program.as_deref().unwrap_or_default(),
            &port.to_string(),
            path,
        ]);
        samples(&Original::start(java, port).page())
    };
    compare("jmx.txt", &ours, program.as_ref().map(|_| &theirs as _));
}

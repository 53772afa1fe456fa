//! Runs every type of pulled input through the same cases: several addresses, a dead source, and a source above the
//! memory limit.
//!
//! Each test has its own network, in which two replicas of an application listen on 127.0.0.2 and 127.0.0.3. Each has
//! a small source, whose only value is the end of its address, and a large one.

use std::fs;
use std::net::TcpStream;

use tempfile::TempDir;
use testing::wait::until;
use testing::{Child, child, needs};

use crate::support::adapter::{Adapter, command, get, run};
use crate::support::jvm::{Jdk, Jvm, Launch};

const REPLICAS: [u8; 2] = [2, 3];
const PORT: u16 = 9010;
const LARGE_SERIES: usize = 16_000;
const TIGHT_LIMIT: &str = "16777216";

/// Shows the file `$0` as /etc/hosts, and the memory limit `$1` for cgroup v1 and v2. The kernel does not enforce it.
const ENVIRONMENT: &str = r#"mount --bind "$0" /etc/hosts && mount -t tmpfs none /sys/fs/cgroup &&
    cd /sys/fs/cgroup && mkdir memory && echo "$1" > memory.max && echo "$1" > memory/memory.limit_in_bytes &&
    shift && exec "$@""#;

/// A replica that serves `/TYPE/SIZE` for the types over HTTP.
const HTTP_REPLICA: &str = r#"
import http.server, json, socketserver, sys
number, port, series = map(int, sys.argv[1:])
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        request = self.rfile.read(int(self.headers.get('Content-Length', 0)))
        _, kind, size, *_ = self.path.split('/')
        values = {'shapes_Live_Counter': number}
        if size == 'large':
            values = {f'load_{"x" * 200}_{index}': 1 for index in range(series)}
        if kind == 'prometheus':
            body = ''.join(f'{name} {value}\n' for name, value in values.items())
        elif kind == 'json':
            body = json.dumps(values)
        elif b'"list"' in request:
            bean = {'attr': {'Counter': {'type': 'long', 'desc': 'Live shapes'}}}
            bean['op'] = 'x' * {'described': 2_000_000, 'verbose': 20_000_000}.get(size, 0)
            body = json.dumps({'status': 200, 'value': {'shapes': {'type=Live': bean}}})
        else:
            beans = {'shapes:type=Live': {'Counter': number}}
            if size == 'large':
                beans = {f'load:type=Generated,name={index}': {'Size': 1} for index in range(series)}
            body = json.dumps([{'status': 200, 'request': {'mbean': '*:*'}, 'value': beans}])
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body.encode())
    do_POST = do_GET
socketserver.ThreadingTCPServer.request_queue_size = 128
socketserver.ThreadingTCPServer((f'127.0.0.{number}', port), Handler).serve_forever()
"#;

enum Replica {
    Http(Child),
    Jvm(Jvm),
}

struct Application {
    input_type: &'static str,
    replicas: [Replica; 2],
    dir: TempDir,
}

// === impl Replica ===

impl Replica {
    fn http(number: u8) -> Self {
        let mut python = child::command("python3", &["-c", HTTP_REPLICA]);
        python.args([
            number.to_string(),
            PORT.to_string(),
            LARGE_SERIES.to_string(),
        ]);
        let child = Child::start(python);
        let address = format!("127.0.0.{number}:{PORT}");
        until("the replica listens", || {
            TcpStream::connect(&address).is_ok()
        });
        Self::Http(child)
    }

    /// The RMI stubs of all replicas name the first one.
    fn jvm(jdk: &Jdk, number: u8) -> Self {
        let mut jvm = Launch::new(jdk)
            .agent()
            .flags(&[
                &format!("-Dcom.sun.management.jmxremote.host=127.0.0.{number}"),
                &format!("-Dcom.sun.management.jmxremote.port={PORT}"),
                &format!("-Dcom.sun.management.jmxremote.rmi.port={PORT}"),
                "-Djava.rmi.server.hostname=127.0.0.2",
            ])
            .args(&["--beans", &(LARGE_SERIES / 8).to_string()])
            .start();
        jvm.command(&format!("set {number}"));
        Self::Jvm(jvm)
    }

    fn kill(&mut self) {
        match self {
            Self::Http(child) => child.kill(),
            Self::Jvm(jvm) => jvm.kill(),
        }
    }
}

// === impl Application ===

impl Application {
    fn start(input_type: &'static str) -> Option<Self> {
        needs::namespaces(&["--mount"]);
        let jdk = match input_type {
            "jmx" | "attach" => Some(Jdk::any()?),
            _ => {
                needs::program("python3");
                None
            }
        };
        if !needs::is_in_own_network(&format!("input_types::{input_type}")) {
            return None;
        }

        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [
            (
                "hosts",
                "127.0.0.1 localhost\n127.0.0.2 app\n127.0.0.3 app\n",
            ),
            ("small.yml", "includeObjectNames: ['shapes:type=Live']\n"),
            ("large.yml", "includeObjectNames: ['load:*']\n"),
        ] {
            fs::write(dir.path().join(name), text).unwrap();
        }
        let replicas = REPLICAS.map(|number| match &jdk {
            Some(jdk) => Replica::jvm(jdk, number),
            None => Replica::http(number),
        });
        Some(Self {
            input_type,
            replicas,
            dir,
        })
    }

    /// An input with the name `size`. One that attaches reads the first replica.
    fn input(&self, size: &str, host: &str, keys: &str) -> String {
        let input_type = self.input_type;
        let source = match (input_type, &self.replicas[0]) {
            ("attach", Replica::Jvm(jvm)) => format!("pid: {}, rules: {size}.yml", jvm.pid()),
            ("jmx", _) => {
                format!("target: '{host}:{PORT}', rules: {size}.yml, advertised-host: true")
            }
            _ => format!("url: 'http://{host}:{PORT}/{input_type}/{size}'"),
        };
        format!("- {{type: {input_type}, name: {size}, {source}, {keys}}}\n")
    }

    fn configure(&self, inputs: &str) -> String {
        let file = self.dir.path().join("adapter.yml");
        fs::write(&file, format!("inputs:\n{inputs}")).unwrap();
        file.to_str().unwrap().to_owned()
    }

    fn adapter(&self, inputs: &str, memory_limit: &str) -> Adapter {
        let mut adapter = command(&["--listen=127.0.0.1:0", "--scrape-timeout=1m", "--config"]);
        adapter
            .arg(self.configure(inputs))
            .env("RESOLV_MULTI", "on");
        let hosts = self.dir.path().join("hosts");
        let hosts = hosts.to_str().unwrap();
        let unshare = [
            "unshare",
            "--mount",
            "sh",
            "-c",
            ENVIRONMENT,
            hosts,
            memory_limit,
        ];
        Adapter::start(child::through(&unshare, &adapter))
    }
}

fn findings(adapter: &Adapter) -> String {
    get(adapter.admin, "/mgmt/v1/status", &[]).json()["service"]["findings"].to_string()
}

/// The values of the series that begin with `name`, and have `label` among their labels.
fn values<'a>(page: &'a str, name: &str, label: &str) -> Vec<&'a str> {
    let is_wanted = |line: &&str| line.starts_with(name) && line.contains(label);
    let lines = page.lines().filter(is_wanted);
    lines.filter_map(|line| line.rsplit(' ').next()).collect()
}

fn up<'a>(page: &'a str, label: &str) -> Vec<&'a str> {
    values(page, "metrics_adapter_input_up", label)
}

fn counters<'a>(page: &'a str, label: &str) -> Vec<&'a str> {
    values(page, "shapes_Live_Counter", label)
}

fn several_addresses(app: &Application) {
    let replicas = app.input("small", "app", "replicas: true");
    if app.input_type == "attach" {
        let output = run(&["check", "--config", &app.configure(&replicas)]);
        assert_eq!(output.status.code(), Some(2), "a process has no address");
        return;
    }

    for key in ["replicas: true", ""] {
        let page = app
            .adapter(&app.input("small", "app", key), "max")
            .metrics();
        for number in REPLICAS {
            let label = format!("replica=\"127.0.0.{number}\"");
            assert_eq!(counters(&page, &label), [number.to_string()], "{page}");
            assert_eq!(up(&page, &label), ["1"], "{page}");
        }
    }

    let balanced = app.adapter(&app.input("small", "app", "replicas: false"), "max");
    assert!(!balanced.metrics().contains("replica="));
}

fn above_the_memory_limit(app: &Application) {
    let inputs = app.input("large", "127.0.0.2", "") + &app.input("small", "127.0.0.2", "");
    let page = app.adapter(&inputs, "max").metrics();
    assert_eq!(values(&page, "load_", "").len(), LARGE_SERIES);

    let adapter = app.adapter(&inputs, TIGHT_LIMIT);
    for _ in 0..2 {
        let page = adapter.metrics();
        assert_eq!(up(&page, "large"), ["0"]);
        assert_eq!(values(&page, "load_", "").len(), 0);
        assert_eq!(up(&page, "small"), ["1"], "{page}");
        assert_eq!(counters(&page, ""), ["2"], "{page}");
    }
    let findings = findings(&adapter);
    assert!(findings.contains("near the memory limit: large"));
    assert!(findings.contains("includeObjectNames"), "{findings}");
    assert!(!findings.contains("credentials"), "{findings}");

    let limit = match app.input_type {
        // A page is given up before its size is known.
        "prometheus" => return,
        // The first limit has room for the response. Only then can its series be counted.
        "jolokia" => {
            let adapter = app.adapter(&inputs, &named_limit(&findings));
            assert_eq!(up(&adapter.metrics(), "large"), ["0"]);
            named_limit(&self::findings(&adapter))
        }
        _ => named_limit(&findings),
    };
    let page = app.adapter(&inputs, &limit).metrics();
    let series = values(&page, "load_", "").len();
    assert_eq!(series, LARGE_SERIES, "with a limit of {limit} bytes");
}

/// The memory limit that the findings ask for, in bytes. It has no margin, so one mebibyte is added.
fn named_limit(findings: &str) -> String {
    let (_, rest) = findings.split_once("takes a limit of at least ").unwrap();
    let mebibytes: u64 = rest.split(' ').next().unwrap().parse().unwrap();
    ((mebibytes + 1) << 20).to_string()
}

fn many_replicas(app: &Application) {
    let input = app.input("small", "127.0.0.2", "labels: {copy: small}");
    let inputs: String = (0..100)
        .map(|copy| input.replace(": small", &format!(": small{copy}")))
        .collect();
    let adapter = app.adapter(&inputs, "268435456");
    until("all inputs are read", || {
        counters(&adapter.metrics(), "").len() == 100
    });
    let threads = fs::read_dir(format!("/proc/{}/task", adapter.child.pid())).unwrap();
    assert!(threads.count() < 40);
}

fn large_descriptions(app: &Application) {
    for (size, is_described) in [("described", true), ("verbose", false)] {
        let adapter = app.adapter(&app.input(size, "127.0.0.2", ""), TIGHT_LIMIT);
        for _ in 0..2 {
            let page = adapter.metrics();
            assert_eq!(counters(&page, ""), ["2"], "{page}");
            assert_eq!(page.contains("Live shapes"), is_described, "{page}");
        }
        assert!(!findings(&adapter).contains("memory"));
    }
}

fn dead_source(app: &mut Application) {
    let adapter = app.adapter(&app.input("small", "127.0.0.2", ""), "max");
    assert_eq!(up(&adapter.metrics(), "{input=\"small\"}"), ["1"]);

    app.replicas[0].kill();
    let page = adapter.metrics();
    assert_eq!(up(&page, "{input=\"small\"}"), ["0"], "{page}");
    assert!(counters(&page, "").is_empty(), "{page}");
}

fn run_all_cases(input_type: &'static str) {
    let Some(mut app) = Application::start(input_type) else {
        return;
    };
    several_addresses(&app);
    above_the_memory_limit(&app);
    if matches!(input_type, "json" | "jolokia") {
        many_replicas(&app);
    }
    if input_type == "jolokia" {
        large_descriptions(&app);
    }
    dead_source(&mut app);
}

#[test]
fn prometheus() {
    run_all_cases("prometheus");
}

#[test]
fn json() {
    run_all_cases("json");
}

#[test]
fn jolokia() {
    run_all_cases("jolokia");
}

#[test]
fn jmx() {
    run_all_cases("jmx");
}

#[test]
fn attach() {
    run_all_cases("attach");
}

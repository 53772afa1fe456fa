//! Runs the first example of each binary for the other architecture, under QEMU.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::wait;
use tempfile::TempDir;
use testing::redis::Redis;
use testing::server::Server;
use testing::{Child, Signal, child, free_address, http, skip};

use super::{STARTED_WITHIN, ask_to_lead};

/// Where the kernel lists the interpreters for binaries of other architectures.
const INTERPRETERS: &str = "/proc/sys/fs/binfmt_misc";

/// A binary of the other architecture, and a directory in which it runs.
struct Emulated {
    program: PathBuf,
    /// The command that makes the kernel run the binary with QEMU.
    wrapper: Vec<String>,
    dir: TempDir,
}

// === impl Emulated ===

impl Emulated {
    /// Returns `None` and marks the test as skipped if this machine lacks a tool.
    fn find(image: &str) -> Result<Option<Self>> {
        if let Ok(reason) = std::env::var("RELEASE_LEFT_OUT") {
            skip::because(format!("the release has no binaries for {reason}"));
            return Ok(None);
        }
        let machine = std::env::var("RELEASE_OTHER_MACHINE")?;
        let wrapper = match wrapper(&machine) {
            Ok(wrapper) => wrapper,
            Err(reason) => {
                skip::because(reason);
                return Ok(None);
            }
        };
        Ok(Some(Self {
            program: Path::new(&std::env::var("RELEASE_OTHER_BINARIES")?).join(image),
            wrapper,
            dir: tempfile::tempdir()?,
        }))
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap_or(self.dir.path()))?;
        Ok(fs::write(path, text)?)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let wrapper: Vec<&str> = self.wrapper.iter().map(String::as_str).collect();
        let mut command = child::through(&wrapper, &child::command(&self.program, arguments));
        command.env("PATH", "/usr/bin:/bin");
        command.current_dir(&self.dir);

        // The default ports may be in use.
        let image = self.program.file_name().unwrap_or_default();
        let prefix = image.to_string_lossy().replace('-', "_").to_uppercase();
        for name in ["PROBE_ADDR", "ADMIN_ADDR"] {
            command.env(format!("{prefix}_{name}"), "127.0.0.1:0");
        }
        command
    }

    fn start(&self, arguments: &[&str]) -> Child {
        Child::start(self.command(arguments))
    }

    /// Runs the binary to completion, and returns its standard output.
    fn output(&self, arguments: &[&str]) -> Result<String> {
        let output = self.command(arguments).output()?;
        ensure!(output.status.success(), "{arguments:?}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }
}

/// The command that makes the kernel run binaries of another architecture, or why that is impossible.
///
/// Calling QEMU directly is not enough, because workqueue-worker re-executes its own binary. Unless the kernel knows
/// QEMU already, the wrapper registers it in a namespace of its own, which leaves this machine unchanged.
fn wrapper(machine: &str) -> Result<Vec<String>> {
    if Path::new(&format!("{INTERPRETERS}/qemu-{machine}")).exists() {
        return Ok(vec!["env".to_owned()]);
    }
    let rule = format!("/usr/lib/binfmt.d/qemu-{machine}.conf");
    ensure!(
        Path::new(&rule).exists(),
        "QEMU is missing; on Debian, `apt-get install qemu-user-static` installs it"
    );

    let script = format!(
        "mount -t binfmt_misc none {INTERPRETERS} && cat {rule} > {INTERPRETERS}/register && exec \"$@\""
    );
    let unshare = ["unshare", "--user", "--map-root-user", "--mount"];
    let wrapper = [&unshare[..], &["sh", "-c", &script, "sh"]].concat();
    let attempt = Command::new(wrapper[0])
        .args(&wrapper[1..])
        .arg("true")
        .output()?;
    ensure!(
        attempt.status.success(),
        "QEMU is not registered with the kernel, and registering it in a namespace needs Linux 6.7: {}",
        String::from_utf8_lossy(&attempt.stderr).trim()
    );
    Ok(wrapper.into_iter().map(str::to_owned).collect())
}

/// Stops a process, which must exit cleanly.
fn stop(mut process: Child) -> Result<()> {
    process.signal(Signal::SIGTERM);
    let status = process.end();
    ensure!(status.success(), "{status}: {:#?}", process.log());
    Ok(())
}

/// Waits until the response from an address contains a text.
fn wait_for_text(address: SocketAddr, path: &str, text: &str) -> Result<()> {
    wait::until(text, STARTED_WITHIN, || {
        let page = http::get(address, path).map(|response| response.text());
        Ok(page.is_ok_and(|page| page.contains(text)).then_some(()))
    })
}

#[test]
fn ambassador_proxy_spreads_keys_over_two_servers() -> Result<()> {
    let Some(proxy) = Emulated::find("ambassador-proxy")? else {
        return Ok(());
    };
    let servers = [Redis::start(&[]), Redis::start(&[])];
    let [first, second] = servers.each_ref().map(|server| server.port);
    let address = free_address();
    let config = format!(
        "db:\n  listen: {address}\n  redis: true\n  hash: murmur\n  timeout: 30000\n  \
         servers: ['127.0.0.1:{first}:1 first', '127.0.0.1:{second}:1 second']\n"
    );
    proxy.write("nutcracker.yml", &config)?;
    let statistics = format!("--stats-port={}", free_address().port());
    let process = proxy.start(&["-c", "nutcracker.yml", "-a", "127.0.0.1", &statistics]);

    let mut client = wait::until("the proxy", STARTED_WITHIN, || {
        Ok(TcpStream::connect(address).ok())
    })?;
    client.set_read_timeout(Some(STARTED_WITHIN))?;
    let words = ["MSET", "apple", "red", "banana", "yellow", "cherry", "red"];
    write!(client, "*{}\r\n", words.len())?;
    for word in words {
        write!(client, "${}\r\n{word}\r\n", word.len())?;
    }
    let mut reply = String::new();
    BufReader::new(client).read_line(&mut reply)?;
    assert_eq!(reply, "+OK\r\n");

    let mut counts = servers.each_ref().map(|server| server.query(&["DBSIZE"]));
    counts.sort();
    assert_eq!(counts, ["1", "2"]);
    stop(process)
}

#[test]
fn container_init_runs_a_program_and_passes_on_its_exit_code() -> Result<()> {
    let Some(init) = Emulated::find("container-init")? else {
        return Ok(());
    };
    init.output(&["install", "."])?;
    let installed = fs::read(init.dir.path().join("container-init"))?;
    assert!(installed == fs::read(&init.program)?);

    let arguments = ["--", "sh", "-c", "echo hello; exit 7"];
    let output = init.command(&arguments).output()?;
    assert_eq!(output.status.code(), Some(7), "{output:?}");
    assert_eq!(output.stdout, b"hello\n");
    Ok(())
}

#[test]
fn leader_elector_grants_the_leadership() -> Result<()> {
    let Some(elector) = Emulated::find("leader-elector")? else {
        return Ok(());
    };
    let address = free_address();
    let process = elector.start(&["--backend=single", &format!("--http={address}")]);
    ask_to_lead(address)?;
    stop(process)
}

#[test]
fn log_sidecar_saves_a_line_and_prints_it() -> Result<()> {
    let Some(sidecar) = Emulated::find("log-sidecar")? else {
        return Ok(());
    };
    let dir = sidecar.dir.path().display();
    let config = format!(
        "logs: [{{stream: web, path: '{dir}/logs/*.log*'}}]\nstore: {{url: 'file://{dir}/store'}}\n"
    );
    sidecar.write("log-sidecar.yml", &config)?;
    sidecar.write("logs/app.log", "hello\n")?;

    sidecar.output(&["drain", "--config=log-sidecar.yml"])?;
    let saved = sidecar.output(&["cat", "--config=log-sidecar.yml"])?;
    assert_eq!(saved, "hello\n");
    Ok(())
}

#[test]
fn metrics_adapter_shows_a_statsd_counter() -> Result<()> {
    let Some(adapter) = Emulated::find("metrics-adapter")? else {
        return Ok(());
    };
    let [page, statsd] = std::array::from_fn(|_| free_address());
    let process = adapter.start(&[
        "statsd_exporter",
        &format!("--web.listen-address={page}"),
        &format!("--statsd.listen-udp={statsd}"),
        "--statsd.listen-tcp=",
    ]);
    wait_for_text(page, "/metrics", "statsd_exporter_lines_total")?;

    UdpSocket::bind("127.0.0.1:0")?.send_to(b"shop.orders:3|c\n", statsd)?;
    wait_for_text(page, "/metrics", "\nshop_orders 3\n")?;
    stop(process)
}

#[test]
fn scatter_gather_merges_the_responses_of_two_shards() -> Result<()> {
    let Some(root) = Emulated::find("scatter-gather")? else {
        return Ok(());
    };
    let leaves = Server::start(|request| {
        let hits = match request.path.as_str() {
            "/0" => r#"{"hits":[{"score":7},{"score":2}]}"#,
            _ => r#"{"hits":[{"score":5}]}"#,
        };
        (200, hits.to_owned())
    });
    let routes = format!(
        "routes:\n- path: /search\n  shards: 2\n  leaf: {{url: 'http://{}/{{shard}}'}}\n  \
         merge: {{topk: {{at: /hits, by: /score, n: 2}}}}\n  timeout: 30s\n",
        leaves.address
    );
    root.write("routes.yml", &routes)?;

    let address = free_address();
    let process = root.start(&["--config=routes.yml", &format!("--listen={address}")]);
    wait_for_text(address, "/search", r#"[{"score":7},{"score":5}]"#)?;
    stop(process)
}

#[test]
fn workqueue_worker_sorts_each_file_of_a_directory() -> Result<()> {
    let Some(worker) = Emulated::find("workqueue-worker")? else {
        return Ok(());
    };
    worker.write("texts/fruits.txt", "pear\napple\nfig\n")?;

    let arguments = "run --each texts sorted -- sort {in} -o {out}";
    worker.output(&arguments.split(' ').collect::<Vec<_>>())?;
    let sorted = fs::read_to_string(worker.dir.path().join("sorted/fruits.txt"))?;
    assert_eq!(sorted, "apple\nfig\npear\n");
    Ok(())
}

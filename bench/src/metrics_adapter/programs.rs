//! Starts the programs that read statsd, and reads their metrics: metrics-adapter, `statsd_exporter`,
//! and collectd with its statsd plugin as Debian packages it.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testing::{Child, free_port, http};

use super::{COLLECTD, socket};
use crate::{Bench, Program, child, until, write_file};

/// Time limit from the start of a program until it reads statsd.
const READY_WITHIN: Duration = Duration::from_secs(20);

/// Flags that keep the management interface of metrics-adapter away from its usual ports.
pub(super) const ANY_PORTS: &str = "--probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0";
/// The flag for a receive buffer of 4 MiB, for [`Setup::flags`].
pub(super) const LARGE_BUFFER: &str = " --statsd.read-buffer=4194304";

/// How a program that reads statsd is started.
pub(super) struct Setup<'a> {
    pub(super) cores: &'a [usize],
    /// Further flags of `statsd_exporter`, each after a space. metrics-adapter gets them too.
    pub(super) flags: &'a str,
    /// Whether collectd writes its counters to files.
    pub(super) writes_counters: bool,
}

/// A running program that reads statsd.
pub(super) struct Adapter {
    child: Child,
    /// UDP port on which the program reads statsd.
    pub(super) statsd: u16,
    /// Port of `/metrics`. collectd has none, and writes its counters to files.
    page: Option<u16>,
    dir: PathBuf,
}

// === impl Adapter ===

impl Adapter {
    /// Starts a program and waits until it reads statsd.
    pub(super) fn start(bench: &Bench, program: &Program, setup: &Setup<'_>) -> Result<Self> {
        let statsd = socket::free_port()?;
        let mut adapter = if program.name == COLLECTD {
            Self::start_collectd(bench, program, statsd, setup)?
        } else {
            Self::start_exporter(bench, program, statsd, setup)
        };
        until(
            "the program to open its port for statsd",
            READY_WITHIN,
            || {
                child::ensure_running(&mut adapter.child)?;
                let ready =
                    socket::is_bound(statsd)? && (adapter.page.is_none() || adapter.text().is_ok());
                Ok(ready.then_some(()))
            },
        )?;

        Ok(adapter)
    }

    /// Starts `statsd_exporter`, or metrics-adapter in the mode that replaces it. Does not wait until
    /// the program is ready.
    fn start_exporter(bench: &Bench, program: &Program, statsd: u16, setup: &Setup<'_>) -> Self {
        let page = free_port();
        let mut arguments = format!(
            "--web.listen-address=127.0.0.1:{page} --statsd.listen-udp=127.0.0.1:{statsd} \
             --statsd.listen-tcp={}",
            setup.flags
        );
        if program.is_image {
            arguments = format!("{ANY_PORTS} statsd_exporter {arguments}");
        }

        let dir = bench.dir().to_owned();
        Self {
            child: child::start(&program.path, &arguments, setup.cores, &dir),
            statsd,
            page: Some(page),
            dir,
        }
    }

    /// Starts collectd without waiting until it is ready.
    fn start_collectd(
        bench: &Bench,
        program: &Program,
        statsd: u16,
        setup: &Setup<'_>,
    ) -> Result<Self> {
        let dir = bench.new_dir()?.keep();
        let home = dir.display();
        let configuration = format!(
            "Hostname \"bench\"\nFQDNLookup false\nInterval 1\nBaseDir \"{home}\"\n\
             PIDFile \"{home}/pid\"\nPluginDir \"/usr/lib/collectd\"\n\
             TypesDB \"/usr/share/collectd/types.db\"\n\
             LoadPlugin statsd\n<Plugin statsd>\n  Host \"127.0.0.1\"\n  Port \"{statsd}\"\n\
             TimerPercentile 50.0\n  TimerPercentile 90.0\n  TimerPercentile 99.0\n</Plugin>\n"
        );

        // The path is relative because collectd refuses directories whose name begins with a dot.
        let csv =
            "LoadPlugin csv\n<Plugin csv>\n  DataDir \"data\"\n  StoreRates false\n</Plugin>\n";
        let configuration = configuration + if setup.writes_counters { csv } else { "" };
        write_file(&dir.join("collectd.conf"), configuration)?;
        let arguments = "-f -C collectd.conf";
        let child = child::start(&program.path, arguments, setup.cores, &dir);
        Ok(Self {
            child,
            statsd,
            page: None,
            dir,
        })
    }

    pub(super) fn pid(&self) -> i32 {
        self.child.pid().as_raw()
    }

    /// Returns the body of `/metrics` in the text format.
    pub(super) fn text(&self) -> Result<String> {
        let port = self.page.context("collectd has no /metrics")?;
        scrape(port, &self.child)
    }

    /// Adds up all series whose name begins with `prefix`. For collectd, adds up all counters that
    /// it has written to files.
    pub(super) fn sum(&self, prefix: &str) -> Result<f64> {
        if self.page.is_some() {
            return sum(&self.text()?, |line| line.starts_with(prefix));
        }

        let Ok(files) = std::fs::read_dir(self.dir.join("data/bench/statsd")) else {
            return Ok(0.0);
        };
        let mut sum = 0.0;
        for file in files {
            let file = file?;
            if file.file_name().to_string_lossy().starts_with("derive-") {
                // The file has a title and then lines such as `epoch,value`. collectd may still be
                // writing the last line.
                let text = std::fs::read_to_string(file.path())?;
                let value = text
                    .lines()
                    .next_back()
                    .and_then(|line| line.split_once(','));
                sum += value
                    .and_then(|(_, value)| value.parse::<f64>().ok())
                    .unwrap_or(0.0);
            }
        }

        Ok(sum)
    }
}

/// Returns the body of `/metrics` in the text format. An error has the end of the log of `server`.
pub(super) fn scrape(port: u16, server: &Child) -> Result<String> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let headers = [("Accept", "text/plain;version=0.0.4")];
    let response = http::call(address, "GET", "/metrics", &headers, "").with_context(|| {
        let log = child::log_tail(server);
        format!("GET /metrics at {address} failed; the program's log ends: {log}")
    })?;
    ensure!(
        response.status == 200,
        "GET /metrics at {address} returned: {}",
        response.head
    );
    String::from_utf8(response.body)
        .with_context(|| format!("the response to GET /metrics at {address} is not valid UTF-8"))
}

/// Adds up the values of the selected lines of a scrape.
pub(super) fn sum(page: &str, is_selected: impl Fn(&str) -> bool) -> Result<f64> {
    let mut sum = 0.0;
    for line in page.lines().filter(|line| is_selected(line)) {
        let (_, value) = line
            .rsplit_once(' ')
            .with_context(|| format!("a line of /metrics has no value: {line}"))?;
        sum += value.parse::<f64>()?;
    }
    Ok(sum)
}

/// Counts the series of a scrape whose name begins with `prefix`.
pub(super) fn count(page: &str, prefix: &str) -> usize {
    page.lines().filter(|line| line.starts_with(prefix)).count()
}

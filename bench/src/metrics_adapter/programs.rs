//! Starts the programs that read statsd: metrics-adapter, and collectd with its statsd plugin as
//! Debian packages it.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testing::{Child, free_port, http};

use super::socket;
use crate::{Bench, Program, child, until, write_file};

/// Time limit from the start of a program until it reads statsd.
const READY_WITHIN: Duration = Duration::from_secs(20);

/// A running program that reads statsd or JMX beans.
pub(super) struct Adapter {
    child: Child,
    /// UDP port on which the program reads statsd; 0 if it reads beans.
    pub(super) statsd: u16,
    /// Port of `/metrics`; 0 for collectd, which writes its counters to files.
    page: u16,
    is_image: bool,
    dir: PathBuf,
}

// === impl Adapter ===

impl Adapter {
    /// Starts a program and waits until it reads statsd. metrics-adapter runs in the mode that
    /// replaces `statsd_exporter`, with additional `flags`. collectd writes its counters to files
    /// if `writes_counters` is set.
    pub(super) fn statsd(
        bench: &Bench,
        program: &Program,
        flags: &str,
        writes_counters: bool,
    ) -> Result<Self> {
        let statsd = socket::free_port()?;
        let mut adapter = if program.is_image {
            Self::start_statsd_exporter(bench, program, statsd, flags)
        } else {
            Self::start_collectd(bench, program, statsd, writes_counters)?
        };
        until(
            "the program to open its port for statsd",
            READY_WITHIN,
            || {
                child::ensure_running(&mut adapter.child)?;
                let ready =
                    socket::is_bound(statsd)? && (!program.is_image || adapter.text().is_ok());
                Ok(ready.then_some(()))
            },
        )?;

        Ok(adapter)
    }

    /// Starts metrics-adapter in the mode that replaces `statsd_exporter`, with additional `flags`.
    /// Does not wait until it is ready.
    fn start_statsd_exporter(bench: &Bench, program: &Program, statsd: u16, flags: &str) -> Self {
        let page = free_port();
        let arguments = format!(
            "statsd_exporter --web.listen-address=127.0.0.1:{page} \
             --statsd.listen-udp=127.0.0.1:{statsd} --statsd.listen-tcp={flags}"
        );
        Self::start_image(bench, program, &arguments, statsd, page)
    }

    /// Starts metrics-adapter in the mode that replaces `jmx_exporter`, with the rules in the file
    /// `rules.yml`. Does not wait until it is ready.
    pub(super) fn start_jmx_exporter(bench: &Bench, program: &Program) -> Self {
        let page = free_port();
        let arguments = format!("jmx_exporter 127.0.0.1:{page} rules.yml");
        Self::start_image(bench, program, &arguments, 0, page)
    }

    fn start_image(
        bench: &Bench,
        program: &Program,
        arguments: &str,
        statsd: u16,
        page: u16,
    ) -> Self {
        let arguments = format!("--probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0 {arguments}");
        let dir = bench.dir().to_owned();
        let child = child::start(&program.path, &arguments, &bench.layout.tested, &dir);
        Self {
            child,
            statsd,
            page,
            is_image: true,
            dir,
        }
    }

    /// Starts collectd without waiting until it is ready.
    fn start_collectd(
        bench: &Bench,
        program: &Program,
        statsd: u16,
        writes_counters: bool,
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
        let configuration = configuration + if writes_counters { csv } else { "" };
        write_file(&dir.join("collectd.conf"), configuration)?;
        let arguments = "-f -C collectd.conf";
        let child = child::start(&program.path, arguments, &bench.layout.tested, &dir);
        Ok(Self {
            child,
            statsd,
            page: 0,
            is_image: false,
            dir,
        })
    }

    pub(super) fn pid(&self) -> i32 {
        self.child.pid().as_raw()
    }

    /// Returns the body of `/metrics` in the text format.
    pub(super) fn text(&self) -> Result<String> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.page));
        let headers = [("Accept", "text/plain;version=0.0.4")];
        let response = http::call(address, "GET", "/metrics", &headers, "").with_context(|| {
            let log = child::log_tail(&self.child);
            format!("GET /metrics at {address} failed; the log of metrics-adapter ends: {log}")
        })?;
        ensure!(
            response.status == 200,
            "GET /metrics at {address} returned: {}",
            response.head
        );
        String::from_utf8(response.body).with_context(|| {
            format!("the response to GET /metrics at {address} is not valid UTF-8")
        })
    }

    /// Adds up all series whose name begins with `prefix`. For collectd, adds up all counters that
    /// it has written to files.
    pub(super) fn sum(&self, prefix: &str) -> Result<f64> {
        if self.is_image {
            let page = self.text()?;
            let mut sum = 0.0;
            for line in page.lines().filter(|line| line.starts_with(prefix)) {
                let (_, value) = line
                    .rsplit_once(' ')
                    .with_context(|| format!("a line of /metrics has no value: {line}"))?;
                sum += value.parse::<f64>()?;
            }
            return Ok(sum);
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

/// Counts the series of a scrape whose name begins with `prefix`.
pub(super) fn count(page: &str, prefix: &str) -> usize {
    page.lines().filter(|line| line.starts_with(prefix)).count()
}

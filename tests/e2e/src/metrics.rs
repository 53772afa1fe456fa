//! The recipe `metrics`: starts it, lets the applications work, and reads their metrics from the
//! adapters and from Prometheus.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use testing::http;

use crate::compose::Compose;
use crate::docker::{docker, inspect};
use crate::response::{json, text};
use crate::wait;

/// Longest wait until Prometheus has a change of a metric, also after a fault.
pub const SEEN_WITHIN: Duration = Duration::from_secs(60);

/// One of the two applications, with its adapter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The shop runs in a JVM and offers its metrics over JMX.
    Shop,
    /// The mailer sends its metrics as statsd packets.
    Mailer,
}

/// The running recipe.
pub struct Metrics {
    /// The containers. They are removed when the value is dropped.
    pub compose: Compose,
}

/// The latest sample of a series in Prometheus.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The labels, as a JSON object. The label `__name__` is the name of the metric.
    pub labels: Value,
    /// The value.
    pub value: f64,
}

/// The mailer's own counts.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct Sent {
    /// Number of mails. The mailer sends a line for each of them.
    pub sent: u64,
    /// Number of all lines.
    pub lines: u64,
    /// Number of UDP packets.
    pub datagrams: u64,
    /// Number of lines in bursts.
    pub burst: u64,
    /// Number of lines in floods.
    pub flood: u64,
}

/// Memory usage of a container.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Current usage in bytes.
    pub bytes: u64,
    /// Limit in bytes.
    pub bytes_max: u64,
}

// === impl Side ===

impl Side {
    /// Name of the application's service, and of its job in Prometheus.
    #[must_use]
    pub fn app(self) -> &'static str {
        match self {
            Self::Shop => "shop",
            Self::Mailer => "mailer",
        }
    }

    /// Name of the adapter's service.
    #[must_use]
    pub fn adapter(self) -> &'static str {
        match self {
            Self::Shop => "metrics-adapter-0",
            Self::Mailer => "metrics-adapter-1",
        }
    }
}

// === impl Metrics ===

impl Metrics {
    /// Starts the recipe and waits until Prometheus has the metrics of both applications.
    ///
    /// # Errors
    /// See [`Compose::start`]. It is also an error if Prometheus does not have all metrics in time.
    pub fn start() -> Result<Self> {
        let metrics = Self {
            compose: Compose::start("metrics")?,
        };
        if let Err(error) = metrics.settle() {
            let log = metrics.compose.logs();
            return Err(error.context(format!(
                "Prometheus did not get the recipe's metrics; the containers' log:\n{log}"
            )));
        }
        Ok(metrics)
    }

    /// Waits until all containers are healthy and Prometheus has the metrics of both applications.
    ///
    /// # Errors
    /// The wait takes too long.
    pub fn settle(&self) -> Result<()> {
        self.compose.wait_healthy()?;
        self.await_number("all targets", "sum(up)", |up| up >= 4.0)?;
        self.await_number("the beans of the shop", "jmx_scrape_error", |error| {
            error == 0.0
        })?;
        self.await_number("mails", "sum(mailer_sent_total)", |sent| sent > 0.0)?;
        Ok(())
    }

    /// Address of an application on the host. It changes whenever the container starts.
    ///
    /// # Errors
    /// The container is not running.
    pub fn app(&self, side: Side) -> Result<SocketAddr> {
        self.compose.address(side.app(), 8000)
    }

    /// Address on the host of the `/metrics` endpoint with an application's metrics.
    ///
    /// # Errors
    /// The container of the application is not running.
    pub fn page_address(&self, side: Side) -> Result<SocketAddr> {
        self.compose.address(side.app(), 9102)
    }

    /// Address on the host of an adapter's probes and of its own metrics.
    ///
    /// # Errors
    /// The container of its application is not running.
    pub fn probe(&self, side: Side) -> Result<SocketAddr> {
        self.compose.address(side.app(), 9631)
    }

    /// Address of Prometheus on the host.
    ///
    /// # Errors
    /// The container is not running.
    pub fn prometheus(&self) -> Result<SocketAddr> {
        self.compose.address("prometheus", 9090)
    }

    /// An application's metrics, as text.
    ///
    /// # Errors
    /// The adapter does not respond.
    pub fn page(&self, side: Side) -> Result<String> {
        text(&http::get(self.page_address(side)?, "/metrics")?)
    }

    /// The value of a series that an adapter exports. The name and the labels must be written exactly
    /// as in `/metrics`.
    ///
    /// # Errors
    /// The adapter does not respond.
    pub fn on_page(&self, side: Side, series: &str) -> Result<Option<f64>> {
        Ok(value_of(&self.page(side)?, series))
    }

    /// An adapter's own metrics, as text.
    ///
    /// # Errors
    /// The adapter does not respond.
    pub fn own_metrics(&self, side: Side) -> Result<String> {
        text(&http::get(self.probe(side)?, "/metrics")?)
    }

    /// The current result of a PromQL query.
    ///
    /// # Errors
    /// Prometheus does not respond, or refuses the query.
    pub fn query(&self, query: &str) -> Result<Vec<Sample>> {
        let path = format!("/api/v1/query?query={}", encoded(query));
        let response: Value = json(&http::get(self.prometheus()?, &path)?)?;
        let series = response["data"]["result"]
            .as_array()
            .with_context(|| format!("the response from Prometheus to {query} has no result"))?;
        series
            .iter()
            .map(|series| {
                sample(series)
                    .with_context(|| format!("cannot read this series from Prometheus: {series}"))
            })
            .collect()
    }

    /// The value of the first series that a query returns, if there is one.
    ///
    /// # Errors
    /// See [`Metrics::query`].
    pub fn number(&self, query: &str) -> Result<Option<f64>> {
        Ok(self.query(query)?.first().map(|sample| sample.value))
    }

    /// Waits until the value of a query fulfils a condition, and returns it.
    ///
    /// # Errors
    /// The condition is not fulfilled in time. The message has the last value.
    pub fn await_number(
        &self,
        what: &str,
        query: &str,
        is_wanted: impl Fn(f64) -> bool,
    ) -> Result<f64> {
        let mut last = None;
        wait::until(what, SEEN_WITHIN, || {
            // Prometheus may still be starting.
            last = self.number(query).unwrap_or_default();
            Ok(last.filter(|&number| is_wanted(number)))
        })
        .with_context(|| {
            format!("{query} did not reach the expected value in Prometheus; last value: {last:?}")
        })
    }

    /// The mailer's own counts.
    ///
    /// # Errors
    /// The mailer does not respond.
    pub fn sent(&self) -> Result<Sent> {
        json(&http::get(self.app(Side::Mailer)?, "/")?)
    }

    /// Number of packets that the mailer has sent, and that its adapter has neither read nor
    /// reported as dropped by the kernel. These are the packets that were sent before the adapter
    /// listened.
    ///
    /// # Errors
    /// The mailer or its adapter does not respond.
    pub fn unaccounted(&self) -> Result<i64> {
        // Both must be queried between two mails, which are a tenth of a second apart, so their
        // addresses are looked up first.
        let mailer = self.app(Side::Mailer)?;
        let adapter = self.page_address(Side::Mailer)?;

        let mut previous = None;
        wait::until("the same count twice", SEEN_WITHIN, || {
            let sent: Sent = json(&http::get(mailer, "/")?)?;
            let page = text(&http::get(adapter, "/metrics")?)?;
            let sent_after: Sent = json(&http::get(mailer, "/")?)?;
            if sent_after.datagrams != sent.datagrams {
                return Ok(None);
            }

            let read = required_value(&page, "statsd_exporter_udp_packets_total")?;
            let dropped = required_value(&page, "statsd_exporter_udp_packet_drops_total")?;
            let missing = sent.datagrams as i64 - (read + dropped) as i64;
            let is_stable = previous.replace(missing) == Some(missing);
            Ok(is_stable.then_some(missing))
        })
    }

    /// Lets the mailer send many lines for one counter.
    ///
    /// # Errors
    /// The mailer does not respond.
    pub fn burst(&self, lines: u64) -> Result<Sent> {
        self.mailer(&format!("/burst?count={lines}"))
    }

    /// Lets the mailer send many lines, each for a different metric.
    ///
    /// # Errors
    /// The mailer does not respond.
    pub fn flood(&self, lines: u64) -> Result<Sent> {
        self.mailer(&format!("/flood?count={lines}"))
    }

    /// Lets the shop place this many orders in each region.
    ///
    /// # Errors
    /// The shop does not respond.
    pub fn order(&self, orders: u64) -> Result<()> {
        let path = format!("/orders?count={orders}");
        text(&http::post(self.app(Side::Shop)?, &path, "")?).map(drop)
    }

    /// Crashes the JVM. Another one is started in its place.
    ///
    /// # Errors
    /// The container is not running.
    pub fn crash_jvm(&self) -> Result<()> {
        let address = self.app(Side::Shop)?;
        // The JVM may exit before its response has been sent.
        let _ = http::post(address, "/crash", "");
        Ok(())
    }

    /// Memory usage of a service's container.
    ///
    /// # Errors
    /// The container is not running, or was killed because it needed too much memory.
    pub fn memory(&self, service: &str) -> Result<Memory> {
        let id = self.compose.container(service)?;
        let killed = inspect(&id, "{{.State.OOMKilled}}")?;
        ensure!(
            killed == "false",
            "{service} was killed because it needed too much memory"
        );
        let limit = inspect(&id, "{{.HostConfig.Memory}}")?;
        let used = docker(&["stats", "--no-stream", "--format", "{{.MemUsage}}", &id])?;
        let used = used.split(" / ").next().unwrap_or_default();
        let bytes = size(used).with_context(|| {
            format!("`docker stats` printed {used:?} for {service} instead of a size")
        })?;
        Ok(Memory {
            bytes,
            bytes_max: limit.parse().with_context(|| {
                format!("the memory limit of {service} is not a number: {limit:?}")
            })?,
        })
    }

    fn mailer(&self, path: &str) -> Result<Sent> {
        json(&http::post(self.app(Side::Mailer)?, path, "")?)
    }
}

/// The value of a series in Prometheus' text format.
#[must_use]
pub fn value_of(page: &str, series: &str) -> Option<f64> {
    page.lines().find_map(|line| {
        let value = line.strip_prefix(series)?.strip_prefix(' ')?;
        value.parse().ok()
    })
}

fn required_value(page: &str, series: &str) -> Result<f64> {
    value_of(page, series).with_context(|| format!("/metrics has no series {series}"))
}

fn sample(series: &Value) -> Option<Sample> {
    let value = series["value"][1].as_str()?.parse().ok()?;
    Some(Sample {
        labels: series["metric"].clone(),
        value,
    })
}

/// Encodes a query so that it can be a part of a URL.
fn encoded(query: &str) -> String {
    let mut encoded = String::new();
    for byte in query.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' => {
                encoded.push(char::from(byte));
            }
            _ => encoded += &format!("%{byte:02X}"),
        }
    }
    encoded
}

/// The number of bytes in a text such as `12.3MiB`.
fn size(text: &str) -> Option<u64> {
    let unit_start = text.find(|character: char| character.is_ascii_alphabetic())?;
    let unit_bytes = match &text[unit_start..] {
        "B" => 1.0,
        "KiB" => 1024.0,
        "MiB" => 1024.0 * 1024.0,
        "GiB" => 1024.0 * 1024.0 * 1024.0,
        _ => return None,
    };
    let number: f64 = text[..unit_start].parse().ok()?;
    Some((number * unit_bytes) as u64)
}

#[cfg(test)]
mod tests;

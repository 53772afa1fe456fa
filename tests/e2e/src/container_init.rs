//! The recipe `container-init`: starts it, and operates its three programs through their management interface.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;
use testing::http;

use crate::compose::Compose;
use crate::docker::docker;
use crate::response::{json, text};
use crate::wait;

/// The services whose programs container-init starts. Their jobs in Prometheus have the same names.
pub const PROGRAMS: [&str; 3] = ["bank", "redis", "web"];
/// Port of container-init's health checks and metrics.
pub const PROBE_PORT: u16 = 9671;
/// Port of the web service and of the bank.
const HTTP_PORT: u16 = 8000;
/// Longest wait until a change is seen.
const SEEN_WITHIN: Duration = Duration::from_secs(60);

/// The running recipe.
pub struct ContainerInit {
    /// The containers. They are removed when the value is dropped.
    pub compose: Compose,
}

// === impl ContainerInit ===

impl ContainerInit {
    /// Starts the recipe and waits until all programs are ready.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start() -> Result<Self> {
        let compose = Compose::start("container-init")?;
        Ok(Self { compose })
    }

    /// Runs `container-init ctl` in the container of a service, and returns what it printed.
    ///
    /// # Errors
    /// The container is not running, or the command fails.
    pub fn ctl(&self, service: &str, words: &[&str]) -> Result<String> {
        let container = self.compose.container(service)?;
        docker(&[&["exec", &container, "/init/container-init", "ctl"], words].concat())
    }

    /// Waits until `/readyz` of a service returns this status, and returns the response.
    ///
    /// # Errors
    /// The wait took too long.
    pub fn wait_for_readyz(&self, service: &str, status: u16) -> Result<String> {
        let address = self.compose.address(service, PROBE_PORT)?;
        let what = format!("status {status} from /readyz of {service}");
        wait::until(&what, SEEN_WITHIN, || {
            let response = http::get(address, "/readyz").ok();
            let response = response.filter(|response| response.status == status);
            Ok(response.map(|response| response.text().trim_end().to_owned()))
        })
    }

    /// Visits the web service, and returns the number of visits that Redis has then.
    ///
    /// # Errors
    /// The web service or Redis does not respond.
    pub fn visit(&self) -> Result<u64> {
        let address = self.compose.address("web", HTTP_PORT)?;
        let response = text(&http::post(address, "/visit", "")?)?;
        let count = response.trim_start_matches("visits:").trim().parse();
        count.with_context(|| {
            format!("the response from {address} to POST /visit has no count: {response:?}")
        })
    }

    /// Waits until Prometheus has a metric above 0 from `count` jobs, and returns its value for each job.
    ///
    /// # Errors
    /// Prometheus does not respond, or the wait took too long.
    pub fn wait_for_metric(&self, name: &str, count: usize) -> Result<BTreeMap<String, f64>> {
        let address = self.compose.address("prometheus", 9090)?;
        let path = format!("/api/v1/query?query={name}%3E0");
        wait::until(&format!("{name} of {count} jobs"), SEEN_WITHIN, || {
            let response: Value = json(&http::get(address, &path)?)?;
            let mut values = BTreeMap::new();
            for series in response["data"]["result"].as_array().into_iter().flatten() {
                let job = series["metric"]["job"]
                    .as_str()
                    .context("a series from Prometheus has no label `job`")?;
                let value = series["value"][1]
                    .as_str()
                    .context("a series from Prometheus has no value")?;
                values.insert(job.to_owned(), value.parse()?);
            }
            Ok((values.len() == count).then_some(values))
        })
    }

    /// Deadlocks two threads of the bank, and returns the JVM's deadlock report from `ctl threads
    /// --dump`.
    ///
    /// # Errors
    /// The bank does not respond, or no dump has the deadlock.
    pub fn find_deadlock(&self) -> Result<String> {
        let address = self.compose.address("bank", HTTP_PORT)?;
        text(&http::post(address, "/deadlock", "")?)?;
        wait::until("a deadlock in the thread dump", SEEN_WITHIN, || {
            let dump = self.ctl("bank", &["threads", "--dump"])?;
            let start = dump.find("Found one Java-level deadlock");
            let report = start.and_then(|start| dump[start..].split_once("Java stack information"));
            Ok(report.map(|(report, _)| report.trim_end().to_owned()))
        })
    }

    /// Preempts Redis, starts its container again, and waits until it is ready. Returns the exit code of the container.
    ///
    /// # Errors
    /// The preemption is refused, or Redis does not get ready again.
    pub fn preempt_redis(&self) -> Result<String> {
        self.ctl("redis", &["preempt", "--deadline=20s"])?;
        let exit_code = docker(&["wait", &self.compose.container("redis")?])?;
        self.compose.control("start", "redis")?;
        self.wait_for_readyz("redis", 200)?;
        Ok(exit_code)
    }
}

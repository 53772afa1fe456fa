//! Runs a real Prometheus that scrapes and evaluates its rules each second.

use std::fs;
use std::net::SocketAddr;

use anyhow::Result;
use serde_json::{Value, json};
use tempfile::TempDir;
use testing::{Child, child, free_address, http, wait};

/// The label `namespace` of all targets.
pub(super) const NAMESPACE: &str = "shop";

/// An address to scrape, with the labels that it would have in Kubernetes.
pub(super) struct Target {
    pub(super) job: &'static str,
    pub(super) pod: String,
    pub(super) address: SocketAddr,
}

pub(super) struct Prometheus {
    address: SocketAddr,
    _process: Child,
    _dir: TempDir,
}

impl Prometheus {
    pub(super) fn start(rules: &str, targets: &[Target]) -> Result<Self> {
        let targets: Vec<Value> = targets.iter().map(static_config).collect();
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yml"],
            "scrape_configs": [{"job_name": "all", "static_configs": targets}],
        });
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("prometheus.yml"), config.to_string())?;
        fs::write(dir.path().join("alerts.yml"), rules)?;

        let address = free_address();
        let args = [
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            &format!("--web.listen-address={address}"),
        ];
        let mut command = child::command("prometheus", &args);
        command.current_dir(dir.path());
        let process = Child::start(command);
        wait::until("Prometheus is ready", || {
            http::get(address, "/-/ready").is_ok_and(|response| response.status == 200)
        });

        Ok(Self {
            address,
            _process: process,
            _dir: dir,
        })
    }

    /// Whether the response to a query has a number. A division of 0 by 0 does not count.
    pub(super) fn has_data(&self, query: &str) -> bool {
        let encoded: Vec<String> = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let samples = self.list(&format!("query?query={}", encoded.concat()), "result");
        samples.iter().any(|sample| sample["value"][1] != "NaN")
    }

    /// The alerts that are pending or firing.
    pub(super) fn alerts(&self) -> Vec<Value> {
        self.list("alerts", "alerts")
    }

    /// Whether an alert of this name fires, and has this text in its summary.
    pub(super) fn is_firing(&self, name: &str, text: &str) -> bool {
        self.alerts().iter().any(|alert| {
            let summary = alert["annotations"]["summary"].as_str().unwrap_or_default();
            alert["state"] == "firing"
                && alert["labels"]["alertname"] == name
                && summary.contains(text)
        })
    }

    /// Calls the API, and returns the list in this member of the response's data.
    fn list(&self, path: &str, member: &str) -> Vec<Value> {
        let response =
            http::get(self.address, &format!("/api/v1/{path}")).expect("Prometheus responds");
        assert_eq!(response.status, 200, "{}", response.text());
        serde_json::from_value(response.json()["data"][member].take()).expect("a list")
    }
}

fn static_config(target: &Target) -> Value {
    let labels = json!({"namespace": NAMESPACE, "job": target.job, "pod": target.pod});
    json!({"targets": [target.address], "labels": labels})
}

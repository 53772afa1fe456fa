//! Starts and stops copies of a worker's container, through the API of the Docker Engine.
//!
//! The original container is never changed. A label marks its copies, and Docker removes a copy when it has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use reqwest::{Method, RequestBuilder, Url};
use serde_json::{Map, Value, json};

use super::{Refused, call};
use crate::IMAGE;

/// Label of a copy, with the name of the original container.
const ORIGINAL_LABEL: &str = "workqueue-worker.copy-of";
/// Label with the number of a copy.
const NUMBER_LABEL: &str = "workqueue-worker.copy";

/// A worker's container and its copies.
pub(super) struct Copies {
    http: reqwest::Client,
    /// Name or id of the original container, as the user has given it.
    container: String,
    /// Description of the original container, from the last [`Copies::count`].
    original: Value,
    /// Ids of the copies that run, by their numbers.
    running: BTreeMap<u64, String>,
    /// Ids of the copies that were asked to stop and are finishing their items, by their numbers.
    stopping: BTreeMap<u64, String>,
}

impl Copies {
    pub(super) fn new(container: &str, socket: &Path) -> Result<Self> {
        let http = http_client::builder(&[""; 0]).unix_socket(socket);
        Ok(Self {
            http: http_client::build(http)?,
            container: container.to_owned(),
            original: Value::Null,
            running: BTreeMap::new(),
            stopping: BTreeMap::new(),
        })
    }

    /// Number of workers that take new items, including the original if it runs.
    pub(super) async fn count(&mut self) -> Result<u64> {
        let path = format!("containers/{}/json", self.container);
        self.original = call(self.request(Method::GET, &path, &[])?)
            .await
            .with_context(|| {
                format!(
                    "asking Docker for the container {} failed; check --container and --docker-socket",
                    self.container
                )
            })?;

        let filters = json!({"label": [format!("{ORIGINAL_LABEL}={}", self.name())]}).to_string();
        let query = [("all", "true"), ("filters", &filters)];
        let listed = call(self.request(Method::GET, "containers/json", &query)?)
            .await
            .context("asking Docker for the copies of the container failed")?;

        let was_stopping = std::mem::take(&mut self.stopping);
        self.running.clear();
        for copy in listed.as_array().into_iter().flatten() {
            let id = copy["Id"].as_str().unwrap_or_default().to_owned();
            let number = copy["Labels"][NUMBER_LABEL].as_str();
            let Some(number) = number.and_then(|number| number.parse().ok()) else {
                continue;
            };
            if copy["State"] == "created" {
                // The start of this copy has failed, or was interrupted.
                let path = format!("containers/{id}");
                call(self.request(Method::DELETE, &path, &[("v", "true")])?).await?;
            } else if copy["State"] == "running" && was_stopping.get(&number) != Some(&id) {
                self.running.insert(number, id);
            } else {
                self.stopping.insert(number, id);
            }
        }
        Ok(self.workers())
    }

    /// Starts or stops copies, and returns the number of workers afterwards. [`Copies::count`] must have been called.
    pub(super) async fn set_count(&mut self, count: u64) -> Result<u64> {
        while self.workers() < count {
            let used: BTreeSet<&u64> = self.running.keys().chain(self.stopping.keys()).collect();
            let number = (1..).find(|number| !used.contains(number)).unwrap_or(0);
            let id = self.start(number).await.with_context(|| {
                format!("starting a copy of the container {} failed", self.name())
            })?;
            self.running.insert(number, id);
        }
        while self.workers() > count
            && let Some((number, id)) = self.running.pop_last()
        {
            self.stop(&id).await.with_context(|| {
                format!("stopping a copy of the container {} failed", self.name())
            })?;
            self.stopping.insert(number, id);
        }
        Ok(self.workers())
    }

    fn workers(&self) -> u64 {
        let original_runs = self.original["State"]["Running"] == true;
        self.running.len() as u64 + u64::from(original_runs)
    }

    /// Name of the original container.
    fn name(&self) -> &str {
        let name = self.original["Name"].as_str().unwrap_or(&self.container);
        name.trim_start_matches('/')
    }

    /// Starts a copy, and returns its id.
    async fn start(&self, number: u64) -> Result<String> {
        let name = format!("{}-copy-{number}", self.name());
        let description = describe_copy(&self.original, self.name(), number);
        let create = self.request(Method::POST, "containers/create", &[("name", &name)])?;
        let created = call(create.json(&description)).await?;
        let id = created["Id"].as_str().context("the answer has no id")?;

        for network in further_networks(&self.original) {
            let connect =
                self.request(Method::POST, &format!("networks/{network}/connect"), &[])?;
            call(connect.json(&json!({"Container": id}))).await?;
        }
        call(self.request(Method::POST, &format!("containers/{id}/start"), &[])?).await?;
        Ok(id.to_owned())
    }

    /// Asks a copy to end. `docker stop` would kill it after 10 seconds, which would cost its items an attempt.
    async fn stop(&self, id: &str) -> Result<()> {
        let path = format!("containers/{id}/kill");
        let result = call(self.request(Method::POST, &path, &[("signal", "SIGTERM")])?).await;
        let has_ended = |error: &anyhow::Error| {
            let refusal = error.downcast_ref::<Refused>();
            refusal.is_some_and(|refusal| [404, 409].contains(&refusal.status))
        };
        match result {
            Err(error) if !has_ended(&error) => Err(error),
            _ => Ok(()),
        }
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<RequestBuilder> {
        // The name of the host has no meaning on a Unix socket.
        let url = Url::parse_with_params(&format!("http://docker/{path}"), query)?;
        Ok(self.http.request(method, url))
    }
}

/// The request that creates a copy of a container.
fn describe_copy(original: &Value, name: &str, number: u64) -> Value {
    let mut copy = original["Config"].clone();
    // The tag may name a newer image by now.
    copy["Image"] = original["Image"].clone();
    copy["Hostname"] = Value::Null;
    copy["MacAddress"] = Value::Null;

    // Compose would take a copy with its labels for one of its own containers.
    let mut labels: Map<String, Value> = copy["Labels"].as_object().cloned().unwrap_or_default();
    labels.retain(|label, _| !label.starts_with("com.docker.compose."));
    labels.insert(ORIGINAL_LABEL.to_owned(), name.into());
    labels.insert(NUMBER_LABEL.to_owned(), number.to_string().into());
    copy["Labels"] = labels.into();

    let mut host = original["HostConfig"].clone();
    host["AutoRemove"] = true.into();
    host["RestartPolicy"] = json!({"Name": "no"});
    host["PortBindings"] = Value::Null;
    let network = host["NetworkMode"].as_str().unwrap_or_default();
    let shares_ports = network == "host" || network.starts_with("container:");
    copy["HostConfig"] = host;

    copy["Env"] = variables_of_copy(&original["Config"]["Env"], number, shares_ports).into();
    copy
}

/// The environment of a copy. Each worker needs its own state folder, which may be on a shared volume, and its own
/// ports.
fn variables_of_copy(original: &Value, number: u64, shares_ports: bool) -> Vec<String> {
    let addresses = ["probe-addr", "admin-addr"].map(|flag| IMAGE.variable(flag));
    let mut variables = Vec::new();
    for variable in original.as_array().into_iter().flatten() {
        let variable = variable.as_str().unwrap_or_default();
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        if name == IMAGE.variable("state") {
            variables.push(format!("{name}={value}/copy-{number}"));
        } else if !shares_ports || !addresses.iter().any(|address| address == name) {
            variables.push(variable.to_owned());
        }
    }
    if shares_ports {
        variables.extend(addresses.map(|name| format!("{name}=127.0.0.1:0")));
    }
    variables
}

/// The networks of a container besides the one that it was created with.
fn further_networks(container: &Value) -> Vec<String> {
    let first = match container["HostConfig"]["NetworkMode"].as_str() {
        Some("default") | None => "bridge",
        Some(network) => network,
    };
    let networks = container["NetworkSettings"]["Networks"].as_object();
    networks
        .into_iter()
        .flatten()
        .filter(|(name, network)| *name != first && network["NetworkID"] != first)
        .map(|(name, _)| name.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn original(network: &str) -> Value {
        json!({
            "Image": "sha256:1234",
            "Config": {
                "Image": "worker:1",
                "Hostname": "a1b2",
                "Cmd": ["work"],
                "Env": ["A=b=c", "WORKQUEUE_WORKER_STATE=/data/w", "WORKQUEUE_WORKER_PROBE_ADDR=[::]:1"],
                "Labels": {"com.docker.compose.service": "worker", "team": "media"},
            },
            "HostConfig": {
                "NetworkMode": network,
                "Binds": ["data:/data"],
                "RestartPolicy": {"Name": "always"},
                "PortBindings": {"9651/tcp": [{"HostPort": "9651"}]},
            },
            "NetworkSettings": {"Networks": {network: {}, "storage": {}}},
        })
    }

    #[test]
    fn a_copy_has_the_settings_of_its_original_but_no_ports_and_its_own_state() {
        let expected = json!({
            "Image": "sha256:1234",
            "Hostname": null,
            "MacAddress": null,
            "Cmd": ["work"],
            "Env": ["A=b=c", "WORKQUEUE_WORKER_STATE=/data/w/copy-2", "WORKQUEUE_WORKER_PROBE_ADDR=[::]:1"],
            "Labels": {"team": "media", ORIGINAL_LABEL: "worker", NUMBER_LABEL: "2"},
            "HostConfig": {
                "NetworkMode": "jobs",
                "Binds": ["data:/data"],
                "AutoRemove": true,
                "RestartPolicy": {"Name": "no"},
                "PortBindings": null,
            },
        });
        assert_eq!(describe_copy(&original("jobs"), "worker", 2), expected);
        assert_eq!(further_networks(&original("jobs")), ["storage"]);
    }

    #[test]
    fn copies_in_the_network_of_the_host_take_free_ports() {
        let expected = json!([
            "A=b=c",
            "WORKQUEUE_WORKER_STATE=/data/w/copy-1",
            "WORKQUEUE_WORKER_PROBE_ADDR=127.0.0.1:0",
            "WORKQUEUE_WORKER_ADMIN_ADDR=127.0.0.1:0",
        ]);
        assert_eq!(
            describe_copy(&original("host"), "worker", 1)["Env"],
            expected
        );
    }
}

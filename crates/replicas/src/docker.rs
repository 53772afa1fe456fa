//! Starts and stops copies of a container, through the API of the Docker Engine.
//!
//! The original container is never changed. A label marks its copies, and Docker removes a copy when it has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use reqwest::{Method, RequestBuilder, Url};
use serde_json::{Map, Value, json};

use crate::{call, has_status};

/// How a copy differs from its original. A copy never has published ports.
#[derive(Clone, Debug, Default)]
pub struct CopyRules {
    /// Name of the image. The labels of a copy begin with it.
    pub image: &'static str,
    /// The word for a copy in its name and its labels, such as `copy`.
    pub word: &'static str,
    /// Whether a copy writes to the volumes of its original. If not, it gets empty volumes in their places.
    pub shares_volumes: bool,
    /// Variable with a folder. Each copy gets a folder of its own below that one.
    pub folder_variable: Option<String>,
    /// Variables with addresses. A copy takes free ports for them if it shares a network with other containers.
    /// Without such variables, a container that shares its network cannot be copied.
    pub address_variables: Vec<String>,
}

/// A container and its copies.
pub struct Copies {
    http: reqwest::Client,
    rules: CopyRules,
    /// Name or id of the original container, as the user has given it.
    container: String,
    /// Description of the original container, from the last [`Copies::count`].
    original: Value,
    /// Ids of the copies that run, by their numbers.
    running: BTreeMap<u64, String>,
    /// Ids of the copies that were asked to stop and are finishing their work, by their numbers.
    stopping: BTreeMap<u64, String>,
    /// Ids of the copies whose start has failed, or was interrupted.
    unstarted: Vec<String>,
}

// === impl CopyRules ===

impl CopyRules {
    /// Label of a copy, with the name of the original container.
    fn original_label(&self) -> String {
        format!("{}.{}-of", self.image, self.word)
    }

    /// Label with the number of a copy.
    fn number_label(&self) -> String {
        format!("{}.{}", self.image, self.word)
    }
}

// === impl Copies ===

impl Copies {
    /// Prepares requests to the engine at `socket`, about the container with this name or id.
    ///
    /// # Errors
    /// The HTTP client cannot be created.
    pub fn new(container: &str, socket: &Path, rules: CopyRules) -> Result<Self> {
        let http = http_client::builder(&[""; 0]).unix_socket(socket);
        Ok(Self {
            http: http_client::build(http)?,
            rules,
            container: container.to_owned(),
            original: Value::Null,
            running: BTreeMap::new(),
            stopping: BTreeMap::new(),
            unstarted: Vec::new(),
        })
    }

    /// Number of containers that take new work, including the original if it runs.
    ///
    /// # Errors
    /// The engine does not answer, or does not know the container.
    pub async fn count(&mut self) -> Result<u64> {
        let path = format!("containers/{}/json", self.container);
        self.original = call(self.request(Method::GET, &path, &[])?)
            .await
            .with_context(|| {
                format!(
                    "asking Docker for the container {} failed; check its name, and the socket of the engine",
                    self.container
                )
            })?;

        let label = format!("{}={}", self.rules.original_label(), self.name());
        let filters = json!({"label": [label]}).to_string();
        let query = [("all", "true"), ("filters", &filters)];
        let listed = call(self.request(Method::GET, "containers/json", &query)?)
            .await
            .context("asking Docker for the copies of the container failed")?;

        let was_stopping = std::mem::take(&mut self.stopping);
        self.running.clear();
        self.unstarted.clear();
        for copy in listed.as_array().into_iter().flatten() {
            let id = copy["Id"].as_str().unwrap_or_default().to_owned();
            let number = copy["Labels"][self.rules.number_label()].as_str();
            let Some(number) = number.and_then(|number| number.parse().ok()) else {
                continue;
            };
            if copy["State"] == "created" {
                self.unstarted.push(id);
            } else if copy["State"] == "running" && was_stopping.get(&number) != Some(&id) {
                self.running.insert(number, id);
            } else {
                self.stopping.insert(number, id);
            }
        }
        Ok(self.containers())
    }

    /// Starts or stops copies, and returns the number of containers afterwards. [`Copies::count`] must have been called.
    ///
    /// # Errors
    /// The engine does not answer, or a copy cannot be started.
    pub async fn set_count(&mut self, count: u64) -> Result<u64> {
        for id in std::mem::take(&mut self.unstarted) {
            let path = format!("containers/{id}");
            call(self.request(Method::DELETE, &path, &[("v", "true")])?).await?;
        }
        while self.containers() < count {
            let used: BTreeSet<&u64> = self.running.keys().chain(self.stopping.keys()).collect();
            let number = (1..).find(|number| !used.contains(number)).unwrap_or(0);
            let id = self.start(number).await.with_context(|| {
                format!("starting a copy of the container {} failed", self.name())
            })?;
            self.running.insert(number, id);
        }
        while self.containers() > count
            && let Some((number, id)) = self.running.pop_last()
        {
            self.stop(&id).await.with_context(|| {
                format!("stopping a copy of the container {} failed", self.name())
            })?;
            self.stopping.insert(number, id);
        }
        Ok(self.containers())
    }

    fn containers(&self) -> u64 {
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
        ensure!(
            !shares_network(&self.original) || !self.rules.address_variables.is_empty(),
            "the container uses the network of the host or of another container, where a copy would find its ports \
             taken"
        );
        let name = format!("{}-{}-{number}", self.name(), self.rules.word);
        let description = describe_copy(&self.original, self.name(), number, &self.rules);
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

    /// Asks a copy to end. `docker stop` would kill it after 10 seconds, before its work may be finished.
    async fn stop(&self, id: &str) -> Result<()> {
        let path = format!("containers/{id}/kill");
        let result = call(self.request(Method::POST, &path, &[("signal", "SIGTERM")])?).await;
        match result {
            // These statuses mean that the copy has ended already.
            Err(error) if !has_status(&error, &[404, 409]) => Err(error),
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
fn describe_copy(original: &Value, name: &str, number: u64, rules: &CopyRules) -> Value {
    let mut copy = original["Config"].clone();
    // The tag may name a newer image by now.
    copy["Image"] = original["Image"].clone();
    copy["Hostname"] = Value::Null;
    copy["MacAddress"] = Value::Null;

    // Compose would take a copy with its labels for one of its own containers.
    let mut labels: Map<String, Value> = copy["Labels"].as_object().cloned().unwrap_or_default();
    labels.retain(|label, _| !label.starts_with("com.docker.compose."));
    labels.insert(rules.original_label(), name.into());
    labels.insert(rules.number_label(), number.to_string().into());
    copy["Labels"] = labels.into();

    let mut host = original["HostConfig"].clone();
    host["AutoRemove"] = true.into();
    host["RestartPolicy"] = json!({"Name": "no"});
    host["PortBindings"] = Value::Null;
    host["PublishAllPorts"] = false.into();
    if !rules.shares_volumes {
        host["Binds"] = Value::Null;
        host["VolumesFrom"] = Value::Null;
        host["Mounts"] = own_mounts(original).into();
    }
    copy["HostConfig"] = host;

    copy["Env"] = variables_of_copy(original, number, rules).into();
    copy
}

fn shares_network(container: &Value) -> bool {
    let network = container["HostConfig"]["NetworkMode"].as_str();
    network.is_some_and(|network| network == "host" || network.starts_with("container:"))
}

/// The mounts of a copy that must not write to the files of its original. Read-only mounts and single files stay. A
/// folder that the original can write becomes an empty volume.
fn own_mounts(original: &Value) -> Vec<Value> {
    let mut mounts = Vec::new();
    for mount in original["Mounts"].as_array().into_iter().flatten() {
        let target = mount["Destination"].as_str().unwrap_or_default();
        let source = match mount["Type"].as_str() {
            Some("volume") => &mount["Name"],
            Some("bind") => &mount["Source"],
            _ => {
                mounts.push(json!({"Type": mount["Type"], "Target": target}));
                continue;
            }
        };
        // This process runs in the original or in a copy, so it sees the same mounts.
        let is_file = Path::new(target).metadata().is_ok_and(|it| !it.is_dir());
        mounts.push(if mount["RW"] == false || is_file {
            json!({"Type": mount["Type"], "Source": source, "Target": target, "ReadOnly": true})
        } else {
            json!({"Type": "volume", "Target": target})
        });
    }
    mounts
}

/// The environment of a copy.
fn variables_of_copy(original: &Value, number: u64, rules: &CopyRules) -> Vec<String> {
    let shares_ports = shares_network(original);
    let addresses = &rules.address_variables;
    let mut variables = Vec::new();
    for variable in original["Config"]["Env"].as_array().into_iter().flatten() {
        let variable = variable.as_str().unwrap_or_default();
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        if Some(name) == rules.folder_variable.as_deref() {
            variables.push(format!("{name}={value}/{}-{number}", rules.word));
        } else if !shares_ports || !addresses.iter().any(|address| address == name) {
            variables.push(variable.to_owned());
        }
    }
    if shares_ports {
        variables.extend(addresses.iter().map(|name| format!("{name}=127.0.0.1:0")));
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

    fn rules() -> CopyRules {
        let addresses = ["WORKQUEUE_WORKER_PROBE_ADDR", "WORKQUEUE_WORKER_ADMIN_ADDR"];
        CopyRules {
            image: "app",
            word: "copy",
            shares_volumes: true,
            folder_variable: Some("WORKQUEUE_WORKER_STATE".to_owned()),
            address_variables: addresses.map(str::to_owned).into(),
        }
    }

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
                "PublishAllPorts": true,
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
            "Labels": {"team": "media", "app.copy-of": "worker", "app.copy": "2"},
            "HostConfig": {
                "NetworkMode": "jobs",
                "Binds": ["data:/data"],
                "AutoRemove": true,
                "RestartPolicy": {"Name": "no"},
                "PortBindings": null,
                "PublishAllPorts": false,
            },
        });
        assert_eq!(
            describe_copy(&original("jobs"), "worker", 2, &rules()),
            expected
        );
        assert_eq!(further_networks(&original("jobs")), ["storage"]);
    }

    #[test]
    fn a_copy_that_shares_no_volumes_keeps_only_those_that_are_read_only() {
        let mut original = original("jobs");
        original["Mounts"] = json!([
            {"Type": "volume", "Name": "data", "Destination": "/no/data", "RW": true},
            {"Type": "bind", "Source": "/etc/app", "Destination": "/no/config", "RW": false},
        ]);
        let host = &describe_copy(&original, "worker", 1, &CopyRules::default())["HostConfig"];
        let expected = json!([
            {"Type": "volume", "Target": "/no/data"},
            {"Type": "bind", "Source": "/etc/app", "Target": "/no/config", "ReadOnly": true},
        ]);
        assert_eq!(host["Mounts"], expected);
        assert_eq!(host["Binds"], Value::Null);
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
            describe_copy(&original("host"), "worker", 1, &rules())["Env"],
            expected
        );
    }
}

//! Starts and stops copies of a container, through the API of the Docker Engine.
//!
//! The original container is never changed. A label marks its copies, and Docker removes a copy when it has exited.

mod description;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use reqwest::{Method, RequestBuilder, Url};
use serde_json::{Value, json};

use self::description::{describe_copy, further_networks, shares_network};
use self::watch::Watch;
use crate::{call, has_status, send};

/// How a copy differs from its original. A copy never has published ports.
#[derive(Clone, Debug, Default)]
pub struct CopyRules {
    /// Name of the image. The labels of a copy begin with it.
    pub image: &'static str,
    /// The word for a copy in its name and its labels, such as `copy`.
    pub word: &'static str,
    /// Whether a copy writes to the volumes of its original. If not, it gets empty volumes in their places.
    pub shares_volumes: bool,
    /// Variable with a directory. Each copy gets a directory of its own below that one.
    pub dir_variable: Option<String>,
    /// Variables with addresses. A copy takes free ports for them if it shares a network with other containers.
    /// Without such variables, a container that shares its network cannot be copied.
    pub address_variables: Vec<String>,
}

/// A container and its copies.
pub struct Copies {
    http: reqwest::Client,
    /// Socket of the engine, for error messages.
    socket: PathBuf,
    rules: CopyRules,
    /// Name or id of the original container, as the user has given it.
    container: String,
    /// Description of the original container, from the last [`Copies::count`].
    original: Value,
    /// Ids of the copies that run, by their numbers.
    running: BTreeMap<u64, String>,
    /// Ids of the copies that got SIGTERM and are finishing their work, by their numbers.
    stopping: BTreeMap<u64, String>,
    /// Ids of the copies whose start has failed, or was interrupted.
    unstarted: Vec<String>,
    /// Ids of the running copies of an earlier container with the name of the original, by their numbers.
    outdated: BTreeMap<u64, String>,
    /// Numbers of the running copies whose health check fails.
    unhealthy: Vec<u64>,
    /// The copies that this process has started, by their ids.
    watches: BTreeMap<String, Watch>,
}

// === impl CopyRules ===

impl CopyRules {
    /// Label of a copy, with the name of the original container.
    fn original_label(&self) -> String {
        format!("{}.{}-of", self.image, self.word)
    }

    /// Label of a copy, with the id of the original container.
    fn original_id_label(&self) -> String {
        format!("{}.{}-of-id", self.image, self.word)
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
            socket: socket.to_owned(),
            rules,
            container: container.to_owned(),
            original: Value::Null,
            running: BTreeMap::new(),
            stopping: BTreeMap::new(),
            unstarted: Vec::new(),
            outdated: BTreeMap::new(),
            unhealthy: Vec::new(),
            watches: BTreeMap::new(),
        })
    }

    /// Number of containers that take new work, including the original if it runs.
    ///
    /// # Errors
    /// The engine does not respond, or does not know the container.
    pub async fn count(&mut self) -> Result<u64> {
        let mut original = self.inspect(&self.container).await?;
        // A copy that names itself, as by its host name, must not make copies of a copy.
        if let Some(name) = original["Config"]["Labels"][self.rules.original_label()].as_str() {
            original = self.inspect(name).await?;
        }
        self.original = original;

        let label = format!("{}={}", self.rules.original_label(), self.name());
        let filters = json!({"label": [label]}).to_string();
        let query = [("all", "true"), ("filters", &filters)];
        let listed = call(self.request(Method::GET, "containers/json", &query)?)
            .await
            .with_context(|| {
                format!(
                    "querying Docker at {} for the copies of the container {} failed",
                    self.socket.display(),
                    self.name()
                )
            })?;

        let was_stopping = std::mem::take(&mut self.stopping);
        self.running.clear();
        self.unstarted.clear();
        self.outdated.clear();
        self.unhealthy.clear();
        for copy in listed.as_array().into_iter().flatten() {
            let id = copy["Id"].as_str().unwrap_or_default().to_owned();
            let number = copy["Labels"][self.rules.number_label()].as_str();
            let Some(number) = number.and_then(|number| number.parse().ok()) else {
                continue;
            };
            let original_id = &copy["Labels"][self.rules.original_id_label()];
            if copy["State"] == "created" {
                self.unstarted.push(id);
            } else if copy["State"] != "running" || was_stopping.get(&number) == Some(&id) {
                self.stopping.insert(number, id);
            } else if original_id.is_string() && *original_id != self.original["Id"] {
                self.outdated.insert(number, id);
            } else {
                let status = copy["Status"].as_str().unwrap_or_default();
                if status.ends_with("(unhealthy)") {
                    self.unhealthy.push(number);
                }
                self.running.insert(number, id);
            }
        }
        Ok(self.containers())
    }

    /// Whether copies of an earlier container with the same name are running. [`Copies::set_count`] stops them.
    #[must_use]
    pub fn has_outdated(&self) -> bool {
        !self.outdated.is_empty()
    }

    /// Name of a running copy whose health check fails.
    #[must_use]
    pub fn unhealthy(&self) -> Option<String> {
        self.unhealthy.first().map(|number| self.copy_name(*number))
    }

    /// Whether a copy was started so recently that its start may still fail.
    #[must_use]
    pub fn has_starting(&self) -> bool {
        self.watches.values().any(Watch::is_starting)
    }

    /// Describes a copy that has exited soon after its start, with its exit code and its last lines. Each failure is
    /// returned at most once.
    pub fn take_failed_start(&mut self) -> Option<String> {
        let mut failures: Vec<String> = self
            .watches
            .extract_if(.., |_, watch| watch.has_ended())
            .filter_map(|(_, watch)| watch.failure())
            .collect();
        failures.pop()
    }

    /// Waits until the new copies have run for this time. Returns early with the description of a copy that exits.
    pub async fn watch_starts(&mut self, time: Duration) -> Option<String> {
        const POLL_INTERVAL: Duration = Duration::from_millis(50);
        loop {
            if let Some(failure) = self.take_failed_start() {
                return Some(failure);
            }
            if self.watches.values().all(|watch| watch.age() >= time) {
                return None;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts or stops copies, and returns the number of containers afterwards. [`Copies::count`] must have been
    /// called.
    ///
    /// # Errors
    /// The engine does not respond, or a copy cannot be started.
    pub async fn set_count(&mut self, count: u64) -> Result<u64> {
        for id in std::mem::take(&mut self.unstarted) {
            let path = format!("containers/{id}");
            send(self.request(Method::DELETE, &path, &[("v", "true")])?).await?;
        }
        while let Some((number, id)) = self.outdated.pop_last() {
            self.stop(number, id).await?;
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
            self.stop(number, id).await?;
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

    fn copy_name(&self, number: u64) -> String {
        format!("{}-{}-{number}", self.name(), self.rules.word)
    }

    async fn inspect(&self, container: &str) -> Result<Value> {
        let request = self.request(Method::GET, &format!("containers/{container}/json"), &[])?;
        call(request).await.with_context(|| {
            format!(
                "querying Docker at {} for the container {container} failed; check the name and the socket",
                self.socket.display()
            )
        })
    }

    /// Starts a copy, and returns its id.
    async fn start(&mut self, number: u64) -> Result<String> {
        ensure!(
            !shares_network(&self.original) || !self.rules.address_variables.is_empty(),
            "the container cannot be replicated: it uses the network of the host or of another container, so the ports \
             of a copy would be in use already; give it a network of its own"
        );
        let name = self.copy_name(number);
        let description = describe_copy(&self.original, self.name(), number, &self.rules);
        let create = self.request(Method::POST, "containers/create", &[("name", &name)])?;
        let created = call(create.json(&description)).await?;
        let id = created["Id"]
            .as_str()
            .context("Docker did not return the id of the new container")?;

        for (network, endpoint) in further_networks(&self.original) {
            let connect =
                self.request(Method::POST, &format!("networks/{network}/connect"), &[])?;
            send(connect.json(&json!({"Container": id, "EndpointConfig": endpoint}))).await?;
        }

        // The engine removes a copy with its log, so both requests must be there before the start.
        let action = |action: &str, query: &[(&str, &str)]| {
            self.request(Method::POST, &format!("containers/{id}/{action}"), query)
        };
        let streams = [("stream", "1"), ("stdout", "1"), ("stderr", "1")];
        let output = action("attach", &streams)?;
        let exit = action("wait", &[("condition", "next-exit")])?;
        let has_terminal = description["Tty"] == true;
        let watch = Watch::begin(name, output, exit, has_terminal).await;

        send(action("start", &[])?).await?;
        self.watches.insert(id.to_owned(), watch);
        Ok(id.to_owned())
    }

    /// Sends SIGTERM to a copy. `docker stop` would kill it after 10 seconds, before its work may be finished.
    async fn stop(&mut self, number: u64, id: String) -> Result<()> {
        self.watches.remove(&id);
        let path = format!("containers/{id}/kill");
        let result = send(self.request(Method::POST, &path, &[("signal", "SIGTERM")])?).await;
        // These statuses mean that the copy has exited already.
        if let Err(error) = result
            && !has_status(&error, &[404, 409])
        {
            let name = self.copy_name(number);
            return Err(error.context(format!("stopping the container {name} failed")));
        }
        self.stopping.insert(number, id);
        Ok(())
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

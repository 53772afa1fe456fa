//! The recipe `leader-election`: starts it, makes its leaders fail, and reads what the application
//! and the store have counted.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use testing::http::{self, Response};

use crate::compose::Compose;
use crate::docker::{docker, inspect};
use crate::fleet::leading_token;
use crate::observer::{LeaderQuery, Observer, Term};
use crate::published::Published;
use crate::response::json;
use crate::wait;

/// Number of instances of the application. Each has a sidecar.
pub const INSTANCES: usize = 3;
/// Longest wait from a fault to the next leader. That is far more than it should take: the tests
/// report the time, and do not check it.
pub const NEXT_LEADER_WITHIN: Duration = Duration::from_secs(60);
/// Time limit of a request to the application or the store.
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

/// How the application keeps its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The application sends renewals.
    Renew,
    /// The application leads for as long as its connection to the sidecar is open.
    Connection,
}

/// The running recipe.
pub struct LeaderElection {
    /// Watches who leads. It is the first field, because it must be dropped before the containers.
    pub observer: Observer,
    /// The containers. They are removed when the value is dropped.
    pub compose: Arc<Compose>,
    store: SocketAddr,
}

/// A leader that failed, and the one that followed.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// The term of the leader that failed.
    pub old: Term,
    /// The term of the next leader.
    pub new: Term,
    /// Time from the fault until the next leader was seen.
    pub took: Duration,
}

/// The status of an instance of the application, as it reports it.
#[derive(Clone, Debug, Deserialize)]
pub struct Instance {
    /// Whether the instance has a valid lease.
    pub leading: bool,
    /// The fencing token of the lease.
    pub token: Option<u64>,
    /// Time until the lease expires, in milliseconds.
    pub valid_for_ms: u64,
    /// Whether the instance is paused between reading and writing.
    pub paused: bool,
    /// Number of writes that the store accepted.
    pub accepted: u64,
    /// Number of requests that the store refused.
    pub refused: u64,
    /// Number of requests that failed in another way.
    pub errors: u64,
}

/// The counts of the store.
#[derive(Clone, Debug, Deserialize)]
pub struct Report {
    /// Number of accepted writes.
    pub accepted: u64,
    /// Number of writes that were refused because their token was too low.
    pub refused: u64,
    /// Number of accepted writes with a lower token than the write before. There are none while the
    /// store checks tokens.
    pub backwards: u64,
    /// Number of writes with a token that another instance had used. There must be none.
    pub shared_tokens: u64,
    /// Number of items that were accepted and are no longer in the set.
    pub lost: u64,
    /// Token of the last write.
    pub token: u64,
    /// Whether the store checks tokens.
    pub fencing: bool,
    /// Name of the instance that wrote last.
    pub writer: Option<String>,
}

/// The group of sidecars, as one of them knows it.
#[derive(Clone, Debug, Deserialize)]
pub struct Cluster {
    /// All members of the group.
    pub members: Vec<Member>,
}

/// A member of the group of sidecars.
#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    /// Name of the member. It is the same as that of its application's service.
    pub name: String,
    /// Random id. A member that has lost its disk gets a new one.
    pub id: String,
    /// `voter`, `learner` or `witness`.
    pub role: String,
    /// Whether the member leads the group. Its application need not be the leader.
    pub leads: bool,
}

/// Name of the service of an application, and of the member beside it.
#[must_use]
pub fn app(instance: usize) -> String {
    format!("app-{instance}")
}

/// Name of the service that holds the network of an instance.
#[must_use]
pub fn pod(instance: usize) -> String {
    format!("pod-{instance}")
}

/// Name of the service of a sidecar.
#[must_use]
pub fn sidecar(instance: usize) -> String {
    format!("leader-elector-{instance}")
}

// === impl LeaderElection ===

impl LeaderElection {
    /// Starts the recipe and waits until all containers are healthy and there is a leader.
    ///
    /// # Errors
    /// See [`Compose::start`]. It is also an error if there is no leader in time.
    pub fn start(hold: Hold) -> Result<Self> {
        let hold = match hold {
            Hold::Renew => "renew",
            Hold::Connection => "connection",
        };
        let compose = Arc::new(Compose::start_with("leader-election", &[("HOLD", hold)])?);
        let store = compose.address("store", 8000)?;
        let observer = Observer::start(INSTANCES, &leader_query(&compose));
        let recipe = Self {
            observer,
            compose,
            store,
        };
        recipe.observer.after(0, NEXT_LEADER_WITHIN)?;
        Ok(recipe)
    }

    /// Address of an application on the host. The address changes whenever the pod starts.
    ///
    /// # Errors
    /// The container is not running.
    pub fn app(&self, instance: usize) -> Result<SocketAddr> {
        self.compose.address(&pod(instance), 8000)
    }

    /// Address on the host of a sidecar's probes and metrics.
    ///
    /// # Errors
    /// The container of its application is not running.
    pub fn probe(&self, instance: usize) -> Result<SocketAddr> {
        self.compose.address(&pod(instance), 9611)
    }

    /// Address of the store on the host.
    #[must_use]
    pub fn store(&self) -> SocketAddr {
        self.store
    }

    /// The status of an instance of the application.
    ///
    /// # Errors
    /// The instance does not respond.
    pub fn instance(&self, instance: usize) -> Result<Instance> {
        json(&send(self.app(instance)?, "GET", "/")?)
    }

    /// The counts of the store.
    ///
    /// # Errors
    /// The store does not respond.
    pub fn report(&self) -> Result<Report> {
        json(&send(self.store, "GET", "/report")?)
    }

    /// Switches the store's check of tokens on or off.
    ///
    /// # Errors
    /// The store does not respond.
    pub fn fencing(&self, on: bool) -> Result<()> {
        let response = send(self.store, "POST", &format!("/fencing?on={on}"))?;
        ensure!(
            response.status == 200,
            "POST /fencing to the recipe's store returned status {}",
            response.status
        );
        Ok(())
    }

    /// The group as the sidecar of an instance knows it.
    ///
    /// # Errors
    /// The instance or its sidecar does not respond.
    pub fn cluster(&self, instance: usize) -> Result<Cluster> {
        json(&send(self.app(instance)?, "GET", "/cluster")?)
    }

    /// Number of the sidecar that leads the group. Its application need not be the leader.
    ///
    /// # Errors
    /// No sidecar knows it in time.
    pub fn group_leader(&self) -> Result<usize> {
        wait::until("a sidecar that leads the group", NEXT_LEADER_WITHIN, || {
            Ok((0..INSTANCES)
                .filter_map(|instance| self.cluster(instance).ok())
                .flat_map(|cluster| cluster.members)
                .find(|member| member.leads)
                .and_then(|member| member.name.strip_prefix("app-")?.parse().ok()))
        })
    }

    /// Whether a sidecar reports that it leads. The request is sent from inside the container, so it
    /// works without a network.
    ///
    /// # Errors
    /// The application or its sidecar does not respond.
    pub fn leads_within(&self, instance: usize) -> Result<bool> {
        const SCRIPT: &str = "import urllib.request as r; \
            print(r.urlopen('http://127.0.0.1:8000/leadership', timeout=5).read().decode())";
        let container = self.id(&app(instance))?;
        // On a busy machine, the application's request to its sidecar can time out.
        let text = wait::until("a response to GET /leadership", NEXT_LEADER_WITHIN, || {
            Ok(docker(&["exec", &container, "python3", "-c", SCRIPT]).ok())
        })?;
        let election: Value = serde_json::from_str(&text)
            .with_context(|| format!("the response to GET /leadership is not JSON: {text:?}"))?;
        election["is_leader"]
            .as_bool()
            .with_context(|| format!("the response to GET /leadership has no `is_leader`: {text}"))
    }

    /// The current leader.
    ///
    /// # Errors
    /// There is no leader in time.
    pub fn leader(&self) -> Result<Term> {
        wait::until("a leader with a valid lease", NEXT_LEADER_WITHIN, || {
            let Some(term) = self.observer.latest() else {
                return Ok(None);
            };
            let is_valid = self
                .instance(term.member)
                .is_ok_and(|status| status.leading && status.token == Some(term.token));
            Ok(is_valid.then_some(term))
        })
    }

    /// Makes the current leader fail by calling `fault`, and waits for the next leader.
    ///
    /// # Errors
    /// `fault` fails, or there is no next leader in time.
    pub fn fail_over(&self, fault: impl FnOnce(Term) -> Result<()>) -> Result<Failover> {
        let old = self.leader()?;
        let start = Instant::now();
        fault(old)?;
        let new = self.observer.after(old.token, NEXT_LEADER_WITHIN)?;
        Ok(Failover {
            old,
            new,
            took: new.seen.saturating_duration_since(start),
        })
    }

    /// Waits until all containers are healthy, all sidecars may vote, and the store accepts writes.
    ///
    /// # Errors
    /// The wait takes too long.
    pub fn settle(&self) -> Result<()> {
        self.compose.wait_healthy()?;
        let accepted_before = self.report()?.accepted;
        wait::until("a complete group at work", NEXT_LEADER_WITHIN, || {
            let is_complete = (0..INSTANCES).all(|instance| self.voters(instance) == INSTANCES);
            let works = is_complete && self.report()?.accepted > accepted_before;
            Ok(works.then_some(()))
        })
    }

    /// How many members may vote, as the sidecar of an instance knows it.
    fn voters(&self, instance: usize) -> usize {
        let Ok(cluster) = self.cluster(instance) else {
            return 0;
        };
        cluster
            .members
            .iter()
            .filter(|member| member.role == "voter")
            .count()
    }

    /// Checks that there were never two leaders, and that the store has lost nothing.
    ///
    /// The store is checked only while it checks tokens, because it loses updates otherwise.
    ///
    /// # Errors
    /// One of these rules was broken.
    pub fn verdict(&self) -> Result<()> {
        self.observer.verdict()?;
        let report = self.report()?;
        ensure!(
            report.shared_tokens == 0,
            "two instances wrote with the same token: {report:?}"
        );
        if !report.fencing {
            return Ok(());
        }
        ensure!(
            report.backwards == 0,
            "the store accepted an old token after a new one: {report:?}"
        );
        ensure!(report.lost == 0, "accepted items are lost: {report:?}");
        Ok(())
    }

    /// Crashes an application. Docker restarts its container.
    ///
    /// # Errors
    /// The container is not running.
    pub fn kill_application(&self, instance: usize) -> Result<()> {
        let address = self.app(instance)?;
        // The process may die before its response has been sent.
        let _ = send(address, "POST", "/kill");
        Ok(())
    }

    /// Pauses an instance between reading and writing, and waits until it has come to that point.
    ///
    /// # Errors
    /// The instance does not respond, or does not reach that point in time.
    pub fn pause(&self, instance: usize) -> Result<()> {
        send(self.app(instance)?, "POST", "/pause")?;
        wait::until(
            "a pause between a read and a write",
            NEXT_LEADER_WITHIN,
            || Ok(self.instance(instance)?.paused.then_some(())),
        )
    }

    /// Ends the pause of an instance.
    ///
    /// # Errors
    /// The instance does not respond.
    pub fn resume(&self, instance: usize) -> Result<()> {
        send(self.app(instance)?, "POST", "/resume").map(drop)
    }

    /// Disconnects an instance and its sidecar from the network.
    ///
    /// # Errors
    /// The Docker engine refuses.
    pub fn disconnect(&self, instance: usize) -> Result<()> {
        let container = self.id(&pod(instance))?;
        docker(&["network", "disconnect", &self.network(), &container]).map(drop)
    }

    /// Connects an instance and its sidecar to the network again.
    ///
    /// # Errors
    /// The Docker engine refuses.
    pub fn connect(&self, instance: usize) -> Result<()> {
        let name = pod(instance);
        let container = self.id(&name)?;
        let network = self.network();
        docker(&["network", "connect", "--alias", &name, &network, &container]).map(drop)
    }

    /// Address of an instance in the network of the recipe.
    ///
    /// # Errors
    /// The container does not exist.
    pub fn inner_address(&self, instance: usize) -> Result<String> {
        const ADDRESS: &str = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        inspect(&self.id(&pod(instance))?, ADDRESS)
    }

    /// Deletes everything that a sidecar has on its disk. The sidecar must not be running.
    ///
    /// # Errors
    /// The Docker engine refuses.
    pub fn wipe(&self, instance: usize) -> Result<()> {
        let image = inspect(&self.id(&app(instance))?, "{{.Config.Image}}")?;
        let volume = format!("{}_state-{instance}:/state", self.compose.project());
        let remove = "import os; [os.remove('/state/' + it) for it in os.listdir('/state')]";
        docker(&[
            "run", "--rm", "-v", &volume, &image, "python3", "-c", remove,
        ])
        .map(drop)
    }

    fn network(&self) -> String {
        format!("{}_default", self.compose.project())
    }

    fn id(&self, service: &str) -> Result<String> {
        self.compose.container(service)
    }
}

/// Queries the sidecars through their applications, because their own API is not published.
fn leader_query(compose: &Arc<Compose>) -> LeaderQuery {
    let compose = Arc::clone(compose);
    let published = Published::new(move |instance| compose.address(&pod(instance), 8000));
    let request = http::request("GET", "/leadership", &[], "");
    Arc::new(move |instance| {
        let response = published.send(instance, &request)?;
        let election: Value = serde_json::from_slice(&response.body).ok()?;
        leading_token(&election)
    })
}

fn send(address: SocketAddr, method: &str, path: &str) -> Result<Response> {
    let stream = http::connect(address, RESPONSE_WITHIN)?;
    let request = http::request(method, path, &[], "");
    Ok(http::exchange(stream, &request)?)
}

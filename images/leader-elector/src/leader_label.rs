//! Keeps a label on the pod whose application leads, so that a Kubernetes Service can select only that pod.
//!
//! [`plan`] decides which labels must change, and [`pods`] changes them. Each sidecar looks after its own pod. The
//! label of another pod is removed only if its annotation names a lease of the same election that has ended.

mod plan;
mod pods;

use std::sync::Arc;
use std::time::Duration;

use management::{Critical, Handle, Unhealthy};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use self::plan::{Change, Leadership, LeaseAnnotation};
use self::pods::{PodError, Pods};
use crate::agent::{Agent, ObservedElection};
use crate::backend::kubernetes::FirstAccess;
use crate::config::LabelConfig;

/// How often the leader's sidecar compares the labels with the election, although the election has not changed.
const LEADER_INTERVAL: Duration = Duration::from_secs(5);
/// The same for the other sidecars, which may be many.
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(15);
/// Pause after a failed request.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often the health checks read the result of the last attempt.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The task that keeps the label.
pub(crate) struct LeaderLabel {
    agent: Arc<Agent>,
    config: LabelConfig,
    pods: Pods,
    health: Arc<Mutex<Health>>,
    /// Whether a label from before the start of this process may still be on its pod.
    is_first_update: bool,
}

/// The results of the health checks.
struct Health {
    /// Fails until the first update, and while the API server refuses this sidecar. An outage leaves the pod ready,
    /// because the Service still reaches the leader.
    access: Result<(), Unhealthy>,
    last_update: Result<(), Unhealthy>,
    first_access: FirstAccess,
}

// === impl LeaderLabel ===

impl LeaderLabel {
    /// Adds the health checks, and starts the task on the current runtime. The returned function tells why a new pod must
    /// stay unready.
    pub(crate) fn start(
        handle: &Handle,
        agent: Arc<Agent>,
        config: LabelConfig,
    ) -> impl Fn() -> Option<String> + use<> {
        let not_yet = Err(Unhealthy::new(
            "the label of this pod has not been checked yet",
        ));
        let health = Arc::new(Mutex::new(Health {
            access: not_yet.clone(),
            last_update: not_yet,
            first_access: FirstAccess::Untried,
        }));
        add_check(handle, "pod-access", Critical::Yes, &health, |it| {
            it.access.clone()
        });
        add_check(handle, "leader-label", Critical::No, &health, |it| {
            it.last_update.clone()
        });

        let label = Self {
            agent,
            pods: Pods::new(&config),
            config,
            health: Arc::clone(&health),
            is_first_update: true,
        };
        handle.spawn("leader-label", label.run());
        move || health.lock().first_access.obstacle()
    }

    /// Updates the labels after each change of the election, and at intervals. Never returns.
    async fn run(mut self) {
        let election = self.agent.default_election();
        let tasks = self.agent.tasks().clone();
        let mut views: Option<watch::Receiver<ObservedElection>> = None;
        let mut last_token = None;
        loop {
            let seen = views.as_mut().map(|it| it.borrow_and_update().clone());
            let lease = seen.and_then(|seen| seen.view.lease);
            let leadership = match (self.agent.held_lease(&election), &lease, last_token) {
                (Some(held_lease), ..) => Leadership::Here(held_lease.lease.token),
                (None, None, Some(token)) => Leadership::Ended(token),
                _ => Leadership::NotHere,
            };
            last_token = lease.map(|lease| lease.token).or(last_token);

            // A shutdown waits for this update, so that the pod does not keep its label.
            let result = tasks.track_future(self.update(leadership)).await;
            let pause = match (&result, leadership) {
                (Err(_), _) => RETRY_PAUSE,
                (Ok(()), Leadership::Here(_)) => LEADER_INTERVAL,
                (Ok(()), _) => FOLLOWER_INTERVAL,
            };
            self.report(result);

            match &mut views {
                Some(receiver) => tokio::select! {
                    Ok(()) = receiver.changed() => {}
                    () = sleep(pause) => {}
                },
                None => match self.agent.watch(&election).await {
                    Ok(receiver) => views = Some(receiver),
                    Err(_) => sleep(RETRY_PAUSE).await,
                },
            }
        }
    }

    /// Makes the labels of all pods agree with the election.
    async fn update(&mut self, leadership: Leadership) -> Result<(), PodError> {
        let own_pod = &self.config.pod;
        if self.is_first_update {
            // This also shows at once whether the pod exists and may be changed.
            self.pods.unlabel(own_pod, None).await?;
            self.is_first_update = false;
        }

        let election = self.election_id();
        let labelled = self.pods.labelled().await?;
        let mut first_error = Ok(());
        for change in plan::changes(&labelled, own_pod, &election, leadership) {
            let result = self.apply(change, &election).await;
            first_error = first_error.and(result);
        }
        first_error
    }

    async fn apply(&self, change: Change<'_>, election: &str) -> Result<(), PodError> {
        let label = &self.config.key;
        let own_pod = &self.config.pod;
        match change {
            Change::LabelOwn(token) => {
                let election = election.to_owned();
                self.pods
                    .label(
                        own_pod,
                        &LeaseAnnotation {
                            election,
                            token: token.0,
                        },
                    )
                    .await?;
                info!(
                    label,
                    pod = own_pod,
                    token = token.0,
                    "the leader's pod is labelled"
                );
            }
            Change::UnlabelOwn => {
                self.pods.unlabel(own_pod, None).await?;
                info!(
                    label,
                    pod = own_pod,
                    "removed the label of this pod, which does not lead"
                );
            }
            // The version keeps the label if that pod has begun to lead again in the meantime.
            Change::Unlabel(pod) => match self.pods.unlabel(&pod.name, Some(&pod.version)).await {
                Ok(()) => info!(
                    label,
                    pod = pod.name,
                    "removed the label of a former leader"
                ),
                Err(PodError::Absent(_)) => {}
                Err(error) => return Err(error),
            },
        }
        Ok(())
    }

    /// Distinguishes the election from all others whose pods use the same label. Only the tokens of one election can be
    /// compared.
    fn election_id(&self) -> String {
        let election = self.agent.default_election();
        let store = &self.config.store;
        match self.agent.backend().cluster().group {
            Some(group) => format!("{election} in {store} {group}"),
            None => format!("{election} in {store}"),
        }
    }

    /// Stores the result of an update for the health checks, and logs a new failure.
    fn report(&self, result: Result<(), PodError>) {
        let mut health = self.health.lock();
        health.first_access.note(match &result {
            Ok(()) => FirstAccess::Granted,
            Err(error @ (PodError::Refused(_) | PodError::Unauthorized(_))) => {
                FirstAccess::Denied(error.to_string())
            }
            Err(_) => FirstAccess::Unavailable,
        });
        let error = match result {
            Ok(()) => {
                health.access = Ok(());
                health.last_update = Ok(());
                return;
            }
            Err(PodError::Changed) => return,
            Err(error) => error,
        };

        let failure = Err(Unhealthy::new(&error));
        if health.last_update != failure {
            warn!(%error, "updating the leader's label failed; trying again");
        }
        if health.access.is_err() || !matches!(error, PodError::Unavailable(_)) {
            health.access.clone_from(&failure);
        }
        health.last_update = failure;
    }
}

fn add_check(
    handle: &Handle,
    name: &str,
    critical: Critical,
    health: &Arc<Mutex<Health>>,
    read: fn(&Health) -> Result<(), Unhealthy>,
) {
    handle.set_remedy(
        name,
        "check that the API server responds, and that the service account may read and patch pods",
    );
    let health = Arc::clone(health);
    handle.check(name, critical, CHECK_INTERVAL, CHECK_INTERVAL, move || {
        std::future::ready(read(&health.lock()))
    });
}

//! Automatic mode: the sidecar acquires and renews leases while the application is healthy.
//!
//! [`Campaign`] decides what to do next, and this module does it. Without a health check, a dead
//! application keeps its leadership, so a warning is logged.

mod machine;
mod probe;

use std::sync::Arc;
use std::time::Duration;

use management::LoggedReasons;
use raft_leases::Boottime;
use tokio::sync::watch;
use tracing::{info, warn};

pub use machine::{Campaign, Health, Step};
pub use probe::Probe;

use crate::agent::{Agent, Candidacy, HeldLease};
use crate::backend::{Claim, Failure};

/// A candidate leaves the queue after this time and joins it again.
const QUEUE_STAY: Duration = Duration::from_secs(600);
/// Longest sleep, because timers stop while the machine sleeps.
const SLEEP_MAX: Duration = Duration::from_millis(500);

/// Configuration of the health checks.
#[derive(Clone, Debug)]
pub struct CampaignConfig {
    /// All checks must pass. Without any check, the application counts as healthy.
    pub probes: Vec<Probe>,
    /// Pause between two checks.
    pub interval: Duration,
    /// Number of failures in a row after which the application counts as unhealthy.
    pub failures: u32,
}

/// The candidacy in one election.
struct Candidate {
    agent: Arc<Agent>,
    election: Arc<str>,
    campaign: Campaign,
    held_lease: Option<HeldLease>,
    /// Whether the application is healthy.
    health: watch::Receiver<bool>,
    stopping: watch::Receiver<bool>,
    /// Why requests have failed since the last success.
    logged_reasons: LoggedReasons,
}

/// Runs a candidate for each election of the agent. Never returns.
pub async fn run(agent: Arc<Agent>, config: CampaignConfig) {
    let (health, health_receiver) = watch::channel(false);
    let mut candidates = tokio::task::JoinSet::new();
    for election in agent.config().elections.clone() {
        let candidate = Candidate {
            campaign: Campaign::new(agent.config().ttl),
            stopping: agent.stopping(),
            agent: Arc::clone(&agent),
            election,
            held_lease: None,
            health: health_receiver.clone(),
            logged_reasons: LoggedReasons::default(),
        };
        candidates.spawn(candidate.run());
    }
    drop(health_receiver);
    watch_health(&agent, &config, &health).await;
}

/// Checks the health of the application again and again.
async fn watch_health(agent: &Agent, config: &CampaignConfig, health: &watch::Sender<bool>) {
    if config.probes.is_empty() {
        warn!("no health check is set for --mode auto, so a dead application keeps its leadership");
        health.send_replace(true);
        return std::future::pending().await;
    }
    let mut recent_health = Health::new(config.failures);
    let mut logged_reasons = LoggedReasons::default();
    let mut timer = tokio::time::interval(config.interval);
    timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        timer.tick().await;
        let result = probe::all(&config.probes).await;
        if result.is_err() {
            // The application may have been restarted by the liveness check, which can then pass again.
            agent.application_lives();
        }
        let is_healthy = recent_health.observe(result.is_ok());
        let has_changed = health.send_if_modified(|was_healthy| {
            let has_changed = *was_healthy != is_healthy;
            *was_healthy = is_healthy;
            has_changed
        });
        match result {
            Ok(()) if has_changed => {
                logged_reasons.clear();
                info!("the application passes its health check and may lead");
            }
            Err(reason) if !is_healthy && logged_reasons.is_new(&reason.to_string()) => warn!(
                reason = reason.to_string(),
                "the application fails its health check and may not lead"
            ),
            _ => {}
        }
    }
}

// === impl Candidate ===

impl Candidate {
    async fn run(mut self) {
        loop {
            let may_lead = *self.health.borrow_and_update()
                && !*self.stopping.borrow_and_update()
                && self.agent.liveness().is_ok();
            self.campaign.set_candidate(Boottime::now(), may_lead);
            match self.campaign.next(Boottime::now()) {
                Step::Acquire => self.acquire().await,
                Step::Renew => self.renew().await,
                Step::Resign => self.resign().await,
                Step::Wait(until) => self.wait(until).await,
            }
        }
    }

    async fn acquire(&mut self) {
        let candidacy = Candidacy {
            election: Arc::clone(&self.election),
            wait: QUEUE_STAY,
            ..Candidacy::default()
        };
        let result = tokio::select! {
            result = self.agent.acquire(candidacy) => result,
            // The candidate leaves the queue when the other future is dropped.
            () = state_change(&mut self.health, &mut self.stopping) => return,
        };
        let now = Boottime::now();
        match result {
            Ok(held_lease) => {
                self.agent
                    .note_renewal_by_sidecar(&self.election, &held_lease);
                self.held_lease = Some(held_lease);
                self.logged_reasons.clear();
                self.campaign.elected(now, now);
            }
            Err(Failure::Held { .. }) => self.campaign.not_elected(),
            // The sidecar stops waiting for leases after a stop request.
            Err(_) if *self.stopping.borrow() => self.campaign.not_elected(),
            // The agent has logged the reason.
            Err(failure) if failure.is_store_failure() => self.campaign.failed(now),
            Err(failure) => {
                if self.logged_reasons.is_new(&failure.to_string()) {
                    warn!(
                        election = &*self.election,
                        %failure,
                        "acquiring a lease for the application failed; trying again"
                    );
                }
                self.campaign.failed(now);
            }
        }
    }

    async fn renew(&mut self) {
        let Some(HeldLease { lease, .. }) = self.held_lease.clone() else {
            return self.campaign.lost(Boottime::now());
        };
        let sent_at = Boottime::now();
        let result = self.agent.renew(Claim::of(&self.election, &lease)).await;
        let now = Boottime::now();
        match result {
            Ok(held_lease) => {
                self.agent
                    .note_renewal_by_sidecar(&self.election, &held_lease);
                self.held_lease = Some(held_lease);
                self.logged_reasons.clear();
                self.campaign.elected(sent_at, now);
            }
            Err(Failure::Lost(_)) => {
                self.held_lease = None;
                self.campaign.lost(now);
            }
            // The lease is still valid until its deadline, which the agent watches.
            Err(failure) => {
                if self.logged_reasons.is_new(&failure.to_string()) {
                    warn!(
                        election = &*self.election,
                        %failure,
                        "renewing the application's lease failed; trying again until the lease expires"
                    );
                }
                self.campaign.not_renewed(now);
            }
        }
    }

    async fn resign(&mut self) {
        if let Some(held_lease) = self.held_lease.take() {
            // During a shutdown, the agent releases all leases.
            if !*self.stopping.borrow() {
                // `--await-resign` covers a sidecar that stops, not an application that has failed.
                self.agent.waive_resignation(&self.election, &held_lease);
                self.agent.withdraw(&self.election, held_lease).await;
            }
        }
        self.campaign.resigned();
    }

    async fn wait(&mut self, until: Option<Boottime>) {
        let now = Boottime::now();
        let pause = until.map_or(SLEEP_MAX, |until| until.since(now).min(SLEEP_MAX));
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = state_change(&mut self.health, &mut self.stopping) => {}
        }
    }
}

/// Waits until the health of the application changes, or the process is stopped, paused or resumed.
async fn state_change(health: &mut watch::Receiver<bool>, stopping: &mut watch::Receiver<bool>) {
    // The senders live as long as the campaign.
    tokio::select! {
        _ = health.changed() => {}
        _ = stopping.changed() => {}
    }
}

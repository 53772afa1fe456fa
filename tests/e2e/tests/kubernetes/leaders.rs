//! Watches who leads among pods that come and go, and measures the time without a leader.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::kubernetes::{Namespace, Pod};
use e2e::observer::{LeaderQuery, Observer};
use parking_lot::Mutex;
use testing::http;

pub(crate) const PROBE_PORT: u16 = 9611;
/// How many pods a test may have one after another.
const PODS_MAX: usize = 24;
/// Pause between two polls of a sidecar, in addition to that of the observer.
const ASK_EVERY: Duration = Duration::from_millis(50);
const LIST_EVERY: Duration = Duration::from_millis(250);
/// A pod that is gone does not refuse a connection, so this is how long its thread is kept waiting.
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);

/// Polls the sidecar of each pod for its fencing token, until this value is dropped.
pub(crate) struct Leaders {
    observer: Observer,
    shared: Arc<Mutex<Seen>>,
}

#[derive(Default)]
struct Seen {
    /// All pods so far. The observer knows a pod by its place here; `None` is a pod that is gone.
    pods: Vec<Option<Pod>>,
    last_leader: Option<Instant>,
    longest_gap: Duration,
}

// === impl Leaders ===

impl Leaders {
    pub(crate) fn watch(namespace: &Namespace, selector: &'static str) -> Self {
        let shared = Arc::new(Mutex::new(Seen::default()));
        let seen = Arc::clone(&shared);
        let namespace = namespace.name().to_owned();

        let query: LeaderQuery = Arc::new(move |member| {
            // One further thread of the observer keeps the list of pods.
            if member == PODS_MAX {
                let pods = Pod::list(&namespace, selector).ok()?;
                seen.lock().update(pods);
                #[expect(clippy::disallowed_methods, reason = "paces the requests")]
                std::thread::sleep(LIST_EVERY);
                return None;
            }

            #[expect(clippy::disallowed_methods, reason = "paces the requests")]
            std::thread::sleep(ASK_EVERY);
            let pod = seen.lock().pods.get(member)?.clone()?;
            let token = token_of(&pod)?;
            seen.lock().note_leader();
            Some(token)
        });
        Self {
            observer: Observer::start(PODS_MAX + 1, &query),
            shared,
        }
    }

    /// Checks that two pods never led at once, and prints the longest time without a leader since the last call.
    pub(crate) fn report(&self, step: &str) -> Result<()> {
        let start = Instant::now();
        e2e::kubernetes::until("a leader that the observer sees", || {
            let last_leader = self.shared.lock().last_leader;
            ensure!(last_leader > Some(start), "no sidecar has a token");
            Ok(())
        })?;

        let mut seen = self.shared.lock();
        ensure!(seen.pods.len() <= PODS_MAX, "some pods were not watched");
        let gap = std::mem::take(&mut seen.longest_gap);
        println!("{step}: the longest time without a leader was {gap:.2?}");
        drop(seen);
        self.observer.verdict()
    }
}

// === impl Seen ===

impl Seen {
    fn update(&mut self, mut listed: Vec<Pod>) {
        for known in &mut self.pods {
            let uid = known.as_ref().map(Pod::uid);
            let place = listed.iter().position(|pod| Some(pod.uid()) == uid);
            *known = place.map(|place| listed.remove(place));
        }
        self.pods.extend(listed.into_iter().map(Some));
    }

    fn note_leader(&mut self) {
        if let Some(previous) = self.last_leader.replace(Instant::now()) {
            self.longest_gap = self.longest_gap.max(previous.elapsed());
        }
    }
}

/// The fencing token with which a pod leads. `None` if it does not lead or does not respond.
pub(crate) fn token_of(pod: &Pod) -> Option<u64> {
    let stream = http::connect(pod.address(PROBE_PORT).ok()?, RESPONSE_WITHIN).ok()?;
    let response = http::exchange(stream, &http::request("GET", "/metrics", &[], "")).ok()?;
    let page = response.text();
    let line = page
        .lines()
        .find(|line| line.starts_with("leader_elector_token{"))?;
    let token = line.rsplit(' ').next()?.parse().ok()?;
    (token > 0).then_some(token)
}

//! The faults of the soak test.

use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::compose::Compose;
use e2e::document_search::eventually;
use e2e::wait;
use testing::rng::Rng;

/// Longer than a lease, and than the time after which a sidecar notices a lost network.
const SECONDS_MAX: u64 = 16;

#[derive(Debug)]
pub(super) struct Fault<'a> {
    kind: Kind,
    service: &'a str,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// The process is killed, and only restart policies repair the damage.
    Crash,
    /// The container is killed, and started again after this time.
    Kill(Duration),
    /// The container shuts down gracefully, and is started again after this time.
    Stop(Duration),
    /// A new container replaces the old one.
    Recreate,
}

/// The services that keep running, in an order that a seed can rely on.
pub(super) fn long_running_services(compose: &Compose) -> Result<Vec<String>> {
    let all = compose.run(&["config", "--services"])?;
    let mut services: Vec<String> = all.lines().map(str::to_owned).collect();
    services.retain(|name| !name.starts_with("install-"));
    services.sort();
    Ok(services)
}

// === impl Fault ===

impl<'a> Fault<'a> {
    pub(super) fn random(rng: &mut Rng, services: &'a [String]) -> Self {
        let downtime = Duration::from_secs(rng.draw() % SECONDS_MAX);
        let kinds = [
            Kind::Crash,
            Kind::Kill(downtime),
            Kind::Stop(downtime),
            Kind::Recreate,
        ];
        Self {
            kind: *rng.pick(&kinds),
            service: rng.pick(services).as_str(),
        }
    }

    /// Returns when the container has started again. The next fault may hit before the application has recovered.
    pub(super) fn cause(&self, compose: &Compose) -> Result<()> {
        match self.kind {
            // The container may be restarting after an earlier fault.
            Kind::Crash => return eventually("a crash", || compose.crash(self.service)),
            Kind::Kill(downtime) => self.interrupt(compose, "kill", downtime)?,
            Kind::Stop(downtime) => self.interrupt(compose, "stop", downtime)?,
            Kind::Recreate => compose.up(&["--force-recreate", "--no-deps", self.service])?,
        }

        // docs/compose.md prescribes this command after a pod was stopped or replaced.
        if self.service.starts_with("pod") {
            eventually("docker compose up", || compose.up(&[]))?;
        }
        Ok(())
    }

    fn interrupt(&self, compose: &Compose, verb: &str, downtime: Duration) -> Result<()> {
        eventually(verb, || compose.control(verb, self.service))?;
        let start = Instant::now();
        wait::until("the end of the downtime", Duration::MAX, || {
            Ok((start.elapsed() >= downtime).then_some(()))
        })?;
        compose.control("start", self.service)
    }
}

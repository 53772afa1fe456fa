//! Histograms of the wait and run times of each stage.

use std::collections::BTreeMap;

use management::Latency;
use queue::{StageName, Status, Timing};

/// The histograms of each stage that this process has served, by the name of the stage.
#[derive(Clone, Default)]
pub(crate) struct Latencies(BTreeMap<StageName, StageLatencies>);

#[derive(Clone)]
struct StageLatencies {
    wait: Latency,
    run: Latency,
}

impl Latencies {
    /// Records the timings of a transaction. Idle stages get empty histograms, so that `rate` sees their first item.
    pub(super) fn record(
        &mut self,
        status: &Status,
        timings: impl Iterator<Item = (StageName, Timing)>,
    ) {
        for stage in &status.stages {
            if !self.0.contains_key(&stage.name) {
                let latencies = StageLatencies {
                    wait: Latency::of_jobs(),
                    run: Latency::of_jobs(),
                };
                self.0.insert(stage.name.clone(), latencies);
            }
        }

        for (name, timing) in timings {
            let Some(stage) = self.0.get(&name) else {
                continue;
            };
            match timing {
                Timing::Wait(time) => stage.wait.observe(time),
                Timing::Run(time) => stage.run.observe(time),
            }
        }
    }

    /// The wait times, labelled with their stages.
    pub(crate) fn waits(&self) -> impl Iterator<Item = ([&str; 1], &Latency)> {
        self.0
            .iter()
            .map(|(name, stage)| ([name.as_str()], &stage.wait))
    }

    /// The run times, labelled with their stages.
    pub(crate) fn runs(&self) -> impl Iterator<Item = ([&str; 1], &Latency)> {
        self.0
            .iter()
            .map(|(name, stage)| ([name.as_str()], &stage.run))
    }
}

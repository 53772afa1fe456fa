//! Keeps an input for each process that `ctl pod` lists.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use management::pod::{self, Member, Roster};
use parking_lot::Mutex;
use tokio_util::task::TaskTracker;
use tracing::warn;

use super::{Deadlines, InputContext, Pulled};
use crate::config::{PullLimits, PulledConfig};
use crate::scrape_failure::Failure;

#[derive(Debug)]
pub(crate) struct Sidecars {
    expected: Vec<String>,
    /// The names and labels of the configured inputs.
    taken_names: Vec<String>,
    limits: PullLimits,
    inputs: Mutex<Vec<(Member, Arc<Pulled>)>>,
    is_alone: AtomicBool,
    tasks: TaskTracker,
}

impl Sidecars {
    pub(crate) fn new(
        expected: Vec<String>,
        configured: &[Arc<Pulled>],
        limits: PullLimits,
    ) -> Arc<Self> {
        let names = configured
            .iter()
            .flat_map(|input| [input.name(), input.config().input_label()]);
        Arc::new(Self {
            expected,
            taken_names: names.map(str::to_owned).collect(),
            limits,
            inputs: Mutex::default(),
            is_alone: AtomicBool::new(false),
            tasks: TaskTracker::new(),
        })
    }

    pub(crate) fn inputs(&self) -> Vec<Arc<Pulled>> {
        self.inputs
            .lock()
            .iter()
            .map(|(_, input)| Arc::clone(input))
            .collect()
    }

    /// Whether the last scrape has found no process but this one.
    pub(crate) fn is_alone(&self) -> bool {
        self.is_alone.load(Relaxed)
    }

    /// Follows the pod. If a frozen neighbour delays the list for too long, the next request gets it.
    pub(crate) async fn refresh(self: &Arc<Self>, deadlines: Deadlines) {
        let sidecars = Arc::clone(self);
        let reading = self.tasks.spawn(async move {
            match Roster::read().await {
                Ok(roster) => sidecars.apply(roster),
                Err(problem) => warn!("{}", problem.detail()),
            }
        });
        let _ = tokio::time::timeout(deadlines.discovery_wait(), reading).await;
    }

    fn apply(&self, roster: Roster) {
        self.is_alone
            .store(roster.running.len() + roster.absent.len() <= 1, Relaxed);
        let mut inputs = self.inputs.lock();
        let mut previous = std::mem::take(&mut *inputs);
        let mut new = Vec::new();
        for (member, absence) in self.processes(roster) {
            // An expected process keeps its input when the pod forgets its address, so that its alert lasts.
            let is_same = |known: &Member| {
                *known == member || known.image == member.image && member.admin.is_none()
            };
            match previous.iter().position(|(known, _)| is_same(known)) {
                Some(position) => {
                    previous[position].1.state().absence = absence;
                    inputs.push(previous.remove(position));
                }
                None => new.push((member, absence)),
            }
        }

        for (member, absence) in new {
            let config = PulledConfig::sidecar(self.free_name(&member, &inputs), member.admin);
            match Pulled::new(config, self.limits, InputContext::new(Instant::now())) {
                Ok(input) => {
                    input.state().absence = absence;
                    inputs.push((member, input));
                }
                Err(error) => {
                    warn!(image = member.image, %error, "the metrics of a sidecar cannot be read")
                }
            }
        }
    }

    /// Each process, and the reason if it does not run.
    fn processes(&self, roster: Roster) -> Vec<(Member, Option<Failure>)> {
        let failure = |cause| Some(Failure(format!("the process {cause}")));
        let absent = roster.absent.iter().map(|(member, _)| &member.image);
        let missing = pod::missing(&self.expected, roster.running.values().chain(absent));

        let mut processes = Vec::new();
        for (admin, image) in roster.running {
            if is_local(admin) {
                let admin = Some(admin);
                processes.push((Member { image, admin }, None));
            }
        }
        for (member, absence) in roster.absent {
            processes.push((member, failure(absence.cause())));
        }
        for image in missing {
            processes.push((Member { image, admin: None }, failure(pod::EXPECTED)));
        }
        processes
    }

    fn free_name(
        &self,
        Member { image, admin }: &Member,
        inputs: &[(Member, Arc<Pulled>)],
    ) -> String {
        let is_free = |name: &String| {
            !self.taken_names.contains(name) && inputs.iter().all(|(_, input)| input.name() != name)
        };
        std::iter::once(image.clone())
            .chain(admin.map(|admin| format!("{image}@{admin}")))
            .chain((2..usize::MAX).map(|number| format!("{image}@{number}")))
            .find(is_free)
            .unwrap_or_default()
    }
}

/// Any program can announce itself, and must not lead the adapter to another host.
fn is_local(admin: SocketAddr) -> bool {
    admin.ip().is_loopback() || admin.ip().is_unspecified()
}

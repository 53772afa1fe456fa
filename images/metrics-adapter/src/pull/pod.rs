//! Keeps an input for each of our processes in the pod.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use management::pod;
use parking_lot::Mutex;
use tracing::warn;

use super::{InputContext, Pulled};
use crate::config::{PullLimits, PulledConfig};

/// The image and the input at each admin address.
#[derive(Debug, Default)]
pub(crate) struct Sidecars(Mutex<BTreeMap<SocketAddr, (String, Arc<Pulled>)>>);

impl Sidecars {
    pub(crate) fn inputs(&self) -> Vec<Arc<Pulled>> {
        self.0
            .lock()
            .values()
            .map(|(_, input)| Arc::clone(input))
            .collect()
    }

    /// Follows the pod. A process that has crashed stays for as long as the pod remembers it, and shows as down.
    pub(crate) async fn refresh(&self, configured: &[Arc<Pulled>], limits: PullLimits) {
        let pod::Roster { running, absent } = match pod::Roster::read().await {
            Ok(roster) => roster,
            Err(problem) => return warn!("{}", problem.detail()),
        };
        let crashed: Vec<_> = absent.iter().filter_map(|(it, _)| it.admin).collect();

        let mut known = self.0.lock();
        known.retain(|admin, (image, _)| {
            running
                .get(admin)
                .map_or(crashed.contains(admin), |present| present == image)
        });
        for (admin, image) in running {
            // Any program can announce itself, and must not lead the adapter to another host.
            let is_local = admin.ip().is_loopback() || admin.ip().is_unspecified();
            if known.contains_key(&admin) || !is_local {
                continue;
            }
            let is_free = |name: &String| {
                configured
                    .iter()
                    .chain(known.values().map(|(_, input)| input))
                    .all(|input| input.name() != name && input.config().input_label() != name)
            };
            let Some(name) = [image.clone(), format!("{image}@{admin}")]
                .into_iter()
                .find(is_free)
            else {
                continue;
            };
            match Pulled::new(
                PulledConfig::sidecar(name, admin),
                limits,
                InputContext::new(Instant::now()),
            ) {
                Ok(input) => {
                    known.insert(admin, (image, input));
                }
                Err(error) => warn!(image, %error, "the metrics of a sidecar cannot be read"),
            }
        }
    }
}

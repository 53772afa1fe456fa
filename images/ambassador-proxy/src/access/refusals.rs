//! Remembers which of the proxy's own commands the servers of a pool do not allow, for the log and the status.

use std::collections::BTreeMap;
use std::time::Instant;

use management::facts::event_lifetime;
use parking_lot::Mutex;
use routing::config::Address;
use tracing::warn;

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    pool: String,
    /// By command, and then by the address of the server.
    latest: Mutex<BTreeMap<(String, String), Refusal>>,
}

#[derive(Debug)]
struct Refusal {
    reply: String,
    at: Instant,
}

impl Refusals {
    pub(super) fn new(pool: &str) -> Refusals {
        Refusals {
            pool: pool.to_owned(),
            ..Refusals::default()
        }
    }

    /// Notes the reply with which a server has refused a command. `None` ends an earlier refusal.
    pub(crate) fn note(&self, address: &Address, command: &[&str], refusal: Option<&str>) {
        let command = command.join(" ");
        let key = (command.clone(), address.to_string());
        let mut latest = self.latest.lock();
        latest.retain(|_, refusal| refusal.at.elapsed() < event_lifetime());
        let Some(reply) = refusal else {
            latest.remove(&key);
            return;
        };
        let refusal = Refusal {
            reply: reply.to_owned(),
            at: Instant::now(),
        };
        if latest.insert(key, refusal).is_none() {
            warn!(pool = self.pool, %address, command, reply, "a server refuses a command that the proxy needs; allow it in the ACL of the pool's user");
        }
    }

    /// One sentence for each command that was refused recently.
    pub(crate) fn describe(&self) -> Vec<String> {
        let latest = self.latest.lock();
        let mut recent: Vec<_> = latest
            .iter()
            .filter(|(_, it)| it.at.elapsed() < event_lifetime())
            .collect();
        recent.dedup_by_key(|((command, _), _)| command);
        recent
            .into_iter()
            .map(|((command, address), it)| format!("{address} refuses `{command}`: {}", it.reply))
            .collect()
    }
}

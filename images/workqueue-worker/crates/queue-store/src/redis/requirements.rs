//! Decides whether a Redis server can keep a queue. Only `INFO` is used, because most cloud providers forbid
//! `CONFIG GET`.

use std::time::Duration;

use super::Durability;

/// The scripts declare flags, which earlier servers do not understand.
const VERSION_MIN: (u32, u32) = (7, 0);
/// The first version with the command `WAITAOF`.
const WAITAOF_VERSION_MIN: (u32, u32) = (7, 2);

/// Error: the server cannot keep a queue until one of its settings is changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct UnsuitableServer(pub(super) String);

/// The response of a server to `INFO`.
pub(super) struct Info(pub(super) String);

impl Info {
    /// Why the server cannot keep a queue, and which setting to change. The text follows the name of the server.
    pub(super) fn objection(&self, durability: Durability) -> Option<String> {
        // Valkey has a version of its own, and also names the version of Redis with which it is compatible.
        let version = self.field("redis_version").unwrap_or_default();
        if is_older(version, VERSION_MIN) {
            return Some(format!(
                "has version {version}; use Redis 7.0 or later, or Valkey"
            ));
        }

        // The policies `volatile-*` only delete keys that expire, and those of the queue never do.
        if let Some(policy) = self.field("maxmemory_policy")
            && policy != "noeviction"
            && !policy.starts_with("volatile-")
        {
            return Some(format!(
                "may delete keys when its memory is full (maxmemory-policy is {policy}); set \
                 `maxmemory-policy noeviction`"
            ));
        }

        if durability != Durability::AppendOnlyFile {
            return None;
        }
        if is_older(version, WAITAOF_VERSION_MIN) {
            return Some(format!(
                "has version {version}, and --redis-durability waitaof needs Redis 7.2 or Valkey; \
                 upgrade the server, or use wait:1 with a replica"
            ));
        }
        if !self.has_append_only_file() {
            return Some(
                "has no append-only file, which --redis-durability waitaof needs; set `appendonly yes`"
                    .to_owned(),
            );
        }
        None
    }

    pub(super) fn has_append_only_file(&self) -> bool {
        self.field("aof_enabled") == Some("1")
    }

    /// How long the server has been running, in whole seconds.
    pub(super) fn uptime(&self) -> Option<Duration> {
        let seconds = self.field("uptime_in_seconds")?.parse().ok()?;
        Some(Duration::from_secs(seconds))
    }

    fn field(&self, name: &str) -> Option<&str> {
        let (_, value) = self
            .0
            .lines()
            .filter_map(|line| line.split_once(':'))
            .find(|(field, _)| *field == name)?;
        Some(value)
    }
}

/// Whether a version such as `7.0.15` is older than `minimum`. A version that cannot be read is accepted.
fn is_older(version: &str, minimum: (u32, u32)) -> bool {
    let mut numbers = version.split('.').map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) < minimum,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objection(version: &str, policy: &str, durability: Durability) -> Option<String> {
        let text = format!(
            "# Server\r\nredis_version:{version}\r\nmaxmemory:0\r\nmaxmemory_policy:{policy}\r\naof_enabled:0\r\n"
        );
        Info(text).objection(durability)
    }

    #[test]
    fn an_unfit_server_is_refused_with_the_setting_to_change() {
        use Durability::{AppendOnlyFile, Async};
        for (version, policy, durability, remedy) in [
            ("6.2.14", "noeviction", Async, "Redis 7.0 or later"),
            (
                "7.0.15",
                "allkeys-lru",
                Async,
                "maxmemory-policy noeviction",
            ),
            (
                "7.0.15",
                "noeviction",
                AppendOnlyFile,
                "Redis 7.2 or Valkey",
            ),
            ("7.2.4", "noeviction", AppendOnlyFile, "appendonly yes"),
        ] {
            let text = objection(version, policy, durability).unwrap();
            assert!(text.contains(remedy), "{text}");
        }
    }

    #[test]
    fn policies_that_only_delete_expiring_keys_are_accepted() {
        for policy in [
            "volatile-lru",
            "volatile-lfu",
            "volatile-random",
            "volatile-ttl",
        ] {
            assert_eq!(objection("7.0.15", policy, Durability::Async), None);
        }
    }

    #[test]
    fn newer_and_unknown_versions_are_accepted() {
        for version in ["7.0.0", "8.2.1", "10.0.0", "unstable"] {
            assert_eq!(objection(version, "noeviction", Durability::Async), None);
        }
    }
}

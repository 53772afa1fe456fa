//! Judges from the reply to `INFO replication` whether a replica may serve reads.

use std::time::Duration;

/// How long a replica stays in use without its primary. This covers the usual failover.
const LINK_DOWN_MAX: Duration = Duration::from_secs(30);

/// Whether the server is a replica with a recent copy of the data. One that has never been in sync would reply to every
/// read as if the key were missing.
pub fn is_usable_replica(info: &str) -> bool {
    let field = |name: &str| {
        info.lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    };
    let down_for = field("master_link_down_since_seconds")
        .and_then(|text| text.parse().ok())
        .map(Duration::from_secs);
    let has_recent_copy = field("master_link_status") == Some("up")
        || down_for.is_some_and(|time| time <= LINK_DOWN_MAX);
    has_recent_copy && field("master_sync_in_progress") != Some("1")
}

#[cfg(test)]
mod tests {
    use super::is_usable_replica;

    #[test]
    fn only_a_replica_with_a_recent_copy_is_usable() {
        let down = |seconds| {
            format!("master_link_status:down\r\nmaster_link_down_since_seconds:{seconds}\r\n")
        };
        assert!(is_usable_replica("role:slave\r\nmaster_link_status:up\r\n"));
        assert!(is_usable_replica(&down(3)));
        for info in [
            down(-1),
            down(31),
            down(3) + "master_sync_in_progress:1\r\n",
            "role:master\r\n".to_owned(),
        ] {
            assert!(!is_usable_replica(&info), "{info}");
        }
    }
}

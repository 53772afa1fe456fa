//! Tests which sources arrive under a memory limit.

use testing::server::Server;
use testing::{child, needs};

use super::findings;
use crate::support::adapter::{Adapter, command};

/// Shows a limit to the command, for cgroup v1 and v2. The kernel does not enforce it.
const WITH_LIMIT: &str = r#"mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && mkdir memory &&
    echo "$0" > memory.max && echo "$0" > memory/memory.limit_in_bytes && exec "$@""#;

#[test]
fn near_the_limit_the_largest_source_fails_and_the_others_arrive() {
    needs::namespaces(&["--mount"]);
    let server = Server::start(|request| {
        let series: usize = request.path[1..].parse().unwrap();
        let lines = (0..series).map(|id| format!("x{{id=\"{id:01000}\"}} 1\n"));
        (200, lines.collect())
    });
    let mut adapter = command(&[
        "--listen=127.0.0.1:0",
        "--statsd-listen=127.0.0.1:0",
        "--scrape-timeout=1m",
    ]);
    let sources = [("large", 11_000), ("medium", 5_000), ("small", 10)];
    for (name, series) in sources {
        adapter.arg(format!(
            "--prometheus={name}=http://{}/{series}",
            server.address
        ));
    }

    for (limit, is_tight) in [("67108864", true), ("max", false)] {
        let adapter = Adapter::start(child::through(
            &["unshare", "--mount", "sh", "-c", WITH_LIMIT, limit],
            &adapter,
        ));
        for _ in 0..2 {
            let page = adapter.metrics();
            for (name, series) in sources {
                let up = usize::from(!is_tight || name != "large");
                assert!(
                    page.contains(&format!("up{{input=\"{name}\"}} {up}")),
                    "{name}"
                );
                assert_eq!(
                    page.matches(&format!(",input=\"{name}\"")).count(),
                    up * series
                );
            }
        }
        assert_eq!(
            findings(&adapter).contains("near the memory limit: large"),
            is_tight
        );
    }
}

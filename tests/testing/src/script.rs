//! Finds the programs that the shell script of a test needs.

use crate::{needs, redis};

/// The programs that transcripts and the manual's examples may call, beyond a shell and the basic utilities.
const PROGRAMS: [&str; 12] = [
    "curl",
    "etcd",
    "etcdctl",
    "jq",
    "memcached",
    "openssl",
    "promtool",
    "python3",
    "redis-cli",
    "redis-server",
    "valkey-server",
    "zstdcat",
];

/// Asks for the programs that a shell script names. Without them, a loop that waits for a server would never end.
pub(crate) fn require_programs(script: &str) {
    let words = script.split(|c: char| c.is_whitespace() || "();|&`'\"".contains(c));
    for name in words.filter(|word| PROGRAMS.contains(word)) {
        needs::program(name);
        if name == "redis-server" {
            redis::require();
        }
    }
}

//! The intended differences from nutcracker, which are also a table in `docs/migrate/twemproxy.md`.

use std::collections::BTreeSet;

const BEGIN: &str = "<!-- generated:differences -->\n";
const END: &str = "<!-- /generated:differences -->";

/// A row of the table.
pub(super) struct IntendedDifference {
    /// Name of the difference in `sessions.txt`.
    pub(super) name: &'static str,
    pub(super) also_strict: bool,
    pub(super) what: &'static str,
    pub(super) nutcracker: &'static str,
    pub(super) here: &'static str,
}

pub(super) const INTENDED: &[IntendedDifference] = &[
    IntendedDifference {
        name: "unknown",
        also_strict: false,
        what: "unknown commands",
        nutcracker: "disconnects; earlier replies may be lost",
        here: "serves Redis commands that the server knows; otherwise returns an error",
    },
    IntendedDifference {
        name: "transaction",
        also_strict: false,
        what: "`MULTI`",
        nutcracker: "disconnects",
        here: "supported on one server, or with `split_transactions`",
    },
    IntendedDifference {
        name: "own",
        also_strict: false,
        what: "`WATCH`, blocking commands, `SUBSCRIBE`",
        nutcracker: "disconnects",
        here: "supported",
    },
    IntendedDifference {
        name: "database",
        also_strict: false,
        what: "`SELECT` of another database",
        nutcracker: "disconnects",
        here: "returns errors until `SELECT 0`",
    },
    IntendedDifference {
        name: "meaning",
        also_strict: false,
        what: "`CLIENT REPLY OFF` or `SKIP`, `SCRIPT DEBUG`",
        nutcracker: "disconnects; earlier replies may be lost",
        here: "sends earlier replies and an error, then disconnects",
    },
    IntendedDifference {
        name: "arguments",
        also_strict: false,
        what: "wrong argument count, malformed command line",
        nutcracker: "disconnects",
        here: "returns an error",
    },
    IntendedDifference {
        name: "spare-arguments",
        also_strict: false,
        what: "arguments that memcached ignores, as in `delete k 0`",
        nutcracker: "disconnects",
        here: "supported",
    },
    IntendedDifference {
        name: "bad-bytes",
        also_strict: false,
        what: "protocol violations, such as HTTP",
        nutcracker: "disconnects; earlier replies may be lost",
        here: "sends earlier replies and an error, then disconnects",
    },
    IntendedDifference {
        name: "inline",
        also_strict: false,
        what: "inline Redis commands",
        nutcracker: "disconnects",
        here: "supported",
    },
    IntendedDifference {
        name: "empty",
        also_strict: false,
        what: "empty Redis request",
        nutcracker: "disconnects",
        here: "ignores it",
    },
    IntendedDifference {
        name: "empty-line",
        also_strict: false,
        what: "empty memcached line",
        nutcracker: "disconnects",
        here: "returns `ERROR`",
    },
    IntendedDifference {
        name: "quit",
        also_strict: false,
        what: "`QUIT`",
        nutcracker: "disconnects",
        here: "returns `+OK`, then disconnects",
    },
    IntendedDifference {
        name: "handshake",
        also_strict: false,
        what: "`HELLO`, `CLIENT`, `SELECT`, `ECHO`, `INFO`, `TIME`, `RESET`, `AUTH user password`",
        nutcracker: "disconnects",
        here: "handled by the proxy",
    },
    IntendedDifference {
        name: "no-password",
        also_strict: false,
        what: "`AUTH` in a pool without a password",
        nutcracker: "returns an error",
        here: "returns an error that names the remedy",
    },
    IntendedDifference {
        name: "new-commands",
        also_strict: false,
        what: "Redis streams, `OBJECT`, `RENAME`, `MSETNX`, `BITOP`, read-only scripts, functions; memcached's `gat`, `gats`, meta commands, `stats`, `verbosity`, `flush_all`",
        nutcracker: "disconnects",
        here: "supported; `flush_all` must be enabled",
    },
    IntendedDifference {
        name: "several-servers",
        also_strict: true,
        what: "cross-server `RPOPLPUSH`, `SUNIONSTORE` and similar",
        nutcracker: "uses the first key's server, which loses data or gives wrong results",
        here: "returns an error",
    },
    IntendedDifference {
        name: "script-keys",
        also_strict: false,
        what: "cross-server `EVAL` or `EVALSHA`",
        nutcracker: "uses the first key's server",
        here: "returns an error",
    },
    IntendedDifference {
        name: "exists",
        also_strict: true,
        what: "multi-key `EXISTS`",
        nutcracker: "uses the first key's server",
        here: "sums the counts from each key's server",
    },
    IntendedDifference {
        name: "negative",
        also_strict: false,
        what: "negative memcached expiry time",
        nutcracker: "disconnects",
        here: "supported",
    },
    IntendedDifference {
        name: "split-error",
        also_strict: false,
        what: "server failure during `MGET` or multi-key `get`",
        nutcracker: "returns an error, then disconnects",
        here: "returns an error",
    },
    IntendedDifference {
        name: "scan",
        also_strict: false,
        what: "`SCAN`",
        nutcracker: "disconnects",
        here: "iterates over all servers",
    },
    IntendedDifference {
        name: "scan-failure",
        also_strict: false,
        what: "server failure during `HSCAN`, `SSCAN` or `ZSCAN`",
        nutcracker: "returns an error, which desynchronizes phpredis",
        here: "returns an error, then disconnects",
    },
    IntendedDifference {
        name: "split-refused",
        also_strict: false,
        what: "server error during a split `DEL`, `MSET` or similar",
        nutcracker: "returns `Invalid argument`",
        here: "returns the server's error",
    },
    IntendedDifference {
        name: "move",
        also_strict: true,
        what: "`MOVE`",
        nutcracker: "disconnects",
        here: "supported",
    },
    IntendedDifference {
        name: "zset-numkeys",
        also_strict: true,
        what: "`ZDIFF`, `ZINTER`, `ZUNION`",
        nutcracker: "hashes the key count, often choosing the wrong server",
        here: "routes by the first key",
    },
    IntendedDifference {
        name: "multiget-order",
        also_strict: true,
        what: "multi-key `get` with a miss",
        nutcracker: "returns values in arrival order",
        here: "returns values in key order",
    },
    IntendedDifference {
        name: "bare-newline",
        also_strict: true,
        what: "memcached line ending in LF alone",
        nutcracker: "treats the LF as part of the key",
        here: "supported; strict mode disconnects",
    },
    IntendedDifference {
        name: "zero-byte",
        also_strict: true,
        what: "NUL byte in a memcached command line",
        nutcracker: "forwards it; memcached may return another key",
        here: "returns `ERROR`; strict mode disconnects",
    },
    IntendedDifference {
        name: "refused-value",
        also_strict: true,
        what: "storage commands that some memcached versions reject: oversized flags or length, leading space",
        nutcracker: "forwards them, which desynchronizes later replies",
        here: "returns an error and skips the value",
    },
    IntendedDifference {
        name: "server-password",
        also_strict: true,
        what: "a server rejects the pool's password",
        nutcracker: "forwards the server's errors",
        here: "returns its own error and forwards no requests",
    },
    IntendedDifference {
        name: "log",
        also_strict: true,
        what: "signal logging",
        nutcracker: "`signal 1 (SIGHUP) received, …`",
        here: "`signal received signal=SIGHUP`; nothing for `SEGV`",
    },
];

/// Rows that no session can test. `twemproxy.rs` tests them.
const NOT_SAID: [(&str, bool); 2] = [("log", false), ("log", true)];

/// Checks that the sessions have tested each row of the table, and have no other difference.
pub(super) fn check_names(seen: &[(&'static str, bool)]) {
    let table: BTreeSet<(&str, bool)> = INTENDED
        .iter()
        .flat_map(|row| {
            [
                Some((row.name, false)),
                row.also_strict.then_some((row.name, true)),
            ]
        })
        .flatten()
        .collect();
    let seen: BTreeSet<(&str, bool)> = seen.iter().copied().chain(NOT_SAID).collect();
    assert_eq!(
        seen, table,
        "(name, in strict pools): shown by the sessions, and in the table"
    );
}

fn markdown() -> String {
    let mut out = String::from(
        "| Request or event | nutcracker 0.5.0 | ambassador-proxy | Also with `compat: strict` |\n\
         | --- | --- | --- | --- |\n",
    );
    for IntendedDifference {
        also_strict,
        what,
        nutcracker,
        here,
        ..
    } in INTENDED
    {
        let also = if *also_strict { "yes" } else { "no" };
        out += &format!("| {what} | {nutcracker} | {here} | {also} |\n");
    }
    out
}

#[test]
fn the_manual_lists_the_differences_from_nutcracker() {
    let path = "docs/migrate/twemproxy.md";
    let text = testing::readme::read(path);
    let (_, rest) = text.split_once(BEGIN).unwrap();
    let (table, _) = rest.split_once(END).unwrap();
    assert_eq!(
        table,
        markdown(),
        "the table of {path} is to be the second of these"
    );
}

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
        what: "an unknown command",
        nutcracker: "closes the connection without a reply; replies to earlier requests may be lost",
        here: "asks a server about a Redis command, and serves it if the server knows it; otherwise replies with an error, and the connection stays open",
    },
    IntendedDifference {
        name: "transaction",
        also_strict: false,
        what: "`MULTI`",
        nutcracker: "closes the connection",
        here: "serves the transaction if its keys are on one server, or with `split_transactions: true`; otherwise executes none of its commands",
    },
    IntendedDifference {
        name: "own",
        also_strict: false,
        what: "`WATCH`, blocking commands such as `BLPOP`, and `SUBSCRIBE`",
        nutcracker: "closes the connection",
        here: "serves them on a connection that the client has for itself",
    },
    IntendedDifference {
        name: "database",
        also_strict: false,
        what: "`SELECT` of a database other than the pool's",
        nutcracker: "closes the connection",
        here: "replies with an error to `SELECT` and all following commands until `SELECT 0`",
    },
    IntendedDifference {
        name: "meaning",
        also_strict: false,
        what: "`CLIENT REPLY OFF`, `CLIENT REPLY SKIP` and `SCRIPT DEBUG`, after which clients would misunderstand later replies",
        nutcracker: "closes the connection without a reply; replies to earlier requests may be lost",
        here: "sends the replies to earlier requests and an error, then closes the connection",
    },
    IntendedDifference {
        name: "arguments",
        also_strict: false,
        what: "a wrong number of arguments, or a malformed command line",
        nutcracker: "closes the connection",
        here: "replies with an error; the connection stays open",
    },
    IntendedDifference {
        name: "spare-arguments",
        also_strict: false,
        what: "arguments that memcached ignores, as in `delete k 0`, `incr k 1 2` and `set k 0 0 1 x`",
        nutcracker: "closes the connection",
        here: "serves the command, as memcached does",
    },
    IntendedDifference {
        name: "bad-bytes",
        also_strict: false,
        what: "bytes that are not valid in the pool's protocol, such as an HTTP request",
        nutcracker: "closes the connection; replies to earlier requests may be lost",
        here: "sends the replies to earlier requests and an error, then closes the connection",
    },
    IntendedDifference {
        name: "inline",
        also_strict: false,
        what: "inline commands of Redis, such as `GET k` typed into a terminal",
        nutcracker: "closes the connection",
        here: "serves them",
    },
    IntendedDifference {
        name: "empty",
        also_strict: false,
        what: "an empty Redis request (`*0` or an empty line)",
        nutcracker: "closes the connection",
        here: "ignores it, as Redis does",
    },
    IntendedDifference {
        name: "empty-line",
        also_strict: false,
        what: "an empty line in memcached's protocol",
        nutcracker: "closes the connection",
        here: "replies with `ERROR`, as memcached does",
    },
    IntendedDifference {
        name: "quit",
        also_strict: false,
        what: "`QUIT`",
        nutcracker: "closes the connection without a reply",
        here: "replies with `+OK`, then closes the connection",
    },
    IntendedDifference {
        name: "handshake",
        also_strict: false,
        what: "`HELLO`, `CLIENT`, `SELECT`, `ECHO`, `INFO`, `TIME`, `RESET` and `AUTH user password`",
        nutcracker: "closes the connection",
        here: "replies itself",
    },
    IntendedDifference {
        name: "new-commands",
        also_strict: false,
        what: "Redis streams, `OBJECT`, `RENAME`, `MSETNX`, `BITOP`, read-only scripts and functions; memcached's `gat`, `gats`, `mg`, `ms`, `md`, `ma`, `me`, `mn`, `stats`, `verbosity` and `flush_all`",
        nutcracker: "closes the connection",
        here: "serves them; `flush_all` only with `flush_all: true`",
    },
    IntendedDifference {
        name: "several-servers",
        also_strict: true,
        what: "a command such as `RPOPLPUSH` or `SUNIONSTORE` whose keys are on different servers",
        nutcracker: "sends it to the server of the first key, which loses data or gives a wrong result",
        here: "replies with an error, and executes nothing",
    },
    IntendedDifference {
        name: "script-keys",
        also_strict: false,
        what: "`EVAL` or `EVALSHA` whose keys are on different servers",
        nutcracker: "sends it to the server of the first key, where other commands do not find the further keys",
        here: "replies with an error, and executes nothing",
    },
    IntendedDifference {
        name: "exists",
        also_strict: true,
        what: "`EXISTS` with several keys",
        nutcracker: "sends all keys to the server of the first key",
        here: "asks the server of each key, and adds up the counts",
    },
    IntendedDifference {
        name: "negative",
        also_strict: false,
        what: "a memcached storage command with a negative expiry time",
        nutcracker: "closes the connection",
        here: "sends it to the server",
    },
    IntendedDifference {
        name: "split-error",
        also_strict: false,
        what: "`MGET`, or `get` with several keys, if one of the servers fails",
        nutcracker: "replies with an error, then closes the connection",
        here: "replies with an error; the connection stays open",
    },
    IntendedDifference {
        name: "scan",
        also_strict: false,
        what: "`SCAN`",
        nutcracker: "closes the connection without a reply",
        here: "goes through all servers of the pool, one after the other",
    },
    IntendedDifference {
        name: "scan-failure",
        also_strict: false,
        what: "`HSCAN`, `SSCAN` or `ZSCAN`, if the server fails",
        nutcracker: "replies with an error; the PHP library phpredis then takes later replies for those to other requests",
        here: "replies with an error, then closes the connection",
    },
    IntendedDifference {
        name: "split-refused",
        also_strict: false,
        what: "`DEL`, `MSET` and others with several keys, if one of the servers replies with an error such as `READONLY`",
        nutcracker: "replies with `Invalid argument`",
        here: "replies with the error of that server",
    },
    IntendedDifference {
        name: "move",
        also_strict: true,
        what: "`MOVE`",
        nutcracker: "closes the connection; a later version, which was never released, sends it to the server",
        here: "sends it to the server",
    },
    IntendedDifference {
        name: "zset-numkeys",
        also_strict: true,
        what: "`ZDIFF`, `ZINTER` and `ZUNION`",
        nutcracker: "uses the number of keys as the key, so often the wrong server gets them",
        here: "sends them to the server of the first key",
    },
    IntendedDifference {
        name: "multiget-order",
        also_strict: true,
        what: "memcached's `get` with several keys, one of which does not exist",
        nutcracker: "returns the values in the order in which the servers answer",
        here: "returns the values in the order of the keys",
    },
    IntendedDifference {
        name: "bare-newline",
        also_strict: true,
        what: "a memcached command line that ends with LF instead of CRLF",
        nutcracker: "takes the LF for a part of the key",
        here: "accepts the line, as memcached does; with `compat: strict` closes the connection",
    },
    IntendedDifference {
        name: "zero-byte",
        also_strict: true,
        what: "a zero byte in a memcached command line",
        nutcracker: "sends it to memcached, which ignores the rest of the line and may answer for another key",
        here: "replies with `ERROR`; with `compat: strict` closes the connection",
    },
    IntendedDifference {
        name: "refused-value",
        also_strict: true,
        what: "a storage command that some versions of memcached refuse, for example with flags above 64 bits, a length of more than 10 digits, or a space before the command",
        nutcracker: "sends it to memcached, which takes the value for a command, so later replies belong to the wrong requests",
        here: "replies with an error and skips the value",
    },
    IntendedDifference {
        name: "server-password",
        also_strict: true,
        what: "a server that refuses the pool's password",
        nutcracker: "passes the errors of the server on",
        here: "replies with `the server refused the password, user or database of its pool`, and sends no request to the server",
    },
    IntendedDifference {
        name: "log",
        also_strict: true,
        what: "signals in the log",
        nutcracker: "`signal 1 (SIGHUP) received, …`, also for `SEGV`",
        here: "`signal received signal=SIGHUP`; `SEGV` ends the process without a log line",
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

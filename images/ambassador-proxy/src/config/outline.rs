//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Serve the pools of a twemproxy configuration",
            arguments: "-c nutcracker.yml",
        },
        Example {
            purpose: "Show which server of the pool db holds a key",
            arguments: "locate -c nutcracker.yml --pool db user:42",
        },
    ],
    common_flags: &["listen", "workers"],
    subcommand_flags: &[],
    rare_commands: &[],
    groups: &[(
        "Flags of nutcracker",
        &[
            "test-conf",
            "daemonize",
            "describe-stats",
            "version",
            "verbose",
            "output",
            "stats-port",
            "stats-addr",
            "stats-interval",
            "pid-file",
            "mbuf-size",
        ],
    )],
};

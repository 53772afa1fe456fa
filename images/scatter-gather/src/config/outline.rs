//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Serve the routes of a file",
            arguments: "--config routes.yml",
        },
        Example {
            purpose: "Estimate how latency grows with the number of leaves",
            arguments: "advise --leaf-p50 5ms --leaf-p99 40ms",
        },
    ],
    common_flags: &[
        "listen",
        "tls-cert",
        "tls-key",
        "in-flight-max",
        "config",
        "log",
    ],
    subcommand_flags: &[],
    rare_commands: &[],
    groups: &[("Limits", &["in-flight-max", "calls-max", "answers-max"])],
};

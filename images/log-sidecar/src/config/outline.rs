//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Save the logs that the file lists, until stopped",
            arguments: "--config log-sidecar.yml",
        },
        Example {
            purpose: "Search the saved lines of the last hour",
            arguments: "cat --config log-sidecar.yml --since 1h --grep ERROR",
        },
    ],
    common_flags: &["store", "state-dir", "config", "log"],
    subcommand_flags: &[(
        "cat",
        &[
            "json", "stream", "pod", "since", "until", "grep", "message", "sort", "config",
        ],
    )],
    rare_commands: &[],
    groups: &[],
};

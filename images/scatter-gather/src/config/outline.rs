//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Send each request to two servers, and join their lists",
            arguments: "http://127.0.0.1:8000 http://127.0.0.1:8001",
        },
        Example {
            purpose: "Serve the routes of a file",
            arguments: "--config routes.yml",
        },
    ],
    common_flags: &[
        "merge",
        "table-header",
        "timeout",
        "listen",
        "config",
        "log",
    ],
    subcommand_flags: &[],
    rare_commands: &[],
    groups: &[("Limits", &["in-flight-max", "calls-max", "answers-max"])],
};

//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

use super::redis_args::REDIS_FLAGS;

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Sort each file of the directory texts into the directory sorted",
            arguments: "run --each texts sorted -- sort '{in}' -o '{out}'",
        },
        Example {
            purpose: "Serve a pipeline, and process the files that `submit` adds",
            arguments: "run --config pipeline.yml",
        },
    ],
    common_flags: &["url", "config"],
    subcommand_flags: &[
        (
            "run",
            &[
                "each",
                "max-attempts",
                "timeout",
                "again",
                "dry-run",
                "include",
                "lines",
                "csv",
                "listen",
                "state",
                "config",
            ],
        ),
        (
            "serve",
            &["listen", "state", "store", "token-file", "config"],
        ),
        ("work", &["stage", "state", "url", "token-file", "config"]),
        (
            "make",
            &[
                "dry-run", "again", "from", "include", "lines", "csv", "config",
            ],
        ),
        (
            "submit",
            &[
                "wait",
                "again",
                "watch",
                "priority",
                "include",
                "lines",
                "csv",
                "url",
                "token-file",
            ],
        ),
        ("export", &["state", "store", "config"]),
        ("import", &["state", "store", "config"]),
    ],
    rare_commands: &[
        "install", "shim", "export", "import", "scale", "wait", "cancel", "pause", "resume",
        "drain", "gc", "fsck",
    ],
    groups: &[
        ("Queue server", &["listen", "store", "advertise-url"]),
        ("Queue on Redis", REDIS_FLAGS),
    ],
};

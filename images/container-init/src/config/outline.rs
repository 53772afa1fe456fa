//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Run a program, and restart it when it fails",
            arguments: "--restart on-failure -- ./server",
        },
        Example {
            purpose: "Report readiness by a command, and stop with SIGINT, then SIGKILL",
            arguments: "--ready exec:./ping --stop INT:10s,KILL -- ./server",
        },
    ],
    common_flags: &[
        "stop", "restart", "wait-for", "startup", "ready", "logs-dir", "config", "grace",
    ],
    subcommand_flags: &[(
        "sidecar",
        &[
            "process",
            "startup",
            "ready",
            "drain",
            "save",
            "metrics-from",
            "config",
            "grace",
        ],
    )],
    rare_commands: &[],
    groups: &[
        (
            "Signals and exit",
            &[
                "stop",
                "rewrite",
                "group",
                "ignore-resize",
                "exit-map",
                "restart",
            ],
        ),
        (
            "Health checks",
            &[
                "wait-for",
                "wait-timeout",
                "startup",
                "live",
                "ready",
                "check-every",
                "check-timeout",
            ],
        ),
        (
            "Hooks",
            &[
                "drain",
                "undrain",
                "save",
                "save-after-exit",
                "restore",
                "restore-after-startup",
                "hook-timeout",
            ],
        ),
        (
            "Logs and metrics",
            &[
                "logs",
                "logs-dir",
                "forward-udp",
                "metrics-from",
                "dump-signal",
            ],
        ),
    ],
};

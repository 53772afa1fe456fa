//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Start a lone sidecar",
            arguments: "--id a --peers a=localhost:4041 --data-dir state",
        },
        Example {
            purpose: "Run a program only while this instance is the leader",
            arguments: "exec -- ./scheduler",
        },
    ],
    common_flags: &[
        "election",
        "id",
        "backend",
        "ttl",
        "http",
        "peers-dns",
        "expect",
        "peer-secret-file",
        "config",
    ],
    subcommand_flags: &[],
    rare_commands: &[],
    groups: &[
        ("HTTP API", &["http", "http-token-file", "http-names-only"]),
        (
            "Health of the application",
            &[
                "app-health-url",
                "app-port",
                "app-health-file",
                "app-health-interval",
                "app-health-failures",
            ],
        ),
        (
            "Loss of a lease",
            &["on-lost", "signal-process", "stop-margin", "await-resign"],
        ),
        (
            "Raft members",
            &[
                "peer-listen",
                "advertise",
                "peers",
                "peers-template",
                "peers-dns",
                "peers-file",
                "group",
                "expect",
                "max-voters",
                "min-voters",
                "dead-after",
                "follow-pods",
                "witness",
            ],
        ),
        (
            "Raft authentication",
            &[
                "peer-secret-file",
                "peer-cert",
                "peer-key",
                "peer-ca",
                "insecure-peers",
            ],
        ),
        (
            "Raft storage and timing",
            &[
                "storage",
                "data-dir",
                "tick",
                "election-ticks",
                "heartbeat-ticks",
            ],
        ),
        (
            "etcd",
            &[
                "etcd-endpoints",
                "etcd-prefix",
                "etcd-ca",
                "etcd-cert",
                "etcd-key",
                "etcd-user",
                "etcd-password-file",
            ],
        ),
        (
            "Kubernetes",
            &[
                "leader-label",
                "election-namespace",
                "use-cluster-credentials",
                "kubernetes-default-ttl",
                "kubeconfig",
                "kubernetes-url",
                "kubernetes-token-file",
                "kubernetes-ca",
            ],
        ),
    ],
};

//! The examples, the common flags and the groups of the help.

use management::help::{Example, Outline};

pub(super) const HELP: Outline = Outline {
    examples: &[
        Example {
            purpose: "Serve statsd metrics and the application's own /metrics on one port",
            arguments: "--prometheus app=http://localhost:8000/metrics",
        },
        Example {
            purpose: "Replace statsd_exporter",
            arguments: "statsd_exporter --statsd.mapping-config mapping.yml",
        },
    ],
    common_flags: &[
        "listen",
        "statsd-listen",
        "otlp-listen",
        "prometheus",
        "pod-metrics",
        "config",
        "log",
    ],
    subcommand_flags: &[
        (
            "statsd_exporter",
            &[
                "web.listen-address",
                "statsd.listen-udp",
                "statsd.listen-tcp",
                "statsd.mapping-config",
                "check-config",
                "series-max",
            ],
        ),
        (
            "jmx_exporter",
            &["naming", "jvm-metrics", "scrape-timeout", "log"],
        ),
    ],
    rare_commands: &[],
    groups: &[
        (
            "Inputs",
            &[
                "statsd-listen",
                "otlp-listen",
                "prometheus",
                "replicas",
                "pod-metrics",
                "pod-expect",
            ],
        ),
        (
            "Metrics endpoint",
            &[
                "listen",
                "metrics-path",
                "lifecycle",
                "connections-max",
                "await-scrape",
            ],
        ),
        ("JMX", &["naming", "jvm-metrics"]),
        (
            "Limits of pushed inputs",
            &[
                "series-max",
                "family-series-max",
                "series-bytes-max",
                "label-bytes-max",
                "overflow",
            ],
        ),
        (
            "Limits of scraped inputs",
            &[
                "scrape-timeout",
                "scrape-timeout-max",
                "scrape-margin",
                "stale-max",
                "body-bytes-max",
                "pulled-series-max",
                "target-sessions-max",
                "target-scrapes-max",
            ],
        ),
    ],
};

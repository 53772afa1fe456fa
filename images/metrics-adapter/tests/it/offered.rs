//! Keeps everything on which users of released versions rely.

use testing::offered::Offered;

const PROGRAM: &str = env!("CARGO_BIN_EXE_metrics-adapter");

#[test]
fn keys_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_keys("--config", "adapter.yml");
    offered.add_keys("--mapping", "mapping.yml");
    offered.add_keys("--rules", "rules.yml");
    offered.add_schema("metrics-adapter");
    offered.add_schema("statsd-mapping");
    offered.add_schema("jmx-rules");
    offered.compare("keys.txt");
}

#[test]
fn exit_codes_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    let mapping = offered.dir().join("mapping.yml");
    let mapping = format!("--statsd.mapping-config={}", mapping.display());
    for (when, arguments) in [
        (
            "the configuration file is missing",
            &["check", "--config", "/nowhere"][..],
        ),
        (
            "no process answers the health check",
            &["healthcheck", "--probe-addr", "127.0.0.1:1"],
        ),
        (
            "--check-config finds a good mapping",
            &["statsd_exporter", "--check-config", &mapping],
        ),
        (
            "jmx_exporter finds no rules file",
            &["jmx_exporter", "127.0.0.1:0", "/nowhere"],
        ),
    ] {
        offered.add_exit(when, arguments);
    }
    offered.compare("exit-codes.txt");
}

//! The command lines, as the built binary takes them.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;

use testing::{Child, Signal, child, free_address, wait};

use crate::support::adapter::{Adapter, command, get, run};

fn written(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn refusal(args: &[&str]) -> String {
    let output = run(args);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{args:?}: {stderr}");
    stderr
}

#[test]
fn statsd_has_several_addresses_without_a_file() {
    let output = run(&["--statsd-listen", ":8125,:9125", "check"]);
    let printed = String::from_utf8(output.stdout).unwrap();
    for address in ["udp :8125", "udp :9125", "tcp :8125", "tcp :9125"] {
        assert!(printed.contains(address), "{printed}");
    }
    assert!(refusal(&["--statsd-listen", "nowhere"]).contains("[HOST]:PORT"));
}

#[test]
fn an_error_in_a_file_is_reported_with_line_and_key() {
    let dir = tempfile::tempdir().unwrap();
    written(dir.path(), "map.yml", "mappings:\n- match: a.b\n  nam: x\n");
    written(dir.path(), "rules.yml", "rules:\n- pattern: \"a(\"\n");
    let table: [(&str, &[&str]); 24] = [
        ("inputs: 7", &["own.yml:1", "inputs", "found `7`", "a list"]),
        (
            "inputs:\n- udp: :1",
            &["own.yml:2", "inputs[0].type", "statsd, graphite, otlp, jmx"],
        ),
        (
            "inputs:\n- type: snmp",
            &["inputs[0].type", "found `snmp`", "jolokia or json"],
        ),
        (
            "inputs:\n- type: statsd",
            &["inputs[0]", "udp, tcp or unixgram"],
        ),
        (
            "inputs:\n- type: statsd\n  udp: 9125",
            &["own.yml:3", "inputs[0].udp", "`9125`"],
        ),
        (
            "inputs:\n- type: statsd\n  udp: :1\n  upd: :2",
            &["inputs[0]", "found `upd`", "one of"],
        ),
        (
            "inputs:\n- type: statsd\n  udp: :1\n  relay: x",
            &["relay", "udp://HOST:PORT"],
        ),
        (
            "inputs:\n- type: statsd\n  udp: :1\n  mapping: map.yml",
            &["map.yml:3", "nam"],
        ),
        (
            "inputs:\n- type: statsd\n  udp: :1\n  mapping: no.yml",
            &["no.yml", "reading the file"],
        ),
        (
            "inputs:\n- type: statsd\n  udp: :1\n  dialects: [x]",
            &["dialects", "signalfx"],
        ),
        ("inputs:\n- type: jmx", &["inputs[0]", "target is missing"]),
        (
            "inputs:\n- type: jmx\n  target: x:y",
            &["inputs[0].target", "found `x:y`", "HOST:PORT"],
        ),
        (
            "inputs:\n- type: jmx\n  rules: rules.yml\n  target: a:1",
            &["rules.yml:2", "pattern"],
        ),
        ("inputs:\n- type: attach", &["inputs[0]", "pid or command"]),
        (
            "inputs:\n- type: attach\n  command: \"(\"",
            &["command", "a regular expression"],
        ),
        (
            "inputs:\n- type: json\n  url: ftp://x",
            &["inputs[0].url", "http:// or https://"],
        ),
        (
            "inputs:\n- type: jmx\n  target: a:1\n  username: u",
            &["belong together"],
        ),
        ("listen: \"9102\"", &["listen", "[HOST]:PORT"]),
        (
            "lisen: \":1\"",
            &["own.yml:1", "lisen", "did you mean listen?"],
        ),
        (
            "limits:\n  series-max: 0",
            &["own.yml:2", "series-max", "found `0`"],
        ),
        (
            "limits:\n  cats: 1",
            &["limits", "found `cats`", "series-max"],
        ),
        ("targets: [a]", &["targets", "host:port"]),
        (
            "modules:\n  a:\n    type: attach",
            &["modules.a.type", "jmx, jolokia or json"],
        ),
        (
            "web:\n  users:\n  - name: a",
            &["web.users[0]", "expected password"],
        ),
    ];
    for (text, parts) in table {
        let own = written(dir.path(), "own.yml", text);
        let output = run(&["--config", &own, "check"]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{text}: {said}");
        assert_eq!(said.trim_end().lines().count(), 1, "{text}: {said}");
        for part in parts {
            assert!(said.contains(part), "{text}: {part} is missing in {said}");
        }
    }
}

#[test]
fn errors_do_not_show_possible_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let secret = "hush7";
    for line in [
        "url: http://admin:hush7@a.test/m",
        "url: http://hush7@a.test",
        "url: ftp://admin:hush7@a.test/m",
        "url: \"http://a.test/ ?token=hush7\"",
        "url: http://?token=hush7",
        "url: http://a.test\n  headers: {Authorization: \"Bearer hush7\\nx\"}",
        "url: http://a.test\n  headers: {Authorization: [hush7]}",
    ] {
        let own = written(
            dir.path(),
            "own.yml",
            &format!("inputs:\n- type: json\n  {line}\n"),
        );
        let said = refusal(&["--config", &own, "check"]);
        assert!(
            said.contains("inputs[0]") && !said.contains(secret),
            "{line}: {said}"
        );
    }
}

#[test]
fn an_address_that_is_configured_twice_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let inputs = "inputs:\n- {type: statsd, udp: \":9125\"}\n- {type: graphite, udp: \":9125\"}\n";
    let own = written(dir.path(), "own.yml", inputs);
    let expected = "the UDP address :9125 is configured twice";
    assert!(refusal(&["--config", &own, "check"]).contains(expected));
    assert!(refusal(&["--config", &own]).contains(expected));
    let flags = ["statsd_exporter", "--statsd.listen-tcp=:9102"];
    assert!(refusal(&flags).contains("the TCP address :9102 is configured twice"));
}

#[test]
fn a_rules_file_without_an_address_is_only_good_for_a_java_agent() {
    let dir = tempfile::tempdir().unwrap();
    let rules = written(dir.path(), "rules.yml", "rules: []\n");
    let expected = "hostPort or jmxUrl is missing";
    assert!(refusal(&["jmx_exporter", ":0", &rules]).contains(expected));
    let check = run(&["check", "--rules", &rules]);
    let printed = String::from_utf8(check.stdout).unwrap();
    assert_eq!(check.status.code(), Some(0), "{printed}");
    assert!(
        printed.contains("warning: ") && printed.contains(expected),
        "{printed}"
    );
}

#[test]
fn errors_in_the_command_line_of_an_original_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let rules = written(dir.path(), "rules.yml", "lowercaseOutputName: true\n");
    let map = written(
        dir.path(),
        "map.yml",
        "mappings:\n- match: \"a.*.\"\n  name: x\n",
    );
    let none = [
        "statsd_exporter",
        "--statsd.listen-udp=",
        "--statsd.listen-tcp",
        "",
    ];
    assert!(refusal(&none).contains("at least one"));
    let table: [(&[&str], &str); 7] = [
        (
            &["statsd_exporter", "--statsd.listen-udp=x"],
            "--statsd.listen-udp: found `x`",
        ),
        (
            &["statsd_exporter", "--web.listen-address="],
            "--web.listen-address",
        ),
        (
            &["statsd_exporter", "--statsd.mapping-config", &map],
            "map.yml:2",
        ),
        (
            &["statsd_exporter", "--statsd.cache-type=fifo"],
            "statsd.cache-type",
        ),
        (&["statsd_exporter", "--no-such-flag"], "--no-such-flag"),
        (
            &["jmx_exporter", "9404", "/nonexistent.yml"],
            "/nonexistent.yml: reading the file",
        ),
        (
            &["jmx_exporter", "9404", &rules],
            "hostPort or jmxUrl is missing",
        ),
    ];
    for (args, part) in table {
        let said = refusal(args);
        assert!(said.contains(part), "{args:?}: {said}");
    }
    assert!(refusal(&["jmx_exporter", "host:port", &rules]).contains("rules.yml"));
}

#[test]
fn valid_but_suspicious_settings_give_warnings() {
    let dir = tempfile::tempdir().unwrap();
    let map = "defaults:\n  ttl: 30\nmappings:\n- match: a.*\n  name: a\n\
               - match: a.b\n  name: b\n  labels: {who: $2}\n";
    let map = written(dir.path(), "map.yml", map);
    let mapped = [
        "map.yml:2: `ttl: 30` has no unit and means nanoseconds; write `30s` for seconds",
        "map.yml:6: `$2` is always empty: `match` has no such part",
        "map.yml:6: `a.b` never matches: `a.*` in line 4 takes precedence for the same names",
    ];
    let rules = "hostPort: a:1\nlowercaseOutputNames: true\nrules:\n\
                 - patern: x\n- pattern: x\n  name: $1\n  type: COUNTR\n";
    let rules = written(dir.path(), "rules.yml", rules);
    let ruled = [
        "rules.yml:2: lowercaseOutputNames: ",
        "rules.yml:4: rules[0].patern: ",
        "rules.yml:5: rules[1].name: ",
        "rules.yml:5: rules[1].type: found `COUNTR`, expected COUNTER, GAUGE or UNTYPED",
    ];
    let inputs = "inputs:\n- {type: statsd, udp: \":1\", mapping: map.yml}\n\
                  - {type: graphite, udp: \":2\", mapping: map.yml}\n";
    let pushed = written(dir.path(), "pushed.yml", inputs);
    let inputs = "inputs:\n- {type: jmx, rules: rules.yml}\n\
                  - {type: json, url: \"http://a\", mapping: map.yml}\n";
    let pulled = written(dir.path(), "pulled.yml", inputs);
    let modules = "modules:\n  a: {type: jmx, rules: rules.yml}\n\
                   \u{20} b: {type: json, mapping: map.yml}\ntargets: [\"a:1\"]\n";
    let modules = written(dir.path(), "modules.yml", modules);
    let both = [&ruled[..], &mapped].concat();
    let table: [(&[&str], &[&str]); 7] = [
        (&["check", "--mapping", &map], &mapped),
        (
            &[
                "statsd_exporter",
                "--check-config",
                "--statsd.mapping-config",
                &map,
            ],
            &mapped,
        ),
        (&["check", "--rules", &rules], &ruled),
        (&["--config", &pushed, "check"], &[mapped, mapped].concat()),
        (&["--config", &pulled, "check"], &both),
        (&["--config", &modules, "check"], &both),
        (&["check"], &[]),
    ];
    for (args, warnings) in table {
        let output = run(args);
        let said = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(0), "{args:?}: {said}");
        let found: Vec<&str> = said
            .lines()
            .filter_map(|line| line.strip_prefix("warning: "))
            .collect();
        assert_eq!(found.len(), warnings.len(), "{args:?}: {said}");
        for (found, warning) in found.iter().zip(warnings) {
            assert!(
                found.contains(warning),
                "{args:?}: {found} instead of {warning}"
            );
        }
    }
}

#[test]
fn every_flag_of_statsd_exporter_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    let map = written(
        dir.path(),
        "map.yml",
        "mappings:\n- match: a.b\n  name: x\n",
    );
    let flags = [
        "statsd_exporter",
        "--web.listen-address=:0",
        "--web.telemetry-path",
        "/m",
        "--web.enable-lifecycle",
        "--statsd.listen-udp=:0",
        "--statsd.listen-tcp=:0",
        "--statsd.listen-unixgram=",
        "--statsd.unixsocket-mode=700",
        "--statsd.mapping-config",
        &map,
        "--statsd.read-buffer=1048576",
        "--statsd.cache-size=5",
        "--statsd.cache-type=random",
        "--statsd.event-queue-size=1",
        "--statsd.event-flush-threshold=1",
        "--statsd.event-flush-interval=1s",
        "--statsd.udp-packet-queue-size=1",
        "--statsd.parse-dogstatsd-tags",
        "--no-statsd.parse-influxdb-tags",
        "--no-statsd.parse-librato-tags",
        "--no-statsd.parse-signalfx-tags",
        "--statsd.relay.address=localhost:9",
        "--statsd.relay.packet-length=1000",
        "--debug.dump-fsm=/tmp/x",
        "--log.level=debug",
        "--log.format=json",
        "--check-config",
    ];
    let output = run(&flags);
    assert_eq!(
        output.status.code(),
        Some(0),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(stdout.contains("the configuration is valid"), "{stdout}");
    assert!(stdout.contains("rules: 1"), "{stdout}");
}

#[test]
fn a_file_of_the_agent_is_checked_as_well() {
    let dir = tempfile::tempdir().unwrap();
    let rules = written(dir.path(), "agent.yml", "lowercaseOutputNam: true\n");
    let output = run(&["check", "--rules", &rules]);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(0), "{said}");
    assert!(
        said.contains("agent.yml:1: lowercaseOutputNam: has no effect"),
        "{said}"
    );
}

#[test]
fn flags_of_all_images_are_taken_behind_the_names_of_the_originals() {
    let dir = tempfile::tempdir().unwrap();
    let rules = written(dir.path(), "rules.yml", "hostPort: 127.0.0.1:1\n");
    let shared = [
        "--admin-addr",
        "127.0.0.1:0",
        "--probe-addr=127.0.0.1:0",
        "--grace=7s",
    ];
    let statsd = [
        "statsd_exporter",
        "--web.listen-address=127.0.0.1:0",
        "--statsd.listen-tcp=",
    ];
    let statsd = [&statsd[..], &["--statsd.listen-udp=127.0.0.1:0"], &shared].concat();
    let jmx = [&["jmx_exporter"], &shared[..], &["127.0.0.1:0", &rules]].concat();
    for args in [statsd, jmx] {
        let mut started = command(&args);
        // In use, so that it would not start if the flags were not followed.
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = taken.local_addr().unwrap().to_string();
        started.env("METRICS_ADAPTER_PROBE_ADDR", &taken);
        started.env("METRICS_ADAPTER_ADMIN_ADDR", &taken);
        let adapter = Adapter::start(started);
        let config = get(adapter.admin, "/mgmt/v1/config", &[]).json();
        assert_eq!(config["values"]["grace"]["value"], "7s", "{args:?}");
    }
}

#[test]
fn help_lists_the_subcommands() {
    let help = String::from_utf8(run(&["--help"]).stdout).unwrap();
    for line in [
        "check            Validate the configuration without starting: exit code 0 if valid, 2 if not",
        "statsd_exporter  Replace statsd_exporter: take its flags and its mapping file",
        "jmx_exporter     Replace the standalone jmx_exporter: take its arguments and its rules file",
    ] {
        assert!(help.contains(line), "{help}");
    }
}

#[test]
fn help_and_version_are_printed() {
    for args in [
        &["--help"][..],
        &["statsd_exporter", "--help"],
        &["jmx_exporter", "--help"],
        &["--version"],
        &["statsd_exporter", "--version"],
    ] {
        let output = run(args);
        assert_eq!(output.status.code(), Some(0), "{args:?}");
        assert!(!output.stdout.is_empty(), "{args:?}");
    }
}

#[test]
fn a_link_of_the_originals_name_stands_for_the_subcommand() {
    let mut linked = command(&["--check-config", "--statsd.listen-tcp="]);
    linked.arg0("/usr/local/bin/statsd_exporter");
    let output = linked.output().unwrap();
    assert_eq!(
        output.status.code(),
        Some(0),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(
        String::from_utf8(output.stdout)
            .unwrap()
            .contains("statsd: udp :9125; rules: 0")
    );
    let mut linked = command(&["9404", "/nonexistent.yml"]);
    linked.arg0("jmx_exporter");
    let said = String::from_utf8(linked.output().unwrap().stderr).unwrap();
    assert!(said.contains("/nonexistent.yml"), "{said}");
}

#[test]
fn shared_flags_come_before_the_subcommand_or_from_variables() {
    let mut started = command(&[
        "--grace",
        "1s",
        "--series-max",
        "7",
        "statsd_exporter",
        "--web.listen-address=127.0.0.1:0",
        "--statsd.listen-udp=127.0.0.1:0",
        "--statsd.listen-tcp=",
    ]);
    started.env("METRICS_ADAPTER_FAMILY_SERIES_MAX", "3");
    let mut adapter = Adapter::start(started);
    let config = get(adapter.admin, "/mgmt/v1/config", &[]).json();
    let value = |name: &str| config["values"][name]["value"].as_str().unwrap().to_owned();
    assert_eq!(value("series-max"), "7");
    assert_eq!(value("family-series-max"), "3");
    adapter.child.signal(Signal::SIGTERM);
    assert_eq!(adapter.child.end().code(), Some(0));
}

#[test]
fn without_a_configuration_it_is_a_statsd_sidecar() {
    let output = run(&["check"]);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!(
        stdout.contains("statsd: udp :9125, tcp :9125; rules: 0"),
        "{stdout}"
    );
    assert!(stdout.contains("endpoint: :9102/metrics"), "{stdout}");
}

#[test]
fn a_port_in_use_is_named() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let output = run(&["--listen", &addr]);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert!(stderr.contains(&format!("listen on {addr}")), "{stderr}");
    // A file exists already at the path of the socket.
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(b"x").unwrap();
    let path = file.path().display().to_string();
    let flags = [
        "statsd_exporter",
        "--web.listen-address=127.0.0.1:0",
        "--statsd.listen-udp=",
    ];
    let flags = [
        &flags[..],
        &["--statsd.listen-tcp=", "--statsd.listen-unixgram", &path],
    ]
    .concat();
    let output = run(&flags);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8(output.stderr).unwrap().contains(&path));
}

/// As `statsd_exporter` and `jmx_exporter` can, which open no ports beside their page.
#[test]
fn two_adapters_in_one_pod_do_not_conflict_on_the_management_ports() {
    let start = || {
        let page = format!("--web.listen-address={}", free_address());
        let args = [
            "--log-format=json",
            "statsd_exporter",
            "--statsd.listen-udp=",
            "--statsd.listen-tcp=127.0.0.1:0",
            &page,
        ];
        Child::start(child::command(env!("CARGO_BIN_EXE_metrics-adapter"), &args))
    };
    let first = start();
    first.logged("the management interface is listening");
    let second = start();
    second.logged("the port is in use by another process; listening on a free one instead");
    // The logged address is `[::]`, which a machine without IPv6 on loopback cannot connect to.
    let probe = ([127, 0, 0, 1], second.address("probe").port()).into();
    wait::until("the second is ready", || {
        testing::http::get(probe, "/readyz").is_ok_and(|response| response.status == 200)
    });
}

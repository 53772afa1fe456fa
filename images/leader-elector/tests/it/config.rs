//! Tests of the command line.

use std::process::{Command, Output};

/// Runs `check` with these flags and variables, in an otherwise empty environment.
fn check(flags: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leader-elector"));
    command.env_clear().envs(variables.iter().copied());
    command
        .args(flags.split_whitespace())
        .arg("check")
        .output()
        .unwrap()
}

fn refusal(flags: &str) -> String {
    let output = check(flags, &[]);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{flags}: {stderr}");
    stderr
}

fn help(words: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leader-elector"));
    String::from_utf8(command.args(words).output().unwrap().stdout).unwrap()
}

#[test]
fn help_of_exec_describes_http_as_the_sidecars_address() {
    let exec = help(&["exec", "-h"]);

    assert!(exec.contains("Address of the sidecar's HTTP API"), "{exec}");
    assert!(help(&["-h"]).contains("Listen address of the HTTP API"));
}

#[test]
fn help_lists_the_backends_once() {
    let long = help(&["--help"]);
    let (_, rest) = long.split_once("--backend <BACKEND>").unwrap();
    let (entry, _) = rest.split_once("--mode <MODE>").unwrap();

    assert_eq!(entry.matches("kubernetes").count(), 1, "{entry}");
}

#[test]
fn check_summarizes_a_valid_configuration() {
    let output = check("--id a --peers a=localhost:4041 --election one,two", &[]);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(0), "{stdout}");
    assert!(stdout.contains("id: a, elections: 2"), "{stdout}");
}

#[test]
fn check_reports_an_invalid_value_with_exit_code_2() {
    let wrong = [
        ("--backend single --id a --ttl 5", "--ttl"),
        ("--backend single --id a --ttl 10ms", "--ttl: found `10ms`"),
        ("--id a", "--peers: the members are unknown"),
        ("--id a --peers a=a:1,b=b:1", "--peer-secret-file"),
        (
            "--backend single --id a --http 0.0.0.0:4040",
            "--http-token-file",
        ),
        (
            "--backend single --id a --tick 1s",
            "--tick: is used only with --backend raft",
        ),
        ("--backend etcd --id a", "--etcd-endpoints"),
        ("--backend kubernetes --id a", "--kubernetes-url"),
    ];
    for (flags, part) in wrong {
        let message = refusal(flags);
        assert!(message.contains(part), "{flags}: {message}");
    }
}

/// Errors that a start would only find when it reads these files.
#[test]
fn files_that_stop_a_start_are_found_by_check_and_named() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let pem = "-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n";
    let pem = path("broken.pem", pem);
    let yaml = path("broken.yaml", "{{{");
    let context = "current-context: missing\ncontexts: []\nclusters: []\nusers: []\n";
    let context = path("missing-context.yaml", context);
    let peers = "--id a --peers a=a:1,b=b:2,c=c:3";
    let url = "https://127.0.0.1:1";
    let wrong = [
        format!("{peers} --peer-cert {pem} --peer-key {pem} --peer-ca {pem}"),
        format!("--backend etcd --etcd-endpoints {url} --etcd-ca {pem}"),
        format!("--backend kubernetes --kubernetes-url {url} --kubernetes-ca {pem}"),
        format!("--backend kubernetes --kubeconfig {yaml}"),
        format!("--backend kubernetes --kubeconfig {context}"),
        format!("--id a --peers a=a:1 --data-dir {pem}"),
        format!("--id a --peers a=a:1 --data-dir {pem}/below/it"),
        "--backend single --admin-token-file /missing".to_owned(),
    ];
    for flags in wrong {
        let checked = refusal(&flags);
        let file = flags.rsplit(' ').next().unwrap();
        assert!(checked.contains(file), "{flags}: {checked}");

        let mut command = Command::new(env!("CARGO_BIN_EXE_leader-elector"));
        command.env_clear().args(flags.split_whitespace());
        command.args(["--http=127.0.0.1:0", "--probe-addr=127.0.0.1:0"]);
        command.arg("--admin-addr=127.0.0.1:0");
        if flags.contains("--peers") {
            command.arg("--peer-listen=127.0.0.1:0");
        }
        let output = command.output().unwrap();
        let started = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{flags}: {started}");
        let reason = checked.trim().strip_prefix("leader-elector: ").unwrap();
        let escaped = reason.replace('"', "\\\"").replace('\n', "\\n");
        assert!(
            started.contains(reason) || started.contains(&escaped),
            "check says {reason:?}, and a start says {started}"
        );
    }
}

#[test]
fn a_data_directory_that_cannot_be_written_is_a_warning_of_check() {
    // Even root cannot create a file in `/proc/sys`.
    for (directory, warns) in [("/proc/sys/leader-elector", true), ("missing/data", false)] {
        let flags = format!("--id a --peers a=a:1 --data-dir {directory}");
        let output = check(&flags, &[]);
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(0), "{stdout}");
        assert_eq!(stdout.contains(directory), warns, "{stdout}");
    }
}

#[test]
fn variables_stand_for_flags() {
    let single = ("LEADER_ELECTOR_BACKEND", "single");
    let output = check("", &[single, ("POD_NAME", "pod-7")]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("id: pod-7"));
    let output = check("", &[single, ("LEADER_ELECTOR_TTL", "10ms")]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("LEADER_ELECTOR_TTL: found `10ms`"));
}

#[test]
fn the_kubernetes_leader_electors_command_line_is_taken() {
    let theirs = "--election=example --id=me --ttl=10s --http=localhost:4040 \
                  --election-namespace=default --use-cluster-credentials";
    let output = check(&format!("{theirs} --backend single"), &[]);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(stdout.matches("warning: ").count(), 2, "{stdout}");
    let cluster = [
        ("KUBERNETES_SERVICE_HOST", "10.0.0.1"),
        ("KUBERNETES_SERVICE_PORT", "443"),
    ];
    let output = check(&format!("{theirs} --backend kubernetes"), &cluster);
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert_eq!(
        (output.status.code(), stdout.contains("warning: ")),
        (Some(0), false),
        "{stdout}"
    );
}

//! Tests that nothing is lost, deleted or disclosed without any optional setting.

use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Output;
use std::time::{Duration, Instant};

use testing::{Child, Signal, child, wait};

use crate::harness::Rig;

const BINARY: &str = env!("CARGO_BIN_EXE_log-sidecar");

fn printed(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Replaces the rig's configuration by the one that `--store` stands for.
fn use_short_form(rig: &Rig) {
    let store = format!("--store=file://{}", rig.path("store").display());
    let state = format!("--state-dir={}", rig.state().display());
    let check = child::command(BINARY, &["check", &store, &state]).output();
    let logs = format!("\"{}/", rig.logs().display());
    let text = printed(check.unwrap()).replace("\"/logs/", &logs);
    fs::write(rig.config(), text).unwrap();
}

fn compressed(bytes: &[u8]) -> Vec<u8> {
    zstd::encode_all(bytes, 1).unwrap()
}

#[test]
fn the_short_form_saves_every_text_file_and_names_the_others() {
    let rig = Rig::new("");
    use_short_form(&rig);
    let utf16 = "\u{feff}wide\n".encode_utf16().flat_map(u16::to_le_bytes);
    let heap = [&b"JAVA PROFILE 1.0.2\0"[..], &[0, 0, 0, 8, 1].repeat(50)].concat();
    let files = [
        ("catalina.out", b"tomcat\n".to_vec()),
        ("web/access_log", b"apache \xe4\n".to_vec()),
        ("web/error_log.1.zst", compressed(b"rotated\n")),
        (
            "truncated.out",
            [&[0; 20_000][..], b"after a hole\n"].concat(),
        ),
        ("windows.txt", utf16.collect()),
        ("odd.log", b"\x01\x02\x03 named\n".to_vec()),
        (".hidden", b"hidden\n".to_vec()),
        ("java.hprof", heap.clone()),
        ("java.hprof.zst", compressed(&heap)),
    ];
    fs::create_dir_all(rig.logs().join("web")).unwrap();
    for (name, bytes) in files {
        fs::write(rig.logs().join(name), bytes).unwrap();
    }
    let _socket = std::os::unix::net::UnixListener::bind(rig.logs().join("php.sock")).unwrap();
    rig.drain();

    let saved = rig.run(&["cat", "--with-source"]).stdout;
    let saved = String::from_utf8_lossy(&saved).replace('\0', "");
    for line in [
        "logs catalina.out: tomcat",
        "logs web/access_log: apache",
        "logs web/error_log.1.zst: rotated",
        "after a hole",
        "wide",
        "named",
    ] {
        assert!(saved.contains(line), "{line} is not in {saved}");
    }
    assert!(
        !saved.contains("hidden") && !saved.contains("JAVA"),
        "{saved}"
    );
    let status = printed(rig.run(&["status"]));
    let named = status.lines().filter(|line| line.starts_with("not text: "));
    let names = named.map(|line| line.rsplit('/').next().unwrap());
    assert!(
        names.eq(["java.hprof", "java.hprof.zst", "php.sock"]),
        "{status}"
    );
}

#[test]
fn an_empty_file_is_judged_when_it_has_content() {
    let rig = Rig::new("");
    use_short_form(&rig);
    rig.write("first.log", "first\n");
    let [mut log, mut dump] =
        ["access_log", "core"].map(|name| fs::File::create(rig.logs().join(name)).unwrap());
    let sidecar = rig.start();

    dump.write_all(&b"\x7fELF\x02\x01\x01\n".repeat(100))
        .unwrap();
    log.write_all(b"request\n").unwrap();
    assert_eq!(rig.stop(sidecar), 0);
    assert_eq!(printed(rig.run(&["cat"])), "first\nrequest\n");
}

#[test]
fn a_stopped_sidecar_retries_for_longer_than_the_default_grace_period() {
    let rig = Rig::new("");
    rig.write("app.log", "last words\n");
    // No object can be created below a file.
    fs::create_dir_all(rig.path("store")).unwrap();
    let obstacle = rig.path("store/web");
    fs::write(&obstacle, "").unwrap();
    let mut command = rig.command(&["run", "--probe-addr=:0"]);
    command.env("LOG_SIDECAR_ADMIN_ADDR", "127.0.0.1:0");
    command.env_remove("LOG_SIDECAR_GRACE");
    let mut sidecar = Child::start(command);
    wait::until("the log is followed", || {
        sidecar.log().concat().contains("following logs")
    });

    sidecar.signal(Signal::SIGTERM);
    let signalled = Instant::now();
    wait::until("the default of --grace is over", || {
        assert!(sidecar.is_running());
        signalled.elapsed() > Duration::from_secs(26)
    });
    fs::remove_file(obstacle).unwrap();
    assert_eq!(sidecar.end().code(), Some(0));
    assert_eq!(rig.text(), "last words\n");
}

#[test]
fn prune_refuses_minutes_and_a_stream_that_matches_a_neighbour() {
    let rig = Rig::new("cut: {idle: 1ms}");
    rig.write("app.log", "line\n");
    rig.drain();
    let refusal = |args: &[&str]| {
        let output = rig.run(args);
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert_eq!(rig.text(), "line\n");
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(refusal(&["prune", "--keep=6m"]).contains("180d"));

    let text = fs::read_to_string(rig.config()).unwrap();
    let text = text.replace("stream: web", "stream: '{service}'");
    fs::write(rig.config(), text.replace("*.log", "{service}.log")).unwrap();
    let message = refusal(&["prune", "--keep=1ms"]);
    assert!(
        message.contains("--all-streams") && !message.contains("foreign"),
        "{message}"
    );

    wait::until("--all-streams deletes the log", || {
        printed(rig.run(&["prune", "--keep=1ms", "--all-streams"]));
        rig.objects().is_empty()
    });
}

#[test]
fn every_object_decompresses_to_lines_and_an_unfinished_line_does_not_wait() {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.write("app.log", "whole\nunfinished");
    let sidecar = rig.start();
    rig.until_saved(16);
    fs::remove_file(rig.logs().join("app.log")).unwrap();
    assert_eq!(rig.stop(sidecar), 0);

    let objects = rig.objects();
    assert!(
        objects.keys().any(|key| key.ends_with("/seal.zst")),
        "{:?}",
        objects.keys()
    );
    let contents = objects
        .values()
        .flat_map(|it| zstd::decode_all(&it[..]).unwrap());
    assert_eq!(Vec::from_iter(contents), b"whole\nunfinished");
}

#[test]
fn an_object_in_a_directory_has_no_more_readers_than_its_log() {
    let rig = Rig::new("");
    rig.configure("**/*.log");
    let set_mode = |name: &str, mode| {
        fs::set_permissions(rig.logs().join(name), Permissions::from_mode(mode)).unwrap();
    };
    fs::create_dir_all(rig.logs().join("closed")).unwrap();
    set_mode("", 0o755);
    set_mode("closed", 0o700);
    // Each log has the permissions that its object may give to the group and to others.
    for (name, mode, expected) in [
        ("all.log", 0o644, "44"),
        ("group.log", 0o640, "40"),
        ("owner.log", 0o600, "00"),
        ("closed/all.log", 0o644, "00"),
    ] {
        rig.write(name, &format!("{expected} {name}\n"));
        set_mode(name, mode);
    }
    let wrapper = ["sh", "-c", r#"umask 022; exec "$@""#, "sh"];
    printed(
        child::through(&wrapper, &rig.command(&["drain"]))
            .output()
            .unwrap(),
    );

    let objects = rig.objects();
    assert_eq!(objects.len(), 4);
    for (key, object) in objects {
        let line = String::from_utf8(zstd::decode_all(&object[..]).unwrap()).unwrap();
        let mode = rig.path("store").join(key).metadata().unwrap().mode();
        assert_eq!(format!("{:02o}", mode & 0o77), line[..2], "{line}");
    }
}

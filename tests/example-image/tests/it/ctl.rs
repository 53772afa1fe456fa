//! Tests `ctl` and the admin interface with input that other tools have stumbled over.

use std::process::{Command, Stdio};

use testing::server::Server;
use testing::wait::until;
use testing::{Child, Signal, child, free_address, http};

use crate::process::program;

/// The example image, and its admin address.
fn start() -> (Child, String) {
    let admin = free_address().to_string();
    let child = Child::start(child::command(
        program(),
        &["--probe-addr=127.0.0.1:0", "--admin-addr", &admin],
    ));
    until("the image is ready", || {
        http::get(admin.parse().unwrap(), "/readyz").is_ok_and(|it| it.status == 200)
    });
    (child, admin)
}

fn ctl(admin: &str, words: &[&str]) -> Command {
    child::command(program(), &[&["ctl", "--url", admin], words].concat())
}

#[test]
fn an_unexpected_response_does_not_overwrite_the_output_file() {
    let proxy = Server::start(|_| (200, "<html>please log in</html>".to_owned()));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "a good backup").unwrap();
    let path = file.path().to_str().unwrap();
    for words in [["state", "save", path], ["profile", "-o", path]] {
        let output = ctl(&proxy.address.to_string(), &words).output().unwrap();
        assert_eq!(output.status.code(), Some(69), "{output:?}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "a good backup");
    }
}

#[test]
fn an_interrupted_command_leaves_no_file_and_no_pause() {
    let (_image, admin) = start();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cpu");
    let mut profile = Child::start(ctl(
        &admin,
        &["profile", "--seconds=60", "-o", file.to_str().unwrap()],
    ));
    until("the profile has begun", || !profile.log().is_empty());
    profile.signal(Signal::SIGINT);
    assert_eq!(profile.end().code(), Some(130));
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);

    // The standard input of this command stays open and empty.
    let _restore = Child::start(ctl(&admin, &["state", "restore", "-"]));
    let status = || {
        http::get(admin.parse().unwrap(), "/mgmt/v1/status")
            .unwrap()
            .json()
    };
    let connections = || {
        let page = http::get(admin.parse().unwrap(), "/mgmt/v1/network")
            .unwrap()
            .json();
        page["tcp"][0]["connections"].as_u64()
    };
    until("the upload is under way", || connections() >= Some(2));
    assert_eq!(status()["lifecycle"]["state"], "running");
}

#[test]
fn a_drained_process_takes_a_state_and_stays_drained() {
    let (_image, admin) = start();
    assert!(ctl(&admin, &["drain"]).output().unwrap().status.success());
    let mut save = ctl(&admin, &["state", "save", "-"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let restore = ctl(&admin, &["state", "restore", "-"])
        .stdin(save.stdout.take().unwrap())
        .output()
        .unwrap();
    assert!(
        save.wait().unwrap().success() && restore.status.success(),
        "{restore:?}"
    );
    let lifecycle = http::get(admin.parse().unwrap(), "/mgmt/v1/lifecycle").unwrap();
    assert_eq!(lifecycle.json()["state"], "draining");
}

#[test]
fn forms_browsers_and_pprof_get_responses_that_they_can_use() {
    let (_image, admin) = start();
    let get = |path: &str, header: (&str, &str)| {
        http::call(admin.parse().unwrap(), "GET", path, &[header], "").unwrap()
    };

    assert_eq!(
        get("/mgmt/v1/logs?tail=&filter=", ("Accept", "*/*")).status,
        200
    );
    let threads = get("/mgmt/v1/threads?format=", ("Accept", "text/html,*/*"));
    assert!(threads.text().contains("management (thread"), "{threads:?}");
    let refusal = get(
        "/debug/pprof/profile?seconds=61",
        ("User-Agent", "Go-http-client/1.1"),
    );
    assert_eq!(refusal.header("x-go-pprof"), Some("1"));
    assert_eq!(
        refusal.text(),
        "seconds: expected a number from 0.001 to 60"
    );
    assert_eq!(
        get("/debug/pprof", ("Accept", "*/*")).header("location"),
        Some("pprof/")
    );
}

#[test]
fn a_backup_into_a_closed_pipe_is_a_failure() {
    let (_image, admin) = start();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);

    let mut save = ctl(&admin, &["state", "save", "-"]);
    let output = save.stdout(writer).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

#[test]
fn ctl_with_the_configuration_of_an_exited_process_does_not_reach_another_process() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("admin-addr: {}", free_address())).unwrap();
    let flags = [
        "--probe-addr=127.0.0.1:0",
        "--admin-addr=127.0.0.1:0",
        "--log-format=json",
    ];
    let Some(other) = Child::start_contained(&child::command(program(), &flags)) else {
        return;
    };
    other.logged("the management interface is listening");
    let exit_code = |words: &[&str]| {
        let command = child::command(program(), words);
        other.beside(&command).output().unwrap().status.code()
    };
    until("ctl finds the process", || {
        exit_code(&["ctl", "status"]) == Some(0)
    });

    let path = file.path().to_str().unwrap();
    assert_eq!(exit_code(&["--config", path, "ctl", "drain"]), Some(69));
}

#[test]
fn a_log_level_in_json_needs_no_content_type() {
    let (_image, admin) = start();
    let headers = [
        ("X-Mgmt", "1"),
        ("Content-Type", "application/x-www-form-urlencoded"),
    ];
    let body = r#"{"filter":"debug","for":"10m"}"#;

    let response = http::call(
        admin.parse().unwrap(),
        "PUT",
        "/mgmt/v1/log-level",
        &headers,
        body,
    );
    assert_eq!(response.unwrap().json()["filter"], "debug");
}

/// A save has no time limit of its own.
#[test]
fn a_save_times_out_on_a_process_that_is_stopped() {
    let (image, admin) = start();
    image.freeze();

    let save = ctl(&admin, &["state", "save"]);
    let output = child::through(&["timeout", "60"], &save).output().unwrap();
    assert_eq!(output.status.code(), Some(69), "{output:?}");
}

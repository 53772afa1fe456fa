//! The binary archives a log through a rotation, and reads it back.

use std::fs::{self, File};
use std::io::Write;

use testing::python::checked;
use testing::{Child, Signal, child, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_log-sidecar");
const CONFIG: &str = "
logs: [{stream: web, path: 'DIR/logs/*.log*'}]
store: {url: 'file://DIR/store'}
state: 'DIR/journal'
layout: lines
cut: {age: 200ms}
";

#[test]
fn a_rotated_log_is_archived_once_and_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let logs = dir.path().join("logs");
    fs::create_dir(&logs).unwrap();
    let config = dir.path().join("log-sidecar.yml");
    fs::write(&config, CONFIG.replace("DIR", dir.path().to_str().unwrap())).unwrap();
    let command = || child::image(BINARY, &["--config", config.to_str().unwrap()]);
    let archive =
        || checked(command().arg("cat")).map(|output| String::from_utf8(output.stdout).unwrap());

    let mut log = File::create(logs.join("app.log")).unwrap();
    log.write_all(b"first\n").unwrap();
    let mut sidecar = Child::start(command());
    wait::until("the first line is archived", || {
        archive().is_ok_and(|text| text == "first\n")
    });

    log.write_all(b"before the rotation\n").unwrap();
    drop(log);
    fs::rename(logs.join("app.log"), logs.join("app.log.1")).unwrap();
    fs::write(logs.join("app.log"), "after the rotation\n").unwrap();
    sidecar.signal(Signal::SIGTERM);
    assert_eq!(sidecar.end().code(), Some(0));

    fs::remove_dir_all(logs).unwrap();
    assert_eq!(
        archive().unwrap(),
        "first\nbefore the rotation\nafter the rotation\n"
    );
}

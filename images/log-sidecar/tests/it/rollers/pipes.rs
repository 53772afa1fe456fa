//! Programs that write their standard input to logs: `svlogd`, `multilog`, `rotatelogs` and `cronolog`.

use std::fs;

use testing::Signal;

use super::{Program, compare_program};
use crate::harness::{Rig, lines};

/// Matches `current`, and rotated logs such as `@4000000069493e2a.s`, but not svlogd's own `config`.
const LOGS: &str = "*[tsu]";

#[test]
fn svlogd() {
    compare_program(LOGS, |logs| {
        // Rotate after 4 KB, and keep 50 logs.
        fs::write(logs.join("config"), "s4096\nn50\n").unwrap();
        let mut svlogd = testing::needs::command("svlogd");
        svlogd.arg(logs);
        svlogd
    });
}

#[test]
fn svlogd_with_gzip() {
    compare_program(LOGS, |logs| {
        fs::write(logs.join("config"), "s4096\nn50\n!gzip\n").unwrap();
        let mut svlogd = testing::needs::command("svlogd");
        svlogd.arg(logs);
        svlogd
    });
}

#[test]
fn the_state_files_of_svlogd_are_not_reported_as_lost() {
    let rig = Rig::new("cut: {age: 100ms}");
    rig.configure("{current,newstate,@*}");
    fs::write(rig.logs().join("config"), "s4096\nn50\n!gzip\n").unwrap();
    let mut sidecar = rig.start();
    let mut svlogd = testing::needs::command("svlogd");
    svlogd.arg(rig.logs());
    let mut svlogd = Program::start(svlogd);
    svlogd.write(0..300);
    svlogd.finish();

    sidecar.signal(Signal::SIGTERM);
    assert!(sidecar.end().success());
    let log = sidecar.log().join("\n");
    assert!(!log.contains("lost"), "{log}");
    assert_eq!(rig.text(), lines(0..300));
}

#[test]
fn multilog() {
    compare_program(LOGS, |logs| {
        let mut multilog = testing::needs::command("multilog");
        multilog.args(["s4096", "n50"]).arg(logs);
        multilog
    });
}

/// rotatelogs names each log after the time at which it begins.
#[test]
fn rotatelogs_by_time() {
    compare_program("*.log", |logs| {
        let mut rotatelogs = testing::needs::command("rotatelogs");
        rotatelogs.arg(logs.join("access.%H-%M-%S.log")).arg("1");
        rotatelogs
    });
}

#[test]
fn rotatelogs_by_size() {
    compare_program("*.log*", |logs| {
        let mut rotatelogs = testing::needs::command("rotatelogs");
        rotatelogs.arg(logs.join("access.log")).arg("4K");
        rotatelogs
    });
}

/// rotatelogs writes to five logs in turn, and empties each before it writes to it again.
#[test]
fn rotatelogs_with_a_fixed_number_of_logs() {
    compare_program("*.log*", |logs| {
        let mut rotatelogs = testing::needs::command("rotatelogs");
        rotatelogs
            .args(["-n", "5"])
            .arg(logs.join("access.log"))
            .arg("4K");
        rotatelogs
    });
}

#[test]
fn cronolog() {
    compare_program("**/*.log", |logs| {
        let mut cronolog = testing::needs::command("cronolog");
        // A link leads to the log of this second.
        cronolog
            .arg("--link")
            .arg(logs.join("access.log"))
            .arg(logs.join("%Y/%m/%H-%M-%S.log"));
        cronolog
    });
}

//! Tests `--logs-dir`. The reference is what the program has printed.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, SystemTime};

use tempfile::{TempDir, tempdir};
use testing::wait::{until, until_some};
use testing::{Child, Signal, child, needs};

use crate::wrapped::{BINARY, Wrapped, read};

const LOST: &str = "container_init_log_lines_lost_total";
/// Prints the numbers of each range that it reads, such as `1 100`.
const COUNTER: &str = "while read range; do seq $range; done";

fn command_with(binary: &Path, logs: &Path, script: &str) -> Command {
    let mut command = child::command(binary, &["--interface=off", "--logs-dir"]);
    command.arg(logs).args(["--", "sh", "-c", script]);
    command.env("PATH", "/usr/bin:/bin");
    command
}

fn command(logs: &Path, script: &str) -> Command {
    command_with(BINARY.as_ref(), logs, script)
}

fn run(mut command: Command) -> Output {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output
}

/// The visible files of a directory.
fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<String> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| !name.starts_with('.'))
        .collect();
    names.sort();
    names
}

fn numbers(range: std::ops::RangeInclusive<u32>) -> String {
    range.map(|number| format!("{number}\n")).collect()
}

/// A directory with this mode, and a copy of the binary that every user can run.
fn shared_volume(mode: u32) -> (TempDir, PathBuf, PathBuf) {
    needs::namespaces(&["--mount"]);
    let dir = tempdir().unwrap();
    fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
    let binary = dir.path().join("container-init");
    fs::copy(BINARY, &binary).unwrap();
    let logs = dir.path().join("logs");
    fs::create_dir(&logs).unwrap();
    fs::set_permissions(&logs, Permissions::from_mode(mode)).unwrap();
    (dir, binary, logs)
}

#[test]
fn long_lines_of_both_streams_stay_whole_in_the_file_and_in_the_output() {
    let dir = tempdir().unwrap();
    let script = "write() { for i in $(seq 200); do printf %09000d 0 | tr 0 $1; echo; done; }
                  write o & write e >&2; wait";
    let output = run(command(dir.path(), script));

    let [out, err] = ["o", "e"].map(|letter| letter.repeat(9000));
    assert!(output.stdout == format!("{out}\n").repeat(200).as_bytes());
    assert!(output.stderr == format!("{err}\n").repeat(200).as_bytes());
    let log = read(dir.path(), "output-a.log");
    assert_eq!(log.lines().filter(|line| *line == out).count(), 200);
    assert_eq!(log.lines().filter(|line| *line == err).count(), 200);
    assert_eq!(log.lines().count(), 400);
}

/// The numbers in all files of a log, from the oldest file to the newest.
fn numbers_in_files(dir: &Path) -> Vec<u32> {
    let mut files = names(dir);
    files.sort_by_key(|name| Reverse(name.rsplit('.').next().unwrap().parse().unwrap_or(0)));
    let mut numbers = Vec::new();
    for name in files {
        let text = read(dir, &name);
        assert!(text.len() <= 10_000_000);
        numbers.extend(text.lines().map(|line| line.parse::<u32>().unwrap()));
    }
    numbers
}

#[test]
fn the_files_of_a_burst_stay_for_a_while_and_are_bounded() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let burst = |script| {
        let mut burst = command(dir, script);
        burst.stdout(File::create("/dev/null").unwrap());
        run(burst);
    };
    let set_times = |time| {
        for name in names(dir) {
            let file = File::open(dir.join(name)).unwrap();
            file.set_modified(time).unwrap();
        }
    };
    burst("seq -f %099.0f 2000000");
    // On a slow machine, the files would grow old while this test reads them.
    set_times(SystemTime::now() + Duration::from_hours(1));
    assert!(numbers_in_files(dir).into_iter().eq(1..=2_000_000));
    burst("seq -f %099.0f 2000001 3500000");
    assert!(numbers_in_files(dir).into_iter().eq(500_001..=3_500_000));

    set_times(SystemTime::now() - Duration::from_mins(1));
    burst("seq 3500001 3500001");
    assert!(numbers_in_files(dir).into_iter().eq(3_100_001..=3_500_001));
}

#[test]
fn the_file_gets_what_the_log_of_the_container_gets() {
    let dir = tempdir().unwrap();
    let script = "echo a; echo b > /proc/$PPID/fd/1; echo c > /proc/$PPID/fd/2; sleep 600 & exit 0";
    let output = run(command(dir.path(), script));

    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(printed.starts_with("a\nb\n") && printed.contains("container-init: "));
    let log = read(dir.path(), "output-a.log");
    let [printed, log] = [&printed, &log].map(|text| text.lines().collect::<BTreeSet<_>>());
    assert_eq!(log, printed);
}

#[test]
fn no_file_begins_like_a_compressed_one() {
    let dir = tempdir().unwrap();
    fs::write(dir.path().join("output-a.log"), b"\x1f\x8b\x08").unwrap();
    run(command(dir.path(), "seq 1000 | gzip"));
    run(command(dir.path(), "echo request"));

    let log = fs::read(dir.path().join("output-a.log")).unwrap();
    assert!(log.starts_with(b"\n\x1f\x8b") && log.ends_with(b"\nrequest\n"));
}

#[test]
fn containers_get_their_own_files_and_later_ones_reuse_them() {
    let dir = tempdir().unwrap();
    let logs = dir.path().join("new/directory");
    for round in 1..=2 {
        let start = |number| Child::start(command(&logs, &format!("echo {number}; read line")));
        let _replicas = [1, 2, 3].map(start);
        until("each replica has written to its own file", || {
            let files = ["output-a.log", "output-b.log", "output-c.log"];
            files
                .iter()
                .all(|name| read(&logs, name).lines().count() == round)
        });
    }
    assert_eq!(names(&logs).len(), 3);
}

#[test]
fn an_unfinished_line_is_not_joined_to_the_next() {
    let dir = tempdir().unwrap();
    fs::write(dir.path().join("output-a.log"), "killed").unwrap();
    run(command(dir.path(), "printf first"));
    run(command(dir.path(), "printf second"));
    assert_eq!(read(dir.path(), "output-a.log"), "killed\nfirst\nsecond\n");
}

#[test]
fn after_a_change_of_user_every_line_is_kept_and_readable() {
    for (mode, expected) in [
        (0o777, ["output-a.log", "output-a.log.1", "output-a.log.2"]),
        (0o1777, ["output-a.log", "output-b.log", "output-c.log"]),
    ] {
        let (_dir, binary, volume) = shared_volume(mode);
        let logs = volume.join("web");
        for user in [0, 1000, 1000, 2000] {
            let inner = command_with(&binary, &logs, "id -u");
            let mut command =
                child::through(&["sh", "-c", r#"umask 077; exec "$@""#, "sh"], &inner);
            command.uid(user).gid(user);
            run(command);
        }

        assert_eq!(names(&logs), expected);
        let mut texts = expected.map(|name| read(&logs, name));
        texts.sort();
        assert_eq!(texts, ["0\n", "1000\n1000\n", "2000\n"]);
        for name in expected {
            assert_eq!(logs.join(name).metadata().unwrap().mode() & 0o777, 0o644);
        }
    }
}

#[test]
fn an_unwritable_volume_is_trouble_and_writing_resumes() {
    let dir = tempdir().unwrap();
    let volume = dir.path().join("volume");
    fs::write(&volume, "no directory").unwrap();
    let mut wrapped = Wrapped::start(
        dir.path(),
        &[
            "--logs-dir=volume/logs",
            "--log=off",
            "--",
            "sh",
            "-c",
            COUNTER,
        ],
    );
    let status = |wrapped: &Wrapped| {
        String::from_utf8(wrapped.ctl_command("status").output().unwrap().stdout).unwrap()
    };
    until("the status names the volume", || {
        status(&wrapped).contains("writable")
    });
    wrapped.child.write_line("1 7");
    until("the lines are counted", || {
        wrapped.metric(LOST) == Some(7.0)
    });
    assert!(status(&wrapped).contains("7 lines were not written"));
    assert_eq!(wrapped.metric("mgmt_service_level"), Some(2.0));

    let logs = volume.join("logs");
    fs::remove_file(&volume).unwrap();
    wrapped.child.write_line("8 9");
    until("writing has resumed", || {
        read(&logs, "output-a.log") == "8\n9\n"
    });
    fs::remove_dir_all(&volume).unwrap();
    wrapped.child.write_line("10 10");
    until("a deleted log is created again", || {
        read(&logs, "output-a.log") == "10\n"
    });
    assert_eq!(wrapped.metric(LOST), Some(7.0));
}

#[test]
fn on_a_full_volume_each_line_is_whole_or_counted() {
    needs::namespaces(&["--mount"]);
    let dir = tempdir().unwrap();
    let mount = r#"mkdir logs && mount -t tmpfs -o size=64k tmpfs logs && head -c 56k /dev/zero > logs/ballast && exec "$@""#;
    let start = |command| {
        let wrapper = ["unshare", "--mount", "sh", "-c", mount, "sh"];
        let mut command = child::through(&wrapper, &command);
        command.current_dir(dir.path());
        Some(Child::start(command))
    };
    let args = ["--logs-dir=logs", "--log=off", "--", "sh", "-c", COUNTER];
    let mut wrapped = Wrapped::start_by(dir.path(), &args, start).unwrap();
    let logs = PathBuf::from(format!("/proc/{}/cwd/logs", wrapped.child.pid()));

    // The two free pages end inside line 1,366.
    wrapped.child.write_line("10001 15000");
    until("the other lines are counted", || {
        wrapped.metric(LOST) == Some(3634.0)
    });
    fs::remove_file(logs.join("ballast")).unwrap();
    wrapped.child.write_line("20001 20003");
    let expected = numbers(10_001..=11_366) + &numbers(20_001..=20_003);
    until("writing has resumed", || {
        read(&logs, "output-a.log") == expected
    });
}

#[test]
fn a_volume_that_hangs_stops_neither_the_program_nor_a_hook() {
    needs::namespaces(&["--mount"]);
    let dir = tempdir().unwrap();
    let mount = r#"mkdir disk logs && { bindfs -f disk logs & echo $! > bindfs; } &&
        until mountpoint -q logs; do sleep 0.01; done && exec "$@" > /dev/null"#;
    needs::program("bindfs");
    let start = |command| {
        let wrapper = ["unshare", "--mount", "sh", "-c", mount, "sh"];
        let mut command = child::through(&wrapper, &command);
        command.current_dir(dir.path());
        Some(Child::start(command))
    };
    let script = "read line; seq -f %099.0f 100000; touch printed; read line; echo last; read line";
    let flags = ["--logs-dir=logs", "--log=off", "--drain=exec:touch drained"];
    let args = [&flags[..], &["--", "sh", "-c", script]].concat();
    let mut wrapped = Wrapped::start_by(dir.path(), &args, start).unwrap();
    let disk = dir.path().join("disk");
    until("the log is open", || disk.join("output-a.log").exists());

    let bindfs = nix::unistd::Pid::from_raw(crate::wrapped::pid_in(dir.path(), "bindfs"));
    nix::sys::signal::kill(bindfs, Signal::SIGSTOP).unwrap();
    wrapped.child.write_line("go");
    until("the program has printed 10 MB", || {
        dir.path().join("printed").exists()
    });
    let drain = wrapped.ctl_command("drain").output().unwrap();
    let is_drained = dir.path().join("drained").exists();
    nix::sys::signal::kill(bindfs, Signal::SIGCONT).unwrap();
    assert!(is_drained, "{drain:?}");

    let lost = until_some("each line is written or counted", || {
        let lost = wrapped.metric(LOST)?;
        let written = read(&disk, "output-a.log").lines().count();
        (lost + written as f64 == 100_000.0).then_some(lost)
    });
    assert!(lost > 0.0);
    wrapped.child.write_line("go");
    until("writing has resumed", || {
        read(&disk, "output-a.log").ends_with("\nlast\n")
    });
}

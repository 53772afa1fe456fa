//! The contract with commands: their guarantees, and their isolation from each other.

use std::fs;
use std::io::Read;
use std::process::Stdio;

use testing::{Child, child, wait};

use crate::harness::{Dir, program, summary};

/// The state of the only item after a command has run for it.
fn outcome(flags: &[&str], script: &str) -> (String, Option<i32>, String) {
    let dir = Dir::new();
    dir.write("in/a", "content");
    let output = dir
        .each(flags, &["sh", "-c", script, "{in}", "{out}"])
        .output()
        .unwrap();
    let (summary, code) = summary(&output);
    (
        summary,
        code,
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

#[test]
fn the_exit_code_decides_the_next_state_of_an_item() {
    let once = ["--max-attempts", "1"];
    for (script, dead, cause) in [
        ("exit 0", 0, ""),
        ("exit 1", 1, "exit 1"),
        ("exit 65", 1, "exit 65"),
        ("exit 255", 1, "exit 255\n"),
        ("kill -SEGV $$", 1, "signal 11"),
        ("kill -9 $$", 1, "signal 9"),
    ] {
        let (summary, code, error) = outcome(&once, script);
        assert_eq!(
            summary,
            format!("done={} dead={dead} cancelled=0 left=0", 1 - dead),
            "{script}"
        );
        assert_eq!(code, Some(dead), "{script}");
        assert!(error.contains(cause), "{script}: {error}");
    }
    // A transient failure is retried, and a permanent failure is not.
    let count = "echo x >> \"${1%/*}/../../../../count\"; ";
    let (summary, ..) = outcome(&[], &format!("{count} test \"$WQ_ATTEMPT\" = 3"));
    assert_eq!(summary, "done=1 dead=0 cancelled=0 left=0");
    let (summary, _, error) = outcome(&[], "exit 65");
    assert_eq!(summary, "done=0 dead=1 cancelled=0 left=0");
    assert_eq!(error.matches("exit 65").count(), 1, "{error}");
}

#[test]
fn background_processes_end_with_their_command() {
    // The second has made itself independent, and both hold the log open.
    let script = "sleep 1000 & setsid sleep 2000 & echo $! > \"$1\"; sleep 0.1";
    let dir = Dir::new();
    dir.write("in/a", "");
    let output = dir
        .each(&[], &["sh", "-c", script, "{in}", "{out}"])
        .output()
        .unwrap();
    assert_eq!(summary(&output).0, "done=1 dead=0 cancelled=0 left=0");
    let pid = dir.files("out")["a"].trim().to_owned();
    let command = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    assert!(!command.contains("2000"), "{command}");
}

#[test]
fn a_daemon_that_keeps_the_output_open_does_not_delay_the_item() {
    // Debian keeps the programs of each version apart.
    let Ok(mut versions) = fs::read_dir("/usr/lib/postgresql") else {
        return testing::skip::because("postgresql is not installed");
    };
    let version = versions.next().unwrap().unwrap();
    let postgres = version.path().join("bin");
    let [initdb, pg_ctl] = ["initdb", "pg_ctl"].map(|it| postgres.join(it).display().to_string());
    let dir = Dir::new();
    let data = dir.path("data").display().to_string();
    // It refuses to run as root.
    let user = ["unshare", "--user", "--map-user=1000"];
    testing::needs::namespaces(&user[1..]);
    let init = [
        &user[1..],
        &[&initdb, "-D", &data, "-U", "postgres", "--no-sync"],
    ]
    .concat();
    let init = child::command(user[0], &init).output().unwrap();
    assert!(
        init.status.success(),
        "{}",
        String::from_utf8_lossy(&init.stderr)
    );
    dir.write("in/a", "");
    let options = format!("-c listen_addresses= -k {data}");
    let start = [
        &user[..],
        &[&pg_ctl, "-D", &data, "-w", "-o", &options, "start"],
    ]
    .concat();
    let output = dir.each(&["--max-attempts", "1"], &start).output().unwrap();
    assert_eq!(summary(&output).0, "done=1 dead=0 cancelled=0 left=0");
    assert!(String::from_utf8_lossy(&output.stdout).contains("server started"));
    let pid = fs::read_to_string(dir.path("data/postmaster.pid")).unwrap_or_default();
    let pid = pid.lines().next().unwrap_or_default().to_owned();
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    assert_ne!(
        name.trim(),
        "postgres",
        "what a command has started ends with it"
    );
}

#[test]
fn commands_end_when_their_worker_is_killed() {
    let dir = Dir::new();
    dir.write("in/a", "");
    let script = "setsid sleep 3000 & echo $! > \"$0\"; wait";
    let pid = dir.path("pid");
    let mut child = Child::start(dir.each(&[], &["sh", "-c", script, pid.to_str().unwrap()]));
    let pid = wait::until_some("it runs", || {
        fs::read_to_string(&pid)
            .ok()
            .map(|text| text.trim().to_owned())
            .filter(|it| !it.is_empty())
    });
    child.kill();
    wait::until("its command has ended", || {
        let command = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        !command.contains("3000")
    });
}

/// Some hundred megabytes, and as many times more as the soak wants.
#[test]
fn all_output_is_passed_on_and_costs_little_memory() {
    let dir = Dir::new();
    dir.write("in/a", "");
    let bytes = testing::rng::seeds(1).count() * 300_000_000;
    let script = format!("head -c {bytes} /dev/zero; echo the end");
    let mut command = dir.each(&[], &["sh", "-c", &script]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();

    let status = format!("/proc/{}/status", child.id());
    let mut stdout = child.stdout.take().unwrap();
    let mut buffer = vec![0; 1024 * 1024];
    let mut count = 0;
    let mut end = Vec::new();
    let mut peak_kib = 0;
    loop {
        let length = stdout.read(&mut buffer).unwrap();
        if length == 0 {
            break;
        }
        count += length;
        end.extend(buffer[..length].iter().filter(|byte| **byte != 0));
        let status = fs::read_to_string(&status).unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let peak = peak.and_then(|peak| peak.split_whitespace().next()?.parse().ok());
        peak_kib = peak_kib.max(peak.unwrap_or(0));
    }
    assert!(child.wait().unwrap().success());
    let expected = "the end\ndone=1 dead=0 cancelled=0 left=0\n";
    assert_eq!(String::from_utf8_lossy(&end), expected);
    assert_eq!(count, bytes + expected.len());
    assert!((1..150_000).contains(&peak_kib), "{peak_kib} KiB of memory");
}

#[test]
fn the_binary_installs_itself() {
    let dir = Dir::new();
    let target = dir.path("bin");
    let output = program(&["install", target.to_str().unwrap()])
        .output()
        .unwrap();
    assert_eq!(summary(&output).1, Some(0));
    let copy = std::process::Command::new(target.join("workqueue-worker"))
        .arg("--version")
        .output();
    assert!(copy.unwrap().status.success());
}

#[test]
fn a_command_inherits_neither_the_processes_nor_the_memory_of_the_one_before() {
    let dir = Dir::new();
    dir.write("in/a", "");
    dir.write("in/b", "");
    let first =
        r#"dd if=/dev/zero of=/dev/null bs=100M count=1; setsid sleep 1000 & echo $! > "$0""#;
    let second = r#"test ! -e "/proc/$(cat "$0")""#;
    let script = format!("if [ {{name}} = a ]; then {first}; else {second}; fi");
    let [daemon, joblog] = ["daemon", "jobs"].map(|name| dir.path(name).display().to_string());
    let flags = ["-j", "1", "--max-attempts", "1", "--joblog", &joblog];
    let output = dir
        .each(&flags, &["sh", "-c", &script, &daemon])
        .output()
        .unwrap();
    assert_eq!(
        summary(&output).0,
        "done=2 dead=0 cancelled=0 left=0",
        "{output:?}"
    );

    let joblog = fs::read_to_string(joblog).unwrap();
    let memory = |line: &str| line.rsplit('\t').next().unwrap().parse::<u64>().unwrap();
    let is_large: Vec<bool> = joblog
        .lines()
        .skip(1)
        .map(|line| memory(line) > 100_000_000)
        .collect();
    assert_eq!(is_large, [true, false], "{joblog}");
}

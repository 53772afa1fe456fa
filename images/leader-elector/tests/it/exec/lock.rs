//! `exec --lock`, which needs no sidecar.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;

use testing::needs;

use super::probe::passes;
use super::schedule::{EACH_SECOND, SKIPPED, SUCCEEDED};
use super::*;

pub(super) const STANDS_BY: &str = "another instance holds the lock; standing by";

pub(super) fn command_with(binary: &Path, dir: &Path, flags: &[&str], script: &str) -> Command {
    let mut command = child::command(binary, &["exec", "--log-format=json", "--lock"]);
    command.env("PATH", "/usr/bin:/bin");
    command
        .arg(dir)
        .args(flags)
        .args(["--", "sh", "-c", script]);
    command
}

pub(super) fn locking(dir: &Path, flags: &[&str], script: &str) -> Child {
    Child::start(command_with(BINARY.as_ref(), dir, flags, script))
}

/// Asks `flock` of util-linux.
fn is_locked(dir: &Path) -> bool {
    let mut flock = needs::command("flock");
    !flock
        .arg("--nonblock")
        .arg(dir)
        .arg("true")
        .status()
        .unwrap()
        .success()
}

#[test]
fn one_instance_runs_without_a_token_and_the_next_one_takes_over() {
    let [dir, states] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let state = format!("--state-file={}/state", states.path().display());
    let script = "echo token ${LEADER_TOKEN-unset}; read line; exit 7";
    let mut leader = locking(dir.path(), &[], script);
    assert_eq!(printed(&leader, "token", 1), ["unset"]);

    let follower = locking(dir.path(), &[&state], script);
    follower.logged(STANDS_BY);
    until("the follower is ready", || {
        passes(&state, &["--ready", "false"])
    });
    let mut stopped = locking(dir.path(), &[], script);
    stopped.logged(STANDS_BY);
    stopped.signal(Signal::SIGTERM);
    assert_eq!(stopped.end().code(), Some(143));

    leader.write_line("end");
    assert_eq!(leader.end().code(), Some(7));
    printed(&follower, "token", 1);
    assert!(!passes(&state, &["false"]));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn either_exec_or_its_supervisor_holds_the_lock_until_the_command_has_ended() {
    for victim in ["exec", "supervisor"] {
        let dir = tempfile::tempdir().unwrap();
        let mut exec = locking(dir.path(), &["--kill-after=1h", "--exit-on-loss"], STUBBORN);
        let pids = printed(&exec, "started", 2);
        match victim {
            "exec" => exec.kill(),
            _ => signal_supervisor(&exec, Signal::SIGKILL),
        }

        printed(&exec, "terminated", 2);
        for pid in pids {
            assert!(is_locked(dir.path()), "{victim}");
            let pid = nix::unistd::Pid::from_raw(pid.parse().unwrap());
            nix::sys::signal::kill(pid, Signal::SIGKILL).unwrap();
        }
        until("the lock is released", || !is_locked(dir.path()));
    }
}

#[test]
fn a_full_and_read_only_volume_works_for_another_user() {
    needs::namespaces(&["--mount"]);
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
    let binary = directory.path().join("leader-elector");
    fs::copy(BINARY, &binary).unwrap();
    let dir = directory.path().join("lock");
    fs::create_dir(&dir).unwrap();

    let mut holder = locking(&dir, &[], "echo started; read line");
    printed(&holder, "started", 1);
    let mut command = command_with(&binary, &dir, &[EACH_SECOND], "true");
    command.uid(4711).gid(4711);
    let other_user = Child::start(command);
    other_user.logged(STANDS_BY);
    holder.write_line("end");
    other_user.logged(SUCCEEDED);

    let mount = r#"mount -t tmpfs -o size=4k tmpfs "$0" && head -c 4096 /dev/zero > "$0/fill" &&
        mount -o remount,ro "$0" && exec "$@""#;
    let wrapper = [
        "unshare",
        "--mount",
        "sh",
        "-c",
        mount,
        dir.to_str().unwrap(),
    ];
    let command = command_with(&binary, &dir, &[EACH_SECOND], "true");
    let exec = Child::start(child::through(&wrapper, &command));
    exec.logged(SUCCEEDED);
    assert!(exec.log().concat().contains("free space on that volume"));
}

#[test]
fn a_replaced_directory_ends_the_command_and_is_locked_again() {
    let parent = tempfile::tempdir().unwrap();
    let [dir, new] = ["lock", "new"].map(|name| parent.path().join(name));
    fs::create_dir(&dir).unwrap();
    let exec = locking(&dir, &[], "echo started $$; exec sleep 1000");
    printed(&exec, "started", 1);

    fs::create_dir(&new).unwrap();
    fs::rename(&new, &dir).unwrap();
    assert!(!is_running(&printed(&exec, "started", 2)[0]));
    assert!(is_locked(&dir));
}

#[test]
fn an_unusable_directory_or_a_setting_of_the_sidecar_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing");
    for (dir, flags, expected) in [
        (missing.as_path(), &[][..], "name an existing directory"),
        ("/etc/passwd".as_ref(), &[], "Not a directory"),
        (
            directory.path(),
            &["--election=backup"],
            "its own directory",
        ),
        (
            directory.path(),
            &["--http=elector:4040"],
            "needs a sidecar",
        ),
    ] {
        let mut exec = locking(dir, flags, "true");
        assert_eq!(exec.end().code(), Some(2));
        assert!(exec.log().concat().contains(expected), "{:?}", exec.log());
    }
    assert!(!missing.exists());
}

#[test]
fn a_job_that_hangs_fails_the_probe_until_it_ends() {
    let [dir, states] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let state = format!("--state-file={}/state", states.path().display());
    let script = format!(
        "[ -e {0} ] || read line; : > {0}",
        states.path().join("ran").display()
    );
    let mut leader = locking(dir.path(), &[EACH_SECOND, &state], &script);

    leader.logged(SKIPPED);
    assert!(!passes(&state, &["--last-run"]));
    assert!(passes(&state, &["true"]));

    leader.write_line("end");
    leader.logged(SUCCEEDED);
    until("the probe passes", || passes(&state, &["--last-run"]));
}

#[test]
fn the_default_probe_fails_while_a_second_exec_lacks_its_state_file() {
    needs::namespaces(&["--mount"]);
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let script = r#"mount -t tmpfs tmpfs /dev/shm
        "$0" exec --lock "$1" -- sleep 1000 & first=$!
        until "$0" probe true; do sleep 0.1; done
        "$0" exec --lock "$2" -- sleep 1000 & second=$!
        while "$0" probe true; do sleep 0.1; done
        kill $second; wait $second
        "$0" probe true && echo passes again
        kill $first; wait"#;
    let mut command = needs::command("unshare");
    command
        .args(["--mount", "sh", "-c", script, BINARY])
        .args([first.path(), second.path()]);
    let shell = Child::start(command);
    printed(&shell, "passes again", 1);
    assert!(shell.log().concat().contains("their own --state-file"));
}

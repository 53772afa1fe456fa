//! Tests that the state survives a sidecar that restarts, a program that starts slowly, and a save that fails.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use tempfile::tempdir;
use testing::server::Server;
use testing::{Child, child, wait};

use crate::wrapped::{Wrapped, read};

/// The file `memory` stands for the memory of the program.
pub(crate) const SAVE: &str = "--save=exec:cat memory";
pub(crate) const RESTORE: &str = "--restore=exec:cat > memory";
pub(crate) const DIR: &str = "--save-dir=state";
pub(crate) const STATE: &str = "state/container-init.state";
const FAILURE: &str = "state/container-init.save-failed";
const FAILURE_METRIC: &str = "container_init_last_save_failed";
const SLOW_RESTORE: &str = "the --restore hook has not succeeded within --hook-timeout; still waiting for it, and \
                            nothing is saved meanwhile";

pub(crate) fn with_program<'a>(flags: &[&'a str]) -> Vec<&'a str> {
    [flags, &["--exit-map=143=0", "--", "sleep", "600"]].concat()
}

/// Leaves a saved state with 41 orders, and no file `memory`.
pub(crate) fn save_41_orders(dir: &Path) {
    fs::write(dir.join("memory"), "41 orders").unwrap();
    let mut wrapped = Wrapped::ready(dir, &with_program(&[DIR, SAVE, RESTORE]));
    assert_eq!(wrapped.stop(), Some(0));
    fs::remove_file(dir.join("memory")).unwrap();
}

/// The number of files in `--save-dir`, without its lock.
fn count_states(dir: &Path) -> usize {
    fs::read_dir(dir.join("state")).unwrap().count() - 1
}

/// A program for sidecars, whose marks are removed with it.
pub(crate) struct Program(Child);

impl Program {
    pub(crate) fn start() -> Self {
        Self(Child::start(child::command("sleep", &["600"])))
    }

    pub(crate) fn sidecar(&self, dir: &Path, flags: &[&str]) -> Wrapped {
        let pid = self.0.pid().to_string();
        Wrapped::start(dir, &[flags, &["sidecar", "--pid", &pid]].concat())
    }

    pub(crate) fn ready_sidecar(&self, dir: &Path, flags: &[&str]) -> Wrapped {
        let sidecar = self.sidecar(dir, flags);
        sidecar.until_status("/readyz", 200);
        sidecar
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let pid = self.0.pid().to_string();
        for entry in fs::read_dir("/dev/shm").into_iter().flatten().flatten() {
            // The name ends with the process ID, the time of the start and the extension.
            let name = entry.path().with_extension("").display().to_string();
            if name.contains("/container-init-") && name.rsplit('-').nth(1) == Some(&pid) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

#[test]
fn a_restarted_sidecar_does_not_restore_over_newer_data() {
    let without_dir = "--restore=exec:printf '41 orders' > memory";
    for flags in [&[DIR, SAVE, RESTORE][..], &[SAVE, without_dir]] {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        save_41_orders(dir);
        let program = Program::start();
        let mut first = program.ready_sidecar(dir, flags);
        assert_eq!(read(dir, "memory"), "41 orders");
        fs::write(dir.join("memory"), "42 orders").unwrap();
        first.child.kill();

        let _second = program.ready_sidecar(dir, flags);
        assert_eq!(read(dir, "memory"), "42 orders", "{flags:?}");
    }
}

#[test]
fn a_restarted_sidecar_makes_up_for_a_restore_that_is_still_due() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    let program = Program::start();
    let flags = [DIR, SAVE, RESTORE, "--startup=file:started"];
    let mut first = program.sidecar(dir, &flags);
    first.until_failure("/readyz", "--startup has not passed");
    first.child.kill();

    let killed = Instant::now();
    wait::until("the program is older than --hook-timeout", || {
        killed.elapsed().as_secs() > 4
    });
    fs::write(dir.join("started"), "").unwrap();
    let _second = program.ready_sidecar(dir, &[&flags[..], &["--hook-timeout=4s"]].concat());
    assert_eq!(read(dir, "memory"), "41 orders");
}

#[test]
fn a_sidecar_that_comes_late_keeps_both_states() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let program = Program::start();
    let started = Instant::now();
    save_41_orders(dir);
    fs::write(dir.join("memory"), "1 order").unwrap();
    wait::until("the program is older than --hook-timeout", || {
        started.elapsed().as_secs() > 4
    });

    let mut sidecar = program.ready_sidecar(dir, &[DIR, SAVE, RESTORE, "--hook-timeout=4s"]);
    assert!(sidecar.ctl("status").contains("not restored"));
    assert_eq!(sidecar.stop(), Some(0));

    assert!(read(dir, STATE).contains("1 order\n"));
    assert!(read(dir, &format!("{STATE}.kept")).contains("41 orders"));
}

#[test]
fn a_restarted_sidecar_undoes_the_drain_of_its_stop() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let program = Program::start();
    let flags = [
        "--drain=exec:echo drain >> events",
        "--undrain=exec:echo undrain >> events",
    ];
    assert_eq!(program.ready_sidecar(dir, &flags).stop(), Some(0));

    let second = program.ready_sidecar(dir, &flags);
    second.child.logged("the --undrain hook succeeded");
    assert_eq!(read(dir, "events"), "drain\nundrain\n");
}

#[test]
fn a_sidecar_repeats_a_command_until_the_program_has_started() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    let program = Program::start();
    let restore = "--restore=exec:test -e started && cat > memory";
    let sidecar = program.sidecar(dir, &[DIR, SAVE, restore]);

    sidecar.until_failure("/readyz", "--restore has not succeeded yet");
    fs::write(dir.join("started"), "").unwrap();
    sidecar.until_status("/readyz", 200);
    assert_eq!(read(dir, "memory"), "41 orders");
}

#[test]
fn a_program_that_starts_more_slowly_than_the_hook_timeout_gets_its_state() {
    for holds_request in [false, true] {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        save_41_orders(dir);
        let has_started = Arc::new(AtomicBool::new(false));
        let restores = Arc::new(Mutex::new(Vec::new()));
        let server = Server::start({
            let has_started = Arc::clone(&has_started);
            let restores = Arc::clone(&restores);
            move |request| {
                if holds_request {
                    wait::until("the program has started", || {
                        has_started.load(Ordering::SeqCst)
                    });
                }
                if !has_started.load(Ordering::SeqCst) {
                    return (503, String::new());
                }
                restores.lock().push(request.text().to_owned());
                (200, String::new())
            }
        });

        let restore = format!("--restore=http://{}/", server.address);
        let flags = [DIR, SAVE, &restore, "--hook-timeout=50ms"];
        let wrapped = Wrapped::start(dir, &with_program(&flags));
        wrapped.child.logged(SLOW_RESTORE);
        assert_eq!(wrapped.status("/readyz"), 503);

        has_started.store(true, Ordering::SeqCst);
        wrapped.until_status("/readyz", 200);
        assert_eq!(*restores.lock(), ["41 orders"]);
    }
}

#[test]
fn a_stop_during_a_slow_start_keeps_the_state() {
    let never_responds = format!("--restore=http://{}/", testing::free_address());
    for (flags, reason, kept_in) in [
        (
            &[never_responds.as_str()][..],
            "--restore has not succeeded yet",
            STATE,
        ),
        (
            &[RESTORE, "--startup=file:started"],
            "--startup has not passed",
            STATE,
        ),
        (
            &[RESTORE, "--ready=file:started", "--check-every=50ms"],
            "file:started",
            "state/container-init.state.kept",
        ),
    ] {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        save_41_orders(dir);
        let flags = [&[DIR, "--save=exec:echo 0 orders"], flags].concat();
        let mut wrapped = Wrapped::start(dir, &with_program(&flags));
        wrapped.until_failure("/readyz", reason);

        assert_eq!(wrapped.stop(), Some(0), "{flags:?}");
        assert!(read(dir, kept_in).contains("41 orders"), "{flags:?}");
        assert!(!dir.join(FAILURE).exists(), "{flags:?}");
    }
}

#[test]
fn a_failed_save_is_reported_after_the_next_start_until_a_save_succeeds() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let args = with_program(&[DIR, SAVE, RESTORE]);
    assert_eq!(Wrapped::ready(dir, &args).stop(), Some(0));
    assert!(read(dir, FAILURE).contains("memory"));

    let next = Wrapped::ready(dir, &args);
    assert_eq!(next.metric(FAILURE_METRIC), Some(1.0));
    assert!(next.ctl("status").contains("WARNING: failed at"));

    fs::write(dir.join("memory"), "42 orders").unwrap();
    next.ctl("state save");
    assert_eq!(next.metric(FAILURE_METRIC), Some(0.0));
    assert!(!dir.join(FAILURE).exists());
}

#[test]
fn a_kill_during_a_save_leaves_a_sign() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let save = "--save=exec:kill -KILL $PPID";
    assert_eq!(
        Wrapped::ready(dir, &with_program(&[DIR, save, RESTORE])).stop(),
        None
    );
    assert!(read(dir, FAILURE).contains("did not finish"));
}

#[test]
fn the_exit_code_tells_of_a_failed_save_if_no_file_can() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    assert_eq!(
        Wrapped::ready(dir, &with_program(&[SAVE])).stop(),
        Some(125)
    );

    let mut wrapped = Wrapped::ready(dir, &with_program(&[DIR, SAVE, RESTORE]));
    fs::write(dir.join("memory"), "42 orders").unwrap();
    fs::remove_dir_all(dir.join("state")).unwrap();
    fs::write(dir.join("state"), "not a directory").unwrap();
    assert_eq!(wrapped.stop(), Some(125));
}

#[test]
fn twenty_skipped_restores_neither_lose_the_data_nor_fill_the_disk() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    for start in 0..=20 {
        let data = if start == 7 {
            "the largest state".to_owned()
        } else {
            format!("empty {start}")
        };
        fs::write(dir.join("memory"), data).unwrap();
        let mut wrapped = Wrapped::ready(
            dir,
            &with_program(&[DIR, SAVE, "--restore=exec:test -s memory || cat > memory"]),
        );
        assert!(wrapped.ctl("status").contains("has not read it"));
        assert_eq!(wrapped.stop(), Some(0));
    }
    for (number, data) in [(1, "41 orders"), (9, "the largest state"), (21, "empty 19")] {
        assert!(
            fs::read_to_string(dir.join(format!("{STATE}.unread.{number}")))
                .unwrap()
                .contains(data)
        );
    }
    assert_eq!(count_states(dir), 4);
}

#[test]
fn a_state_is_unread_only_if_no_path_to_it_was_read() {
    for (command, is_read) in [
        ("cp /dev/stdin memory", true),
        ("cat /dev/fd/0 > memory", true),
        ("dd if=/proc/self/fd/0 of=memory", true),
        ("test -s /dev/stdin", false),
        ("true < /dev/stdin", false),
    ] {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        save_41_orders(dir);
        let restore = format!("--restore=exec:{command}");
        let wrapped = Wrapped::ready(dir, &with_program(&[DIR, SAVE, &restore]));
        assert_eq!(read(dir, "memory") == "41 orders", is_read, "{command}");
        assert_ne!(
            wrapped.ctl("status").contains("has not read it"),
            is_read,
            "{command}"
        );
        assert_ne!(
            dir.join(format!("{STATE}.unread.1")).exists(),
            is_read,
            "{command}"
        );
    }
}

#[test]
fn the_status_points_to_a_refused_state_while_its_file_exists() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    fs::write(dir.join("memory"), "no orders").unwrap();
    fs::write(dir.join(format!("{STATE}.refused.2")), "damaged").unwrap();
    fs::rename(dir.join(STATE), dir.join(format!("{STATE}.refused"))).unwrap();

    let mut wrapped = Wrapped::ready(dir, &with_program(&[DIR, SAVE, RESTORE]));
    wrapped.ctl("state save");
    assert!(wrapped.ctl("status").contains("state.refused was refused"));
    assert_eq!(wrapped.metric("mgmt_service_level"), Some(1.0));

    wrapped.stop();
    fs::rename(dir.join(format!("{STATE}.refused")), dir.join(STATE)).unwrap();
    let wrapped = Wrapped::ready(dir, &with_program(&[DIR, SAVE, RESTORE]));
    assert_eq!(read(dir, "memory"), "41 orders");
    assert!(
        wrapped
            .ctl("status")
            .contains("state.refused.2 was refused")
    );
    fs::remove_file(dir.join(format!("{STATE}.refused.2"))).unwrap();
    assert!(!wrapped.ctl("status").contains("was refused"));
}

#[test]
fn a_restore_after_startup_outlasts_the_hook_timeout() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    let restore = "--restore=exec:until [ -e go ]; do sleep 0.1; done; cat > memory";
    let wrapped = Wrapped::start(
        dir,
        &with_program(&[
            DIR,
            SAVE,
            restore,
            "--startup=exec:true",
            "--restore-after-startup",
            "--hook-timeout=200ms",
        ]),
    );
    wrapped.child.logged(SLOW_RESTORE);
    wrapped.until_status("/readyz", 503);
    fs::write(dir.join("go"), "").unwrap();
    wrapped.until_status("/readyz", 200);
    assert_eq!(fs::read_to_string(dir.join("memory")).unwrap(), "41 orders");
    assert_eq!(count_states(dir), 1);
}

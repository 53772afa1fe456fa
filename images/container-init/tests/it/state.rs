//! Tests that the state survives a sidecar that restarts, a program that starts slowly, and a save that fails.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use tempfile::tempdir;
use testing::server::Server;
use testing::{Child, child, wait};

use crate::wrapped::{Wrapped, read};

/// The file `memory` stands for the memory of the program.
const SAVE: &str = "--save=exec:cat memory";
const RESTORE: &str = "--restore=exec:cat > memory";
const FOLDER: &str = "--save-dir=state";
const STATE: &str = "state/container-init.state";
const FAILURE: &str = "state/container-init.save-failed";
const FAILURE_METRIC: &str = "container_init_last_save_failed";
const SLOW_RESTORE: &str = "the program has not taken its saved state within --hook-timeout; the hook --restore goes \
                            on, and nothing is saved until it succeeds";

fn with_program<'a>(flags: &[&'a str]) -> Vec<&'a str> {
    [flags, &["--exit-map=143=0", "--", "sleep", "600"]].concat()
}

/// Leaves a saved state with 41 orders, and no file `memory`.
fn save_41_orders(folder: &Path) {
    fs::write(folder.join("memory"), "41 orders").unwrap();
    let mut wrapped = Wrapped::ready(folder, &with_program(&[FOLDER, SAVE, RESTORE]));
    assert_eq!(wrapped.stop(), Some(0));
    fs::remove_file(folder.join("memory")).unwrap();
}

/// A program for sidecars, whose marks are removed with it.
struct Program(Child);

impl Program {
    fn start() -> Self {
        Self(Child::start(child::command("sleep", &["600"])))
    }

    fn sidecar(&self, folder: &Path, flags: &[&str]) -> Wrapped {
        let pid = self.0.pid().to_string();
        Wrapped::start(folder, &[flags, &["sidecar", "--pid", &pid]].concat())
    }

    fn ready_sidecar(&self, folder: &Path, flags: &[&str]) -> Wrapped {
        let sidecar = self.sidecar(folder, flags);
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
    let without_folder = "--restore=exec:printf '41 orders' > memory";
    for flags in [&[FOLDER, SAVE, RESTORE][..], &[SAVE, without_folder]] {
        let folder = tempdir().unwrap();
        let folder = folder.path();
        save_41_orders(folder);
        let program = Program::start();
        let mut first = program.ready_sidecar(folder, flags);
        assert_eq!(read(folder, "memory"), "41 orders");
        fs::write(folder.join("memory"), "42 orders").unwrap();
        first.child.kill();

        let _second = program.ready_sidecar(folder, flags);
        assert_eq!(read(folder, "memory"), "42 orders", "{flags:?}");
    }
}

#[test]
fn a_restarted_sidecar_makes_up_for_a_restore_that_is_still_due() {
    let folder = tempdir().unwrap();
    let folder = folder.path();
    save_41_orders(folder);
    let program = Program::start();
    let flags = [FOLDER, SAVE, RESTORE, "--startup=file:started"];
    let mut first = program.sidecar(folder, &flags);
    first.until_failure("/readyz", "--startup has not passed");
    first.child.kill();

    let killed = Instant::now();
    wait::until("the program is older than --hook-timeout", || {
        killed.elapsed().as_secs() > 4
    });
    fs::write(folder.join("started"), "").unwrap();
    let _second = program.ready_sidecar(folder, &[&flags[..], &["--hook-timeout=4s"]].concat());
    assert_eq!(read(folder, "memory"), "41 orders");
}

#[test]
fn a_sidecar_that_comes_late_keeps_both_states() {
    let folder = tempdir().unwrap();
    let folder = folder.path();
    let program = Program::start();
    let started = Instant::now();
    save_41_orders(folder);
    fs::write(folder.join("memory"), "1 order").unwrap();
    wait::until("the program is older than --hook-timeout", || {
        started.elapsed().as_secs() > 4
    });

    let mut sidecar = program.ready_sidecar(folder, &[FOLDER, SAVE, RESTORE, "--hook-timeout=4s"]);
    assert!(sidecar.ctl("status").contains("not restored"));
    assert_eq!(sidecar.stop(), Some(0));

    assert!(read(folder, STATE).contains("1 order\n"));
    assert!(read(folder, &format!("{STATE}.kept")).contains("41 orders"));
}

#[test]
fn a_restarted_sidecar_undoes_the_drain_of_its_stop() {
    let folder = tempdir().unwrap();
    let folder = folder.path();
    let program = Program::start();
    let flags = [
        "--drain=exec:echo drain >> events",
        "--undrain=exec:echo undrain >> events",
    ];
    assert_eq!(program.ready_sidecar(folder, &flags).stop(), Some(0));

    let second = program.ready_sidecar(folder, &flags);
    second.child.logged("the hook --undrain has succeeded");
    assert_eq!(read(folder, "events"), "drain\nundrain\n");
}

#[test]
fn a_sidecar_repeats_a_command_until_the_program_has_started() {
    let folder = tempdir().unwrap();
    let folder = folder.path();
    save_41_orders(folder);
    let program = Program::start();
    let restore = "--restore=exec:test -e started && cat > memory";
    let sidecar = program.sidecar(folder, &[FOLDER, SAVE, restore]);

    sidecar.until_failure("/readyz", "--restore has not succeeded yet");
    fs::write(folder.join("started"), "").unwrap();
    sidecar.until_status("/readyz", 200);
    assert_eq!(read(folder, "memory"), "41 orders");
}

#[test]
fn a_program_that_starts_more_slowly_than_the_hook_timeout_gets_its_state() {
    for holds_request in [false, true] {
        let folder = tempdir().unwrap();
        let folder = folder.path();
        save_41_orders(folder);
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
                restores.lock().unwrap().push(request.text().to_owned());
                (200, String::new())
            }
        });

        let restore = format!("--restore=http://{}/", server.address);
        let flags = [FOLDER, SAVE, &restore, "--hook-timeout=50ms"];
        let wrapped = Wrapped::start(folder, &with_program(&flags));
        wrapped.child.logged(SLOW_RESTORE);
        assert_eq!(wrapped.status("/readyz"), 503);

        has_started.store(true, Ordering::SeqCst);
        wrapped.until_status("/readyz", 200);
        assert_eq!(*restores.lock().unwrap(), ["41 orders"]);
    }
}

#[test]
fn a_stop_during_a_slow_start_keeps_the_state() {
    let never_answers = format!("--restore=http://{}/", testing::free_address());
    for (flags, reason, kept_in) in [
        (
            &[never_answers.as_str()][..],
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
        let folder = tempdir().unwrap();
        let folder = folder.path();
        save_41_orders(folder);
        let flags = [&[FOLDER, "--save=exec:echo 0 orders"], flags].concat();
        let mut wrapped = Wrapped::start(folder, &with_program(&flags));
        wrapped.until_failure("/readyz", reason);

        assert_eq!(wrapped.stop(), Some(0), "{flags:?}");
        assert!(read(folder, kept_in).contains("41 orders"), "{flags:?}");
        assert!(!folder.join(FAILURE).exists(), "{flags:?}");
    }
}

#[test]
fn a_failed_save_is_reported_after_the_next_start_until_a_save_succeeds() {
    let folder = tempdir().unwrap();
    let folder = folder.path();
    let args = with_program(&[FOLDER, SAVE, RESTORE]);
    assert_eq!(Wrapped::ready(folder, &args).stop(), Some(0));
    assert!(read(folder, FAILURE).contains("memory"));

    let next = Wrapped::ready(folder, &args);
    assert_eq!(next.metric(FAILURE_METRIC), Some(1.0));
    assert!(next.ctl("status").contains("WARNING: failed at"));

    fs::write(folder.join("memory"), "42 orders").unwrap();
    next.ctl("state save");
    assert_eq!(next.metric(FAILURE_METRIC), Some(0.0));
    assert!(!folder.join(FAILURE).exists());
}

#[test]
fn a_kill_during_a_save_leaves_a_sign() {
    let folder = tempdir().unwrap();
    let folder = folder.path();
    let save = "--save=exec:kill -KILL $PPID";
    assert_eq!(
        Wrapped::ready(folder, &with_program(&[FOLDER, save, RESTORE])).stop(),
        None
    );
    assert!(read(folder, FAILURE).contains("did not finish"));
}

#[test]
fn the_exit_code_tells_of_a_failed_save_if_no_file_can() {
    let folder = tempdir().unwrap();
    let folder = folder.path();
    assert_eq!(
        Wrapped::ready(folder, &with_program(&[SAVE])).stop(),
        Some(125)
    );

    let mut wrapped = Wrapped::ready(folder, &with_program(&[FOLDER, SAVE, RESTORE]));
    fs::write(folder.join("memory"), "42 orders").unwrap();
    fs::remove_dir_all(folder.join("state")).unwrap();
    fs::write(folder.join("state"), "not a folder").unwrap();
    assert_eq!(wrapped.stop(), Some(125));
}

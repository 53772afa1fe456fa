//! Tests that a program never works without its saved state, and that one instance uses a `--save-dir` at a time.

use std::fs;
use std::path::Path;

use tempfile::tempdir;
use testing::{Child, child, wait};

use crate::state::{DIR, Program, RESTORE, SAVE, STATE, save_41_orders, with_program};
use crate::wrapped::{BINARY, Wrapped, read};

/// The names and contents of the files in `--save-dir`.
fn files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(dir.join("state")).unwrap().map(Result::unwrap);
    let mut files: Vec<_> = entries
        .map(|it| {
            let name = it.file_name().into_string().unwrap();
            (name, fs::read(it.path()).unwrap_or_default())
        })
        .collect();
    files.sort();
    files
}

#[test]
fn a_state_that_cannot_be_restored_ends_the_start_and_stays() {
    let damage = |path: &Path| fs::write(path, "damaged").unwrap();
    let hide = |path: &Path| {
        fs::rename(path, path.with_extension("state.before-shrink")).unwrap();
        fs::create_dir(path).unwrap();
    };
    let cases = [
        (damage as fn(&Path), RESTORE),
        (hide, RESTORE),
        (|_| {}, "--restore=exec:false"),
    ];
    for (spoil, restore) in cases {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        save_41_orders(dir);
        spoil(&dir.join(STATE));
        let before = files(dir);

        let args = [DIR, SAVE, restore, "--", "touch", "ran"];
        let output = child::image(BINARY, &args).current_dir(dir).output();
        let output = output.unwrap();
        let log = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(125), "{log}");
        assert!(
            log.contains(STATE) && log.contains("move the file away"),
            "{log}"
        );
        assert!(!dir.join("ran").exists());
        assert_eq!(files(dir), before);
    }
}

#[test]
fn a_sidecar_stays_unready_and_saves_nothing_until_the_state_is_restored() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    let good = fs::read(dir.join(STATE)).unwrap();
    fs::write(dir.join(STATE), "damaged").unwrap();
    fs::write(dir.join("memory"), "").unwrap();

    let program = Program::start();
    let mut sidecar = program.sidecar(dir, &[DIR, SAVE, RESTORE]);
    sidecar.until_failure("/pod-readyz", "cannot restore");
    sidecar.stop();
    assert_eq!(read(dir, STATE), "damaged");

    fs::write(dir.join(STATE), good).unwrap();
    let _sidecar = program.ready_sidecar(dir, &[DIR, SAVE, RESTORE]);
    assert_eq!(read(dir, "memory"), "41 orders");
}

#[test]
fn a_slow_restore_is_not_cut_off() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    let slow = "--restore=exec:sleep 1; cat > memory";
    let _wrapped = Wrapped::ready(
        dir,
        &with_program(&[DIR, SAVE, slow, "--hook-timeout=100ms"]),
    );
    assert_eq!(read(dir, "memory"), "41 orders");
}

#[test]
fn a_requested_restore_fails_if_the_command_does_not_read_the_state() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    save_41_orders(dir);
    let wrapped = Wrapped::ready(dir, &with_program(&[DIR, SAVE, "--restore=exec:true"]));
    let message = wrapped.ctl_refused(&format!("state restore {}", dir.join(STATE).display()));
    assert!(message.contains("without reading it"), "{message}");
}

#[test]
fn a_second_instance_waits_for_the_last_writes_of_the_first() {
    let [old_dir, new_dir] = [tempdir().unwrap(), tempdir().unwrap()];
    let [old_dir, new_dir] = [old_dir.path(), new_dir.path()];
    save_41_orders(old_dir);
    let shared = format!("--save-dir={}", old_dir.join("state").display());
    let args = with_program(&[&shared, SAVE, RESTORE]);
    let mut old = Wrapped::ready(old_dir, &args);

    let new = Wrapped::start(new_dir, &args);
    new.until_failure("/readyz", "another container-init uses");
    // An instance that is stopped while it waits must not save.
    let mut impatient = child::image(BINARY, &args);
    impatient.current_dir(new_dir);
    let mut impatient = Child::start(impatient);
    wait::until("the third instance waits", || {
        impatient.log().concat().contains("waiting for it to exit")
    });
    impatient.signal(testing::Signal::SIGTERM);
    impatient.end();

    fs::write(old_dir.join("memory"), "42 orders").unwrap();
    assert_eq!(old.stop(), Some(0));
    new.until_status("/readyz", 200);
    assert_eq!(read(new_dir, "memory"), "42 orders");
}

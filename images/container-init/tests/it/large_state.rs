//! Tests that a large state needs no memory, and that a tight disk neither prevents a save nor damages the state.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tempfile::tempdir;
use testing::server::{Server, respond};
use testing::{Child, child, needs};

use crate::wrapped::{Wrapped, read};

const KIB: usize = 1024;
const NO_RESTORE: &str = "--restore=exec:false";
const PROGRAM: [&str; 5] = ["--save-dir=state", "--exit-map=143=0", "--", "sleep", "600"];
const NAMESPACES: [&str; 2] = ["--map-root-user", "--mount"];

/// Bytes whose pattern does not repeat at the boundaries of blocks.
fn data(bytes: usize) -> Vec<u8> {
    let pattern: Vec<u8> = (0..251).collect();
    let mut data = pattern.repeat(bytes.div_ceil(pattern.len()));
    data.truncate(bytes);
    data
}

fn with_program<'a>(flags: &[&'a str]) -> Vec<&'a str> {
    [flags, &PROGRAM].concat()
}

/// A container-init whose `--save-dir` is a file system of its own.
struct OwnDisk<'a> {
    dir: &'a Path,
    init: Wrapped,
}

impl<'a> OwnDisk<'a> {
    fn start(dir: &'a Path, mount_options: &str, flags: &[&str]) -> Self {
        Self::start_after(dir, "true", mount_options, flags)
    }

    /// Shows container-init a memory limit that has no room for a state.
    fn start_without_memory(dir: &'a Path, mount_options: &str, flags: &[&str]) -> Self {
        let limit = "mount -t tmpfs none /sys/fs/cgroup && (cd /sys/fs/cgroup && mkdir memory \
                     && echo 8388608 | tee memory.max > memory/memory.limit_in_bytes)";
        Self::start_after(dir, limit, mount_options, flags)
    }

    fn start_after(dir: &'a Path, setup: &str, mount_options: &str, flags: &[&str]) -> Self {
        needs::namespaces(&NAMESPACES);
        fs::create_dir(dir.join("state")).unwrap();
        let script =
            format!(r#"{setup} && mount -t tmpfs -o {mount_options} none state && exec "$@""#);
        let wrapper = [&["unshare"], &NAMESPACES[..], &["sh", "-c", &script, "sh"]].concat();
        let start = |command| {
            let mut command = child::through(&wrapper, &command);
            command.current_dir(dir);
            Some(Child::start(command))
        };
        let init = Wrapped::start_by(dir, &with_program(flags), start).unwrap();
        init.until_status("/readyz", 200);
        Self { dir, init }
    }

    /// The path of a file in `--save-dir`, for processes outside its mount namespace.
    fn path(&self, name: &str) -> String {
        format!("/proc/{}/cwd/state/{name}", self.init.child.pid())
    }

    fn set_data(&self, bytes: usize) {
        fs::write(self.dir.join("data"), data(bytes)).unwrap();
    }

    #[track_caller]
    fn assert_saved(&self, bytes: usize) {
        let file = fs::read(self.path("container-init.state")).unwrap();
        let start = file.iter().position(|byte| *byte == b'\n').unwrap() + 1;
        assert!(
            file[start..file.len() - 73] == data(bytes),
            "{} bytes",
            file.len()
        );
    }
}

fn peak_bytes(init: &Wrapped) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", init.child.pid())).unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    let kib: usize = rest.split_whitespace().next().unwrap().parse().unwrap();
    kib << 10
}

#[test]
fn commands_get_seekable_files_on_the_disk_of_the_save_dir() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let args = with_program(&[
        "--save=exec:echo wrong; echo 41 orders > /dev/stdout; stat -L -c '%d %F' /dev/fd/3 3>&1 >> files",
        "--restore=exec:cat > data; stat -L -c '%d %F' /dev/stdin >> files",
    ]);
    assert_eq!(Wrapped::ready(dir, &args).stop(), Some(0));
    let restarted = Wrapped::ready(dir, &args);
    restarted.ctl("state save -");

    assert_eq!(read(dir, "data"), "41 orders\n");
    let mut stat = child::command("stat", &["-c", "%d regular file", "state"]);
    let expected = String::from_utf8(stat.current_dir(dir).output().unwrap().stdout).unwrap();
    assert_eq!(read(dir, "files"), expected.repeat(3));
}

#[test]
fn http_hooks_pass_the_state_without_holding_it_in_memory() {
    const BYTES: usize = 6000 * KIB;
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let restored = Arc::new(Mutex::new(Vec::new()));
    let state_bytes = Arc::new(AtomicUsize::new(0));
    let server = Server::streaming({
        let state_bytes = Arc::clone(&state_bytes);
        let restored = Arc::clone(&restored);
        move |request, stream| {
            if request.path == "/save" {
                return respond(stream, 200, "", data(state_bytes.load(Ordering::SeqCst)));
            }
            restored.lock().clone_from(&request.body);
            respond(stream, 200, "", "")
        }
    });
    let [save, restore] =
        ["save", "restore"].map(|it| format!("--{it}=http://{}/{it}", server.address));
    let init = Wrapped::ready(dir, &with_program(&[&save, &restore]));
    let backup = dir.join("backup");
    let pass_state = |bytes| {
        state_bytes.store(bytes, Ordering::SeqCst);
        init.ctl(&format!("state save {}", backup.display()));
        init.ctl(&format!("state restore {}", backup.display()));
        assert!(*restored.lock() == data(bytes));
    };

    // The first round loads the code and fills the buffers.
    pass_state(500 * KIB);
    let previous_peak = peak_bytes(&init);
    pass_state(BYTES);
    let growth = peak_bytes(&init).saturating_sub(previous_peak);
    assert!(growth < BYTES / 2, "{growth}");
}

#[test]
fn a_state_that_fits_only_once_is_saved() {
    for (save, disk_kib, state_kib) in [
        ("cat data", 9000, 4600),
        // These hooks need the space for themselves. The last two ignore that their output is cut off.
        (
            "cp data state/own && cat state/own && rm state/own",
            4200,
            2200,
        ),
        ("cp data state/own; cat state/own; rm state/own", 300, 200),
        // The disk has plenty of room before and after this hook.
        (
            "cp data state/own; sleep 1; cat state/own; rm state/own",
            9000,
            6000,
        ),
    ] {
        let dir = tempdir().unwrap();
        let flags = [&format!("--save=exec:{save}"), NO_RESTORE];
        let disk = OwnDisk::start(dir.path(), &format!("size={disk_kib}k"), &flags);
        disk.set_data(state_kib * KIB);
        disk.init.ctl("state save");
        disk.assert_saved(state_kib * KIB);
    }
}

#[test]
fn the_previous_state_survives_a_save_that_does_not_fit() {
    let dir = tempdir().unwrap();
    let flags = ["--save=exec:cat data; true", NO_RESTORE];
    let disk = OwnDisk::start(dir.path(), "size=4200k", &flags);
    disk.set_data(KIB);
    disk.init.ctl("state save");

    disk.set_data(5000 * KIB);
    let error = disk.init.ctl_refused("state save");
    assert!(error.contains("No space left"), "{error}");
    disk.assert_saved(KIB);
}

#[test]
fn a_hook_that_hands_over_its_data_runs_once_and_its_output_is_saved() {
    let dirs = [tempdir().unwrap(), tempdir().unwrap()];
    let starts = [OwnDisk::start, OwnDisk::start_without_memory];
    for (start, dir) in starts.into_iter().zip(&dirs) {
        let flags = ["--save=exec:cat data && : > data", NO_RESTORE];
        let disk = start(dir.path(), "size=8m", &flags);
        disk.set_data(7000 * KIB);
        disk.init.ctl("state save");
        disk.assert_saved(7000 * KIB);
    }
}

#[test]
fn without_memory_the_previous_state_survives_a_hook_that_ignores_a_full_disk() {
    // The free space is sampled, so a file of the hook must exist for longer than a busy machine delays a sample.
    for save in [
        "cat data; true",
        "cp data state/own; cat state/own; sleep 0.2; rm state/own",
        "cp data state/own; sleep 0.2; cat data; rm state/own",
    ] {
        let dir = tempdir().unwrap();
        let flags = [&format!("--save=exec:echo >> runs; {save}"), NO_RESTORE];
        let disk = OwnDisk::start_without_memory(dir.path(), "size=9000k", &flags);
        disk.set_data(KIB);
        disk.init.ctl("state save");

        disk.set_data(if save.contains("own") { 6000 } else { 10_000 } * KIB);
        let error = disk.init.ctl_refused("state save");
        assert!(error.contains("No space left"), "{save}: {error}");
        disk.assert_saved(KIB);
        assert_eq!(read(dir.path(), "runs"), "\n\n");
    }
}

#[test]
fn a_restore_that_unpacks_its_input_runs_once() {
    let dir = tempdir().unwrap();
    let restore = "--restore=exec:set -C; cat /dev/stdin /dev/stdin > state/own";
    let flags = ["--save=exec:cat data", "--restart=on-failure", restore];
    let disk = OwnDisk::start(dir.path(), "size=35m", &flags);
    disk.set_data(10_000 * KIB);
    disk.init.ctl("state save");

    restart_program(&disk.init);
    assert!(fs::read(disk.path("own")).unwrap() == data(10_000 * KIB).repeat(2));
}

#[test]
fn a_state_that_has_shrunk_keeps_its_predecessors_on_a_full_disk() {
    let dir = tempdir().unwrap();
    let flags = ["--save=exec:cat data | cat; echo broken >&2", NO_RESTORE];
    let disk = OwnDisk::start(dir.path(), "size=4200k", &flags);
    let save = |bytes| {
        disk.set_data(bytes);
        disk.init.ctl("state save");
    };
    let size_in_kib = |suffix: &str| {
        let path = disk.path(&format!("container-init.state.before-shrink{suffix}"));
        fs::metadata(path).ok().map(|it| it.len() as usize / KIB)
    };

    for bytes in [100 * KIB, 10 * KIB, 3000 * KIB] {
        save(bytes);
    }
    assert_eq!(size_in_kib(""), None);
    save(20);
    disk.assert_saved(20);
    assert_eq!(size_in_kib(""), Some(3000));
    let log = &disk.init.child;
    assert_eq!(
        log.logged("a hook wrote to its standard error")["stderr"],
        "broken"
    );
    log.logged(
        "the new state has shrunk to under a tenth, so the previous state is kept as a copy",
    );

    for bytes in [200 * KIB, 20, 300 * KIB, 20, 100 * KIB, 20] {
        save(bytes);
    }
    let sizes = ["", ".2", ".3", ".4"].map(size_in_kib);
    assert_eq!(sizes, [Some(100), Some(3000), Some(300), None]);
}

#[test]
fn a_restore_leaves_the_disk_space_that_its_hook_needs() {
    // Several copies stand for an archive that the hook unpacks.
    for (copies, disk_kib, state_kib) in [(1, 5000, 1700), (22, 4700, 200)] {
        let dir = tempdir().unwrap();
        let restore = format!(
            "--restore=exec:cat {}> state/own",
            "/dev/stdin ".repeat(copies)
        );
        let flags = ["--save=exec:cat data", "--restart=on-failure", &restore];
        let disk = OwnDisk::start(dir.path(), &format!("size={disk_kib}k"), &flags);
        disk.set_data(state_kib * KIB);
        disk.init.ctl("state save");

        restart_program(&disk.init);
        assert!(fs::read(disk.path("own")).unwrap() == data(state_kib * KIB).repeat(copies));
    }
}

#[test]
fn reads_of_the_state_are_noticed_without_access_times() {
    for (command, is_read) in [("cp /dev/stdin copy", true), ("test -s /dev/stdin", false)] {
        let dir = tempdir().unwrap();
        let restore = format!("--restore=exec:{command}");
        let flags = [
            "--save=exec:echo 41 orders",
            "--restart=on-failure",
            &restore,
        ];
        let disk = OwnDisk::start(dir.path(), "noatime,size=20m", &flags);
        disk.init.ctl("state save");

        restart_program(&disk.init);
        let status = disk.init.ctl("status");
        assert_ne!(status.contains("has not read it"), is_read, "{status}");
    }
}

/// Kills the program, and waits until the next one has got its state.
fn restart_program(init: &Wrapped) {
    let response = testing::http::post(init.admin, "/mgmt/v1/signal", r#"{"signal":"KILL"}"#);
    assert!(response.unwrap().status < 300);
    init.child.logged("the state is restored");
    init.until_status("/readyz", 200);
}

//! Repeats tests of this binary on real mounts of file systems without birth times.

use std::fs;

use testing::{needs, skip};

const OVERLAY: &str = "fuse-overlayfs -o lowerdir=lower,upperdir=upper,workdir=work mount";
const BINDFS: &str = "bindfs upper mount";
const ALL: [&str; 8] = [
    "rotation::",
    "rollers::logrotate::",
    "rollers::matrix::",
    "crashes::",
    "descriptors::more_files",
    "layouts::",
    "reports::",
    "--skip=overwritten_with_the_same_lines",
];
/// Exit code if the file system cannot be mounted.
const NO_MOUNT: i32 = 77;

/// The mount and its daemon are in namespaces of their own, and end with the tests.
fn repeat(mount: &str, tests: &[&str]) {
    let namespaces = ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    needs::program(mount.split(' ').next().unwrap());
    needs::program("logrotate");
    needs::namespaces(&namespaces);
    let dir = tempfile::tempdir().unwrap();
    for name in ["lower", "upper", "work", "mount"] {
        fs::create_dir(dir.path().join(name)).unwrap();
    }

    let script = format!(
        r#"(cd "$0" && chmod 755 . && {mount}) || exit {NO_MOUNT}; TMPDIR="$0/mount" "$@" --test-threads=4"#
    );
    let output = needs::command("unshare")
        .args(namespaces)
        .args(["sh", "-c", &script])
        .arg(dir.path())
        .arg(std::env::current_exe().unwrap())
        .args(tests)
        .output()
        .unwrap();
    if output.status.code() == Some(NO_MOUNT) {
        return skip::because("FUSE cannot be mounted");
    }
    let report = String::from_utf8_lossy(&output.stdout);
    println!("{report}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && !report.contains(" 0 passed"));
}

#[test]
fn usual_rotation_and_new_pods_on_fuse_overlayfs() {
    repeat(
        OVERLAY,
        &[
            "rollers::logrotate::nginx",
            "logrotate_as_debian_uses_it",
            "layouts::pods::",
        ],
    );
}

#[test]
fn all_on_fuse_overlayfs() {
    repeat(OVERLAY, &ALL);
}

#[test]
fn all_on_bindfs() {
    repeat(BINDFS, &ALL);
}

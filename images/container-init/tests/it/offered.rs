//! Keeps everything on which users of released versions rely.

use testing::offered::Offered;

use crate::wrapped::BINARY;

#[test]
fn other_names_offered_by_released_versions() {
    let mut offered = Offered::new(BINARY);
    let dir = tempfile::tempdir().unwrap();
    offered.add_exit(
        "it is installed",
        &["install", dir.path().to_str().unwrap()],
    );
    for entry in dir.path().read_dir().unwrap() {
        offered.add(format!(
            "installed file {}",
            entry.unwrap().file_name().display()
        ));
    }
    for name in ["tini", "dumb-init", "catatonit"] {
        offered.add_help(name, &dir.path().join(name), &[]);
    }
    offered.compare("other-names.txt");
}

#[test]
fn exit_codes_offered_by_released_versions() {
    let mut offered = Offered::new(BINARY);
    for (when, words) in [
        (
            "the configuration file is missing",
            "--config /nowhere check /bin/true",
        ),
        ("check finds the program", "check /bin/true"),
        ("check finds no program", "check /nowhere"),
        ("a flag is unknown", "--no-such-flag -- /bin/true"),
        (
            "no process answers the health check",
            "healthcheck --probe-addr 127.0.0.1:1",
        ),
        ("the program fails", "--interface off -- /bin/false"),
        ("the program is not found", "--interface off -- /nowhere"),
        (
            "the program is not executable",
            "--interface off -- /etc/passwd",
        ),
        (
            "--wait-for does not pass",
            "--interface off --wait-for file:/nowhere --wait-timeout 10ms -- /bin/true",
        ),
    ] {
        offered.add_exit(when, &words.split(' ').collect::<Vec<_>>());
    }
    offered.compare("exit-codes.txt");
}

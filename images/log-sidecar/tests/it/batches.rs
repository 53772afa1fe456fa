//! Runs the commands with limits that spread a small archive over many batches.

use std::fs;

use testing::child;

use crate::harness::{Rig, assert_same, lines};
use crate::reading::printed;

/// Two files with three generations each, and their text.
fn archive() -> (Rig, String) {
    let rig = Rig::new("cut: {raw: 1KiB}\ndate-from: lines").with_store_prefix("{date}");
    let mut text = String::new();
    for name in ["a.log", "b.log"] {
        for (day, count) in [(1, 300), (2, 20), (3, 150)] {
            let dated =
                lines(0..count).replace("line", &format!("2024-03-0{day}T10:00:00Z {name}"));
            rig.write(name, &dated);
            text += &dated;
        }
        rig.drain();
    }
    (rig, text)
}

#[test]
fn batches_change_no_result() {
    testing::needs::debug_build();
    let (rig, text) = archive();
    let logs = rig.logs().display().to_string();
    let commands: [&[&str]; 6] = [
        &["ls"],
        &["ls", "--long"],
        &["cat"],
        &["cat", "--since=2024-03-02", "--until=2024-03-03"],
        &["verify"],
        &["verify", "--deep", "--against", &logs],
    ];
    let in_batches = |args: &[&str]| {
        rig.command(args)
            .env("TEST_LARGE_ARCHIVE", "1")
            .output()
            .unwrap()
    };
    for command in ["restore", "export"] {
        let dir = rig.path(command);
        assert!(
            in_batches(&[command, dir.to_str().unwrap()])
                .status
                .success()
        );
        let mut paths: Vec<_> = fs::read_dir(dir.join("web"))
            .unwrap()
            .map(|it| it.unwrap().path())
            .collect();
        paths.sort();
        let written: String = paths
            .iter()
            .map(|it| fs::read_to_string(it).unwrap())
            .collect();
        assert_same(&written, &text, command);
    }
    for args in commands {
        assert_eq!(
            in_batches(args).stdout,
            printed(&rig, args).as_bytes(),
            "{args:?}"
        );
    }

    let mut keys: Vec<_> = rig.objects().into_keys().collect();
    fs::remove_file(rig.path("store").join(&keys[9])).unwrap();
    fs::write(rig.path("store").join(keys.last().unwrap()), "damaged").unwrap();
    for args in commands {
        assert_eq!(in_batches(args), rig.run(args), "{args:?}");
    }

    // The generations of the last day have no seal, so they may still grow.
    assert!(in_batches(&["prune", "--keep", "1ms"]).status.success());
    keys.retain(|key| key.starts_with("2024-03-03"));
    assert_eq!(Vec::from_iter(rig.objects().into_keys()), keys);
}

#[test]
fn progress_appears_only_on_a_terminal() {
    let rig = crate::reading::saved(&[("app.log", "a line\n")]);
    let on_terminal = ["python3", "-c", "import pty, sys; pty.spawn(sys.argv[1:])"];
    let dir = rig.path("out").display().to_string();
    for args in [
        &["ls"][..],
        &["cat"],
        &["verify"],
        &["prune", "--keep=1d"],
        &["restore", &dir],
        &["export", &dir],
    ] {
        let output = child::through(&on_terminal, &rig.command(args))
            .env("TERM", "xterm")
            .output()
            .unwrap();
        assert!(
            String::from_utf8_lossy(&output.stdout).contains("1 objects listed"),
            "{output:?}"
        );
    }
    assert_eq!(rig.run(&["cat"]).stderr, b"");
}

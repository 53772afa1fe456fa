//! Checks what users of macOS, Alpine and Windows get from a clone.

use std::process::Command;

use crate::{files, read, root};

#[test]
fn the_first_error_on_macos_and_alpine_has_the_docker_command_of_the_readme() {
    let dir = tempfile::tempdir().unwrap();
    for target in ["aarch64-apple-darwin", "x86_64-unknown-linux-musl"] {
        // The check fails before cargo needs the target's standard library.
        let output = Command::new(env!("CARGO"))
            .args(["check", "--color=never", "--package=platform-check"])
            .args(["--target", target, "--target-dir"])
            .arg(dir.path())
            .current_dir(root())
            .output()
            .unwrap();
        let messages = String::from_utf8_lossy(&output.stderr);
        let first = messages.lines().find(|line| line.starts_with("error"));
        let first = first.expect(&messages);
        assert!(first.contains("needs Linux with glibc"), "{messages}");

        let command = &first[first.find("docker build").expect(first)..];
        assert!(read("README.md").contains(command), "{command}");
    }
}

#[test]
fn crates_with_system_calls_are_compiled_after_the_platform_check() {
    for path in files().iter().filter(|path| path.ends_with("/Cargo.toml")) {
        let manifest = read(path);
        let manifest = manifest.split("[dev-dependencies]").next().unwrap();
        let has_any = |names: &[&str]| {
            let mut keys = manifest
                .lines()
                .filter_map(|line| line.split(['.', ' ']).next());
            keys.any(|key| names.contains(&key))
        };
        assert!(
            !has_any(&["libc", "nix", "rustix"])
                || has_any(&["platform-check", "processes", "management", "testing"]),
            "{path} must depend on platform-check, as crates/processes does"
        );
    }
}

#[test]
fn git_gives_scripts_unix_line_endings_and_leaves_test_data_alone() {
    let output = testing::needs::command("git")
        .args(["ls-files", "--eol"])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let is_unconverted = line.contains("attr/-text");
        if line.starts_with("i/crlf")
            || line.starts_with("i/mixed")
            || line.contains("/tests/released/")
        {
            assert!(is_unconverted, "{line}");
        } else {
            assert!(is_unconverted || line.contains("eol=lf"), "{line}");
        }
    }
}

//! Plants changes in a repository, and checks which commands they select.

use super::*;
use crate::process::command;

/// The commands for the changes that a shell script makes. Its function `edit` changes or creates a file.
fn commands_after(script: &str) -> Vec<String> {
    testing::needs::program("git");
    const START: &str = r#"
        edit() { mkdir -p "$(dirname "$1")"; echo line >> "$1"; }
        commit() { git add -A; git -c user.name=test -c user.email=test@example.com commit -qm change; }
        git init -q; edit images/log-sidecar/src/lib.rs; edit crates/tls/src/lib.rs; commit; git branch base
    "#;
    let dir = tempfile::tempdir().unwrap();
    let mut shell = command("sh", &["-ec", &format!("{START}{script}")]);
    run_command(
        shell
            .current_dir(&dir)
            .env("GIT_CONFIG_GLOBAL", "/dev/null"),
    )
    .unwrap();
    commands(&Changes::since(dir.path(), "base").unwrap())
}

#[test]
fn the_files_of_an_image_select_only_that_image() {
    for (script, images) in [
        ("edit images/log-sidecar/src/lib.rs", "log-sidecar"),
        ("rm images/log-sidecar/src/lib.rs; commit", "log-sidecar"),
        ("edit images/log-sidecar/crates/tailing/é.rs", "log-sidecar"),
        (
            "edit docs/leader-elector/api.md; edit CHANGELOG.md",
            "leader-elector",
        ),
        ("edit Dockerfile.container-init", "container-init"),
        ("edit compose/redis-cluster.yml", "ambassador-proxy"),
        ("edit compose/workqueue/pipeline.yml", "workqueue-worker"),
        (
            "git mv images/log-sidecar images/scatter-gather; commit",
            "log-sidecar --image scatter-gather",
        ),
    ] {
        let expected = [
            "test --repository".to_owned(),
            format!("test --image {images}"),
            format!("lint --image {images}"),
            format!("e2e --image {images}"),
        ];
        assert_eq!(commands_after(script), expected, "{script}");
    }
}

#[test]
fn shared_and_unknown_files_select_everything() {
    for file in [
        "crates/tls/src/lib.rs",
        "Cargo.lock",
        "compose/sidecars/pod.yml",
        "kubernetes/components/log-sidecar/kustomization.yaml",
        "images/log-sidecar-2/main.rs",
        "unknown",
    ] {
        assert_eq!(commands_after(&format!("edit {file}")), COMPLETE, "{file}");
    }
}

#[test]
fn an_image_keeps_its_slow_tests_beside_a_shared_change() {
    let commands = commands_after("edit Cargo.lock; edit images/log-sidecar/Cargo.toml");
    assert_eq!(
        commands,
        [&COMPLETE[..], &["test --slow --image log-sidecar"]].concat()
    );
}

#[test]
fn prose_and_later_commits_of_the_base_select_no_image() {
    for script in [
        "edit docs/contributing/testing.md",
        "git checkout -q base; edit Cargo.lock; commit; git checkout -q -",
    ] {
        assert_eq!(commands_after(script), ["test --repository", "site"]);
    }
}

//! `cargo test --package NAME` reuses the dependencies that `cargo test` has built.

use std::collections::BTreeSet;
use std::process::Command;

use crate::{files, images, read, root};

/// Names of packages, each with its features.
type Dependencies = BTreeSet<(String, BTreeSet<String>)>;

/// Dependencies with their features, as `cargo test` builds them with these arguments.
fn dependencies(arguments: &[&str]) -> Dependencies {
    let output = Command::new("cargo")
        .args([
            "tree", "--locked", "--prefix", "none", "--format", "{p}|{f}",
        ])
        .args(arguments)
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout).expect("names are UTF-8");
    let features = |text: &str| text.split(',').map(str::to_owned).collect();
    let line = |line: &str| {
        let (package, rest) = line.trim_end_matches(" (*)").split_once('|')?;
        // Only members of the workspace have a path.
        let package = package.trim_end_matches(" (proc-macro)");
        (!package.ends_with(')')).then(|| (package.to_owned(), features(rest)))
    };
    text.lines().filter_map(line).collect()
}

#[test]
fn no_dependency_is_built_twice() {
    const LIST: &str = "tests/workspace-hack/Cargo.toml";
    let with_list: Vec<String> = files()
        .into_iter()
        .filter(|path| path.ends_with("/Cargo.toml"))
        .filter(|path| read(path).contains("\nworkspace-hack.workspace = true\n"))
        .filter_map(|path| {
            Some(
                path.strip_suffix("/Cargo.toml")?
                    .rsplit('/')
                    .next()?
                    .to_owned(),
            )
        })
        .collect();
    for image in images() {
        assert!(
            with_list.contains(&image),
            "{image} has no development dependency workspace-hack"
        );
    }
    let all = dependencies(&[]);
    let mut missing = BTreeSet::new();
    for member in with_list {
        missing.extend(missing_features(&all, &["--package", &member]));
    }
    // `cargo xtask test` builds these packages together.
    let tested = ["--workspace", "--exclude=bench", "--exclude=*-fuzz"];
    missing.extend(missing_features(&all, &tested));
    assert!(missing.is_empty(), "{LIST} lacks: {missing:#?}");
}

/// `cargo xtask test` builds `xtask` first.
#[test]
fn the_tests_reuse_the_dependencies_of_xtask() {
    let arguments = ["--package", "xtask", "--edges", "normal,build"];
    let missing = missing_features(&dependencies(&[]), &arguments);
    assert!(missing.is_empty(), "xtask/Cargo.toml lacks: {missing:#?}");
}

/// Describes the dependencies that have other features with these arguments than in `all`.
fn missing_features(all: &Dependencies, arguments: &[&str]) -> Vec<String> {
    let mut missing = Vec::new();
    for (package, features) in dependencies(arguments).difference(all) {
        let lacks = all
            .iter()
            .filter(|(other, _)| other == package)
            .map(|(_, all)| {
                all.symmetric_difference(features)
                    .cloned()
                    .collect::<Vec<_>>()
            })
            .min_by_key(Vec::len);
        // `cargo test` does not build the dependencies that only the tools have.
        let Some(lacks) = lacks else { continue };
        missing.push(format!(
            "{package} with the features {lacks:?} (for {arguments:?})"
        ));
    }
    missing
}

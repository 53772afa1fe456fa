//! Rules for the text of all files.

use crate::{files, read};

#[test]
fn every_document_has_one_title() {
    for path in files().iter().filter(|path| path.ends_with(".md")) {
        let mut in_code = false;
        let mut titles = 0;
        for line in read(path).lines() {
            if line.trim_start().starts_with("```") {
                in_code = !in_code;
            }
            titles += usize::from(!in_code && line.starts_with("# "));
        }
        assert_eq!(titles, 1, "{path}");
    }
}

#[test]
fn an_ignored_test_says_what_it_needs() {
    for path in files().iter().filter(|path| path.ends_with(".rs")) {
        for line in read(path).lines().map(str::trim) {
            assert!(
                !line.starts_with("#[ignore") || line.starts_with("#[ignore = \"needs "),
                "{path}: only a unit test that needs a program or its own process may be ignored"
            );
        }
    }
}

#[test]
fn integration_tests_ask_for_their_programs() {
    const ALWAYS_INSTALLED: [&str; 8] = [
        "cp",
        "grep",
        "id",
        "mkfifo",
        "sh",
        "sha256sum",
        "sleep",
        "true",
    ];
    let is_test = |path: &&String| {
        path.starts_with("images/") && path.contains("/tests/it/") && path.ends_with(".rs")
    };
    for path in files().iter().filter(is_test) {
        for rest in read(path).split("Command::new(\"").skip(1) {
            let (program, _) = rest.split_once('"').expect("a string literal");
            assert!(
                ALWAYS_INSTALLED.contains(&program),
                "{path}: start {program} with `testing::needs::command`"
            );
        }
    }
}

#[test]
fn the_architecture_names_only_files_that_exist() {
    let text = read("docs/contributing/architecture.md");
    let code_spans = text.split('`').skip(1).step_by(2);
    let is_path = |span: &&str| {
        let is_from_root = ["crates/", "images/", "xtask/"].map(|top| span.starts_with(top));
        is_from_root.contains(&true) && !span.contains("IMAGE")
    };

    let paths: Vec<&str> = code_spans.filter(is_path).collect();
    assert!(!paths.is_empty());
    for path in paths {
        assert!(crate::root().join(path).exists(), "{path} does not exist");
    }
}

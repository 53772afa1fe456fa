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
        let is_from_root =
            ["crates/", "images/", "tests/", "xtask/"].map(|top| span.starts_with(top));
        is_from_root.contains(&true) && !span.contains("IMAGE")
    };

    let paths: Vec<&str> = code_spans.filter(is_path).collect();
    assert!(!paths.is_empty());
    for path in paths {
        assert!(crate::root().join(path).exists(), "{path} does not exist");
    }
}

/// `prune` deletes all that a URL's placeholders match, so a copied URL must not match those of other services.
#[test]
fn printed_store_urls_begin_with_a_service_and_its_environment() {
    let is_printed = |path: &&String| {
        let is_recipe = path.starts_with("compose/") || path.starts_with("kubernetes/");
        path.ends_with(".md") || (is_recipe && path.ends_with("ml"))
    };
    let mut count = 0;
    for path in files().iter().filter(is_printed) {
        let text = read(path);
        let urls = text.lines().filter_map(|line| {
            let line = line.trim_start();
            line.strip_prefix("store: {url: \"")
                .or_else(|| line.strip_prefix("url: \"s3://"))
        });
        for url in urls {
            let (fixed, _) = url.split_once(['{', '"']).expect("a quoted URL");
            let has_environment = ["/prod/", "/test/"].iter().any(|it| fixed.contains(it));
            assert!(has_environment, "{path}: {url}");
            count += 1;
        }
    }
    assert!(count > 10, "only {count} URLs were found");
}

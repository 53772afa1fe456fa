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
fn no_test_is_ignored() {
    for path in files().iter().filter(|path| path.ends_with(".rs")) {
        let is_ignored = |line: &str| line.trim_start().starts_with("#[ignore");
        assert!(
            !read(path).lines().any(is_ignored),
            "{path}: no command runs ignored tests"
        );
    }
}

#[test]
fn the_architecture_names_only_files_that_exist() {
    let text = read("docs/architecture.md");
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

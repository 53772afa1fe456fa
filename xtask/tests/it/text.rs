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
fn no_file_speaks_of_a_machine_or_of_unfinished_work() {
    // The words are joined here, so that this file does not contain them.
    let words = [
        ["/wo", "rk/"],
        ["/ro", "ot/"],
        ["/ho", "me/"],
        ["/Use", "rs/"],
        ["FIX", "ME"],
    ]
    .map(|halves| halves.concat());
    let todo = ["TO", "DO"].concat();
    for path in files() {
        // Binary files are left out.
        let Ok(text) = std::fs::read_to_string(crate::root().join(&path)) else {
            continue;
        };
        for (number, line) in text.lines().enumerate() {
            // A module is called `root`.
            let line = line.replace("src/root/", "");
            let found = words
                .iter()
                .chain([&todo])
                .find(|word| line.contains(word.as_str()));
            assert_eq!(found, None, "{path}:{}: {line}", number + 1);
        }
    }
}

#[test]
fn sources_keep_the_rules_that_no_lint_checks() {
    for path in files().iter().filter(|path| path.ends_with(".rs")) {
        assert!(
            !path.ends_with("/mod.rs"),
            "{path}: modules are foo.rs and foo/"
        );
        for (number, line) in read(path).lines().enumerate() {
            let line = line.trim_start();
            for attribute in ["#[ignore", "#[should_panic", "#[allow", "#![allow"] {
                assert!(
                    !line.starts_with(attribute),
                    "{path}:{}: {line}",
                    number + 1
                );
            }
        }
    }
}

#[test]
fn lines_end_cleanly() {
    // Test data may contain any bytes.
    const ENDINGS: [&str; 6] = [".md", ".py", ".rs", ".toml", ".yaml", ".yml"];
    let is_text = |path: &&String| ENDINGS.iter().any(|ending| path.ends_with(ending));
    for path in files().iter().filter(is_text) {
        let text = read(path);
        assert!(text.ends_with('\n'), "{path} ends within a line");
        for (number, line) in text.lines().enumerate() {
            assert_eq!(
                line,
                line.trim_end(),
                "{path}:{} ends in blanks",
                number + 1
            );
        }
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

//! Which files match, in a directory of their own.

use std::os::unix::ffi::OsStringExt;

use super::*;

fn found(pattern: &str, files: &[&str]) -> Vec<String> {
    found_without(pattern, &[], files)
}

fn found_without(pattern: &str, excluded: &[&str], files: &[&str]) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    for file in files {
        let path = dir.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
    }
    let pattern = Pattern::new(&format!("{}/{pattern}", dir.path().display())).unwrap();
    let mut exclude = Exclude::default();
    for text in excluded {
        let text = text.replace("BASE", &dir.path().display().to_string());
        exclude.add_files(&text, dir.path()).unwrap();
    }
    let pattern = pattern.without(exclude);
    let mut found = Vec::new();
    pattern.walk(&mut |place| {
        if let Entry::File(path, captures) = place {
            let path = path.strip_prefix(dir.path()).unwrap().display().to_string();
            found.push(
                captures
                    .values()
                    .fold(path, |text, value| format!("{text} {value}")),
            );
        }
    });
    found.sort();
    found
}

#[test]
fn patterns_are_as_in_a_shell() {
    let files = [
        "a.log",
        "b.log.1",
        ".c.log",
        "d/e.log",
        "d/f/g.log",
        "h [1].log",
    ];
    assert_eq!(found("*.log", &files), ["a.log", "h [1].log"]);
    assert_eq!(found("*.log*", &files), ["a.log", "b.log.1", "h [1].log"]);
    assert_eq!(found("?.log", &files), ["a.log"]);
    assert_eq!(found("[!a]*.log.[0-9]", &files), ["b.log.1"]);
    assert_eq!(
        found("**/*.log", &files),
        ["a.log", "d/e.log", "d/f/g.log", "h [1].log"]
    );
    assert_eq!(found("d/e.log", &files), ["d/e.log"]);
    assert_eq!(found(".*.log", &files), [".c.log"]);
}

#[test]
fn wildcard_characters_can_be_part_of_a_name() {
    let files = [
        "x[1].log",
        "x1.log",
        "a{b}.log",
        "a.txt",
        "a.log",
        "a.gz",
        r"dev-x\x2d1.log",
    ];
    assert_eq!(found(r"x\[1\].log", &files), ["x[1].log"]);
    assert_eq!(found("x[[]1].log", &files), ["x[1].log"]);
    assert_eq!(found(r"a\{b\}.log", &files), ["a{b}.log"]);
    assert_eq!(found("a.{log,txt}", &files), ["a.log", "a.txt"]);
    assert_eq!(found("{a,x?}.l*", &files), ["a.log", "x1.log"]);
    assert_eq!(found(r"dev-*\x2d1.log", &files), [r"dev-x\x2d1.log"]);
}

/// Exclusions work in the notations that people use for Fluent Bit, Vector and Filebeat.
#[test]
fn excluded_files_are_left_out() {
    let files = [
        "a.log",
        "a.log.gz",
        "debug.log",
        "old/a.log",
        "old/new/b.log",
        "shop/debug.log",
    ];
    for (excluded, expected) in [
        (
            &["*.gz"][..],
            &[
                "a.log",
                "debug.log",
                "old/a.log",
                "old/new/b.log",
                "shop/debug.log",
            ][..],
        ),
        (
            &["*.gz", "debug.log"],
            &["a.log", "old/a.log", "old/new/b.log"],
        ),
        (
            &["*.gz", "BASE/debug.log"],
            &["a.log", "old/a.log", "old/new/b.log", "shop/debug.log"],
        ),
        (&["*.gz", "old"], &["a.log", "debug.log", "shop/debug.log"]),
        (&["*.gz", "old/"], &["a.log", "debug.log", "shop/debug.log"]),
        (
            &["*.gz", "BASE/old/**"],
            &["a.log", "debug.log", "shop/debug.log"],
        ),
        (
            &["*.gz", "**/old/**"],
            &["a.log", "debug.log", "shop/debug.log"],
        ),
        (
            &["*.gz", "/**/new/**"],
            &["a.log", "debug.log", "old/a.log", "shop/debug.log"],
        ),
        (
            &["*.gz", "new/*.log"],
            &["a.log", "debug.log", "old/a.log", "shop/debug.log"],
        ),
        (
            &["*.gz", "BASE/*/*.log"],
            &["a.log", "debug.log", "old/new/b.log"],
        ),
        (
            &["*.{gz,zip}", "*debug*"],
            &["a.log", "old/a.log", "old/new/b.log"],
        ),
    ] {
        assert_eq!(
            found_without("**/*.log*", excluded, &files),
            expected,
            "{excluded:?}"
        );
    }
    let mut exclude = Exclude::default();
    for text in [
        r"\.gz$",
        "^debug",
        "",
        "/elsewhere/*.log",
        "[a",
        "kube_namespace:kube-system",
    ] {
        assert!(exclude.add_files(text, "/logs".as_ref()).is_err(), "{text}");
    }
    for text in ["", "kube-.*", "^web$", "a/b"] {
        assert!(exclude.add_owner("namespace", text).is_err(), "{text}");
    }
}

#[test]
fn names_in_braces_capture_parts_of_the_path() {
    let files = ["shop_web-1_ab/nginx/0.log", "other/nginx/0.log"];
    let found = found("{namespace}_{pod}_{uid}/{container}/*.log", &files);
    // In the order of their names.
    assert_eq!(found, ["shop_web-1_ab/nginx/0.log nginx shop web-1 ab"]);
}

#[test]
fn file_names_may_have_any_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let name = std::ffi::OsString::from_vec(b"\xff\n.log".to_vec());
    fs::write(dir.path().join(&name), "").unwrap();
    let pattern = Pattern::new(&format!("{}/{{app}}.log", dir.path().display())).unwrap();
    let mut apps = Vec::new();
    pattern.walk(&mut |place| {
        if let Entry::File(_, captures) = place {
            apps.push(captures["app"].clone());
        }
    });
    assert_eq!(apps, ["~ff~0a"]);
    assert_eq!(tailing::generation::unescaped("~ff~0a"), b"\xff\n");
}

#[test]
fn invalid_patterns_are_refused() {
    for text in [
        "logs/*.log",
        "/logs/",
        "/logs/**",
        "/logs/[a.log",
        "/logs/{a b}.log",
    ] {
        assert!(Pattern::new(text).is_err(), "{text}");
    }
}

//! Searches an archive as during an incident: in time order, with sources, stack traces and context.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use testing::Rng;

use crate::harness::Rig;
use crate::reading::{printed, saved};

#[test]
fn context_lines_are_those_of_grep() {
    let mut rng = Rng::from_environment();
    let rig = Rig::new("cut: {raw: 1KiB}");
    let files = ["a.log", "b.log"];
    for file in files {
        let text: String = (0..400)
            .map(|number| format!("{file} {number} kind={}\n", rng.below(8)))
            .collect();
        rig.write(file, &text);
        rig.drain();
    }
    for flags in [&["-C", "2"][..], &["-A1"], &["-B3"], &["-C4", "-A1"]] {
        let mut grep = Command::new("grep");
        grep.current_dir(rig.logs())
            .args(flags)
            .args(["-h", "kind=0"])
            .args(files);
        let expected = String::from_utf8(grep.output().unwrap().stdout).unwrap();
        assert_eq!(
            printed(&rig, &[&["cat", "--grep", "kind=0"], flags].concat()),
            expected,
            "{flags:?}"
        );
    }
}

#[test]
fn a_match_is_printed_with_its_stack_trace() {
    let java =
        "java.io.IOException: no\n\tat a.B.c(B.java:1)\nCaused by: a.Full: disk\n\t... 3 more\n";
    let python = "Traceback (most recent call last):\n  File \"a.py\", line 1\nOSError: disk\n";
    let python = &format!(
        "{python}\nThe above exception was the direct cause of the following exception:\n\n{python}"
    );
    for runtime in ["", "2024-03-01T07:00:00Z stderr F "] {
        let wrapped = |text: &str| -> String {
            text.lines()
                .map(|line| format!("{runtime}{line}\n"))
                .collect()
        };
        for stamp in ["", "2024-03-01 07:00:00 "] {
            let other = wrapped(&format!("{stamp}INFO fine\n  detail\n"));
            let records =
                [java, python].map(|trace| wrapped(&format!("{stamp}ERROR failed\n{trace}")));
            let rig = saved(&[(
                "app.log",
                &format!("{other}{}{other}", records.join(&other)),
            )]);
            for pattern in ["ERROR", "disk"] {
                assert_eq!(
                    printed(&rig, &["cat", "--multiline", "--grep", pattern]),
                    records.concat()
                );
            }
        }
    }
}

#[test]
fn the_end_of_a_line_matches_before_crlf() {
    let rig = saved(&[("app.log", "ax\r\nbx\ncx\ry\n")]);
    assert_eq!(printed(&rig, &["cat", "--grep", "x$"]), "ax\r\nbx\n");
    assert_eq!(printed(&rig, &["cat", "--grep", r"x\r$"]), "ax\r\n");
}

#[test]
fn streams_and_replicas_are_sorted_by_time_and_named() {
    let first = Rig::new("")
        .with_store_prefix("{host}/{pod}")
        .with_variable("NODE_NAME", "node")
        .with_variable("POD_NAME", "web-1");
    first.write(
        "app.log",
        "2024-03-01T07:00:03Z c\n  trace\n2024-03-01T07:00:01Z a",
    );
    first.drain();
    let second = first.beside().with_variable("POD_NAME", "db-0");
    let config = fs::read_to_string(second.config()).unwrap();
    fs::write(second.config(), config.replace("stream: web", "stream: db")).unwrap();
    second.write(
        "slow.log",
        "2024-03-01T08:00:02+01:00 b\n2024-03-01T07:00:04Z d\n",
    );
    second.drain();

    assert_eq!(
        printed(&first, &["cat", "--sort", "--with-source"]),
        "web node/web-1 app.log: 2024-03-01T07:00:01Z a\n\
         db node/db-0 slow.log: 2024-03-01T08:00:02+01:00 b\n\
         web node/web-1 app.log: 2024-03-01T07:00:03Z c\n\
         web node/web-1 app.log:   trace\n\
         db node/db-0 slow.log: 2024-03-01T07:00:04Z d\n"
    );
    let line = printed(
        &first,
        &["cat", "--json", "--with-source", "--grep", "trace"],
    );
    assert_eq!(
        serde_json::from_str::<Value>(&line).unwrap(),
        json!({"stream": "web", "host": "node", "pod": "web-1", "file": "app.log", "line": "  trace"})
    );
}

#[test]
fn a_pattern_sees_the_line_break_only_if_it_names_it() {
    let rig = saved(&[("app.log", "a\n\nB \n")]);
    for (pattern, expected) in [
        ("^$", "\n"),
        (r"\s$", "B \n"),
        (r"a\n", "a\n"),
        (r"a( |\n)", "a\n"),
        ("b", ""),
    ] {
        assert_eq!(printed(&rig, &["cat", "--grep", pattern]), expected);
    }
    assert_eq!(
        printed(&rig, &["cat", "--ignore-case", "--grep", "b"]),
        "B \n"
    );
}

#[test]
fn a_line_on_stdout_does_not_end_a_trace_on_stderr() {
    let lines = [
        "stderr F ERROR failed",
        "stdout F served",
        "stderr F \tat a.B",
        "stdout F served",
        "stderr F \tat c.D",
        "stderr F INFO next",
    ];
    let rig = saved(&[(
        "app.log",
        &lines
            .map(|line| format!("2024-03-01T07:00:00Z {line}\n"))
            .concat(),
    )]);
    for pattern in ["ERROR", "c.D"] {
        assert_eq!(
            printed(
                &rig,
                &["cat", "--message", "--multiline", "--grep", pattern]
            ),
            "ERROR failed\n\tat a.B\n\tat c.D\n"
        );
    }
}

#[test]
fn several_streams_can_be_chosen() {
    let rig = Rig::new("");
    rig.configure("{app}.log");
    fs::write(
        rig.config(),
        fs::read_to_string(rig.config())
            .unwrap()
            .replace("stream: web", "stream: '{app}'"),
    )
    .unwrap();
    for name in ["a", "b", "c"] {
        rig.write(&format!("{name}.log"), &format!("{name}\n"));
    }
    rig.drain();
    assert_eq!(
        printed(&rig, &["cat", "--stream", "c", "--stream", "a"]),
        "a\nc\n"
    );
    assert_eq!(
        rig.run(&["cat", "--stream", "a", "--stream", "d"])
            .status
            .code(),
        Some(2)
    );
}

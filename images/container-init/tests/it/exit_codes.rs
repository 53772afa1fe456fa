//! Exit codes, and programs that cannot be started.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use testing::child;

use crate::differences::{NO_PATH, NOT_STARTED};
use crate::inits::{
    self, ALL, CATATONIT, DUMB_INIT, Init, ORIGINALS, OWN, TINI, WITHOUT_INTERFACE,
};
use crate::inits::{as_ordinary_process, as_process_1, compare, same, under_shell};

#[test]
fn all_256_exit_codes_are_passed_on() {
    let script = r#"for code in $(seq 0 255); do
        unshare --pid --fork "$@" "exit $code"
        found=$?
        [ $found = $code ] || echo "$code became $found"
    done"#;
    same(&WITHOUT_INTERFACE, "exit 0", |init| {
        under_shell(script, &init.command(&[], &["sh", "-c"]))
    });
}

#[test]
fn the_exit_code_is_the_same_with_the_interface_and_outside_a_container() {
    for code in [0, 2, 125, 255] {
        let script = format!("exit {code}");
        same(&OWN, &script, |init| init.script(&[], &script));
        same(&ALL, &script, |init| {
            as_ordinary_process(&init.command(&[], &["sh", "-c", &script]))
        });
    }
}

#[test]
fn death_by_a_signal_gives_128_plus_its_number() {
    // The other signals are ignored by default, stop a process, or belong to the C library.
    let script = r#"ulimit -c 0
    for signal in $(seq 1 16) 24 25 26 27 29 30 31 $(seq 34 64); do
        unshare --pid --fork "$@" "kill -$signal \$\$"
        found=$?
        [ $found = $((128 + signal)) ] || echo "signal $signal gave $found"
    done"#;
    same(&WITHOUT_INTERFACE, "exit 0", |init| {
        under_shell(script, &init.command(&[], &["sh", "-c"]))
    });
    same(&OWN, "exit 137", |init| init.script(&[], "kill -KILL $$"));
}

#[test]
fn exit_map_changes_only_the_listed_codes() {
    let flags = ["--exit-map", "143=0,3=4", "--exit-map", "4=5"];
    for (script, expected) in [
        ("kill $$", "exit 0"),
        ("exit 3", "exit 4"),
        ("exit 4", "exit 5"),
        ("exit 6", "exit 6"),
    ] {
        same(&OWN, expected, |init| init.script(&flags, script));
    }
}

/// A directory with files that are hard to start.
fn awkward_programs() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    // A shell writes the files. If this process did, a child of another test could hold them open, and they could not
    // run.
    let script = r"
        printf '#!/bin/sh\n' > not-executable
        printf '#!/bin/sh\r\n' > crlf
        printf '#!/no/python\n' > no-interpreter
        printf 'echo ran with $1\n' > no-first-line
        printf '\177ELF\0\0\0\0\n' > foreign
        mkdir directory
        chmod +x crlf no-interpreter no-first-line foreign";
    let mut shell = child::command("sh", &["-ec", script]);
    assert!(shell.current_dir(&dir).status().unwrap().success());
    dir
}

#[test]
fn a_program_that_cannot_be_started_is_named_with_the_cause() {
    let dir = awkward_programs();
    let cases = [
        ("missing", 127, "does not exist"),
        ("not-executable", 126, "chmod +x"),
        ("directory", 126, "is a directory"),
        ("crlf", 127, "Windows line endings"),
        ("no-interpreter", 127, "/no/python"),
    ];
    for (name, code, cause) in cases {
        let path = dir.path().join(name);
        let scenario = |init: Init| {
            let mut outcome = as_process_1(&init.command(&[], &[&path]));
            let is_explained = outcome.messages.contains(path.to_str().unwrap())
                && outcome.messages.contains(cause);
            outcome.lines.push(
                if is_explained {
                    "explained"
                } else {
                    "unexplained"
                }
                .to_owned(),
            );
            outcome
        };
        for (inits, code) in [(TINI, code), (OWN, code), (DUMB_INIT, 2), (CATATONIT, 1)] {
            let original = format!("unexplained, exit {code}");
            compare(
                &inits,
                &format!("explained, exit {code}"),
                &[(NOT_STARTED, &ORIGINALS, &original)],
                scenario,
            );
        }
    }
}

#[test]
fn a_name_is_searched_in_the_path() {
    let dir = awkward_programs();
    let path = format!("{}:{}", dir.path().display(), inits::PATH);
    for (name, expected) in [
        ("missing", "exit 127"),
        ("", "exit 127"),
        ("not-executable", "exit 126"),
        ("directory", "exit 126"),
    ] {
        same(&[TINI, OWN].concat(), expected, |init| {
            as_process_1(init.command(&[], &[name]).env("PATH", &path))
        });
    }
    same(&ALL, "exit 0", |init| {
        as_process_1(init.command(&[], &["true"]).env_remove("PATH"))
    });
    let differences = [(NO_PATH, &[Init::Tini][..], "exit 127")];
    compare(&TINI, "exit 0", &differences, |init| {
        as_process_1(
            init.command(&[], &["chroot", "/", "true"])
                .env_remove("PATH"),
        )
    });
}

#[test]
fn a_script_without_a_first_line_is_run_by_the_shell() {
    let dir = awkward_programs();
    let path = dir.path().join("no-first-line");
    same(&ALL, "ran with this, exit 0", |init| {
        as_process_1(&init.command(&[], &[path.to_str().unwrap(), "this"]))
    });
}

#[test]
fn a_binary_for_another_architecture_is_not_given_to_the_shell() {
    let dir = awkward_programs();
    same(&OWN, "exit 126", |init| {
        let outcome = as_process_1(&init.command(&[], &[dir.path().join("foreign")]));
        assert!(
            outcome.messages.contains("another platform"),
            "{}",
            outcome.messages
        );
        outcome
    });
}

#[test]
fn arguments_and_variables_reach_the_program_unchanged() {
    let script = br#"printf '%s|' "$@" "$RAW" | tr '\377' X"#;
    let words: [&[u8]; 11] = [
        b"sh",
        b"-c",
        script,
        b"sh",
        b"a\xffb",
        b"",
        b"--help",
        b"-g",
        b"--",
        b"--grace=1",
        b"c d",
    ];
    same(&ALL, "aXb||--help|-g|--|--grace=1|c d|X|, exit 0", |init| {
        let mut command = init.command(&[], &words.map(OsStr::from_bytes));
        as_process_1(command.env("RAW", OsStr::from_bytes(b"\xff")))
    });
    same(&ALL, &format!("PATH={}, exit 0", inits::PATH), |init| {
        as_process_1(&init.command(&[], &["env"]))
    });
}

#[test]
fn a_program_may_have_the_name_of_a_subcommand_after_the_dashes() {
    same(&OWN, "install (GNU coreutils), exit 0", |init| {
        let mut outcome = as_process_1(&init.command(&[], &["install", "--version"]));
        outcome.lines.truncate(1);
        outcome.lines.iter_mut().for_each(|line| line.truncate(23));
        outcome
    });
}

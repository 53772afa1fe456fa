//! The flags and variables of tini, dumb-init and catatonit.

use std::process::Command;

use testing::{Child, Signal, child, wait};

use crate::differences::{LATE_FLAGS, SIGNAL_NAMES, TINI_VERBOSE, TINI_WARNING};
use crate::inits::Init::{self, AsCatatonit, AsDumbInit, AsTini, Catatonit, DumbInit, Own, Tini};
use crate::inits::{self, CATATONIT, DUMB_INIT, Outcome, PROGRAMS, TINI};
use crate::inits::{as_process_1, compare, same, under_shell};

fn with_variable(init: Init, name: &str, value: &str, program: &str) -> Outcome {
    as_process_1(init.command(&[], &[PROGRAMS, program]).env(name, value))
}

/// Adds to the output whether the init process has written a message.
fn with_message_noted(mut outcome: Outcome) -> Outcome {
    let note = if outcome.messages.is_empty() {
        "silent"
    } else {
        "message"
    };
    outcome.lines.push(note.to_owned());
    outcome
}

#[test]
fn version_lines_are_those_of_the_originals() {
    same(&TINI, "tini version 0.19.0, exit 0", |init| {
        as_process_1(&init.with_words(&["--version"]))
    });
    for flag in ["-V", "--version"] {
        same(&CATATONIT, "tini version 0.1.7_catatonit, exit 0", |init| {
            as_process_1(&init.with_words(&[flag]))
        });
        same(&DUMB_INIT, "dumb-init v1.2.5, exit 0", |init| {
            under_shell(r#""$@" 2>&1 >/dev/null"#, &init.with_words(&[flag]))
        });
    }
}

#[test]
fn the_names_of_engines_and_downloads_are_known() {
    for (name, version) in [
        ("docker-init", "0.19.0"),
        ("tini-static", "0.19.0"),
        ("podman-init", "0.1.7_catatonit"),
    ] {
        let outcome = inits::run(child::command(inits::link(name), &["--version"]));
        assert_eq!(outcome.summary(), format!("tini version {version}, exit 0"));
    }
}

#[test]
fn help_goes_to_the_same_stream() {
    for (inits, expected) in [
        (TINI, "silent, exit 0"),
        (DUMB_INIT, "message, exit 0"),
        (CATATONIT, "message, exit 0"),
    ] {
        same(&inits, expected, |init| {
            with_message_noted(under_shell(r#""$@" >/dev/null"#, &init.with_words(&["-h"])))
        });
    }
}

#[test]
fn a_wrong_command_line_starts_nothing() {
    let common = ["", "--", "-x echo ran", "--unknown echo ran"];
    let cases: [(&[Init], &[&str], i32); 6] = [
        (
            &[Tini, DumbInit, Catatonit, AsTini, AsDumbInit, AsCatatonit],
            &common,
            1,
        ),
        (
            &TINI,
            &[
                "-e",
                "-e 256 echo ran",
                "-e -1 echo ran",
                "-p NOTHING echo ran",
            ],
            1,
        ),
        (
            &DUMB_INIT,
            &[
                "-r",
                "-r 15 echo ran",
                "-r 0:1 echo ran",
                "-r 15:65 echo ran",
                "--verbose=c echo ran",
            ],
            1,
        ),
        (&CATATONIT, &["-g"], 1),
        (&[Own], &common, 2),
        (
            &[Own],
            &[
                "--stop TERM,KILL echo ran",
                "--stop TERM:1h --grace 25s echo ran",
                "--rewrite KILL=0 echo ran",
                "--exit-map 256=0 echo ran",
                "--restart always echo ran",
            ],
            2,
        ),
    ];
    for (inits, lines, code) in cases {
        for line in lines {
            println!("command line: {line}");
            let words: Vec<&str> = line.split_whitespace().collect();
            same(inits, &format!("message, exit {code}"), |init| {
                with_message_noted(as_process_1(&init.with_words(&words)))
            });
        }
    }
}

#[test]
fn flags_after_the_program_belong_to_the_program() {
    let differences = [(LATE_FLAGS, &[Tini, Catatonit][..], "a, exit 0")];
    compare(&inits::ALL, "a -g, exit 0", &differences, |init| {
        as_process_1(&init.with_words(&["echo", "a", "-g"]))
    });
    same(&[TINI, CATATONIT].concat(), "a -g -- b, exit 0", |init| {
        as_process_1(&init.with_words(&["echo", "a", "--", "-g", "--", "b"]))
    });
}

#[test]
fn signals_go_to_the_group_as_with_the_originals() {
    for inits in [TINI, CATATONIT] {
        same(&inits, "single, exit 0", |init| init.program(&[], "group"));
        same(&inits, "group, exit 0", |init| {
            init.program(&["-g"], "group")
        });
        same(&inits, "leads a group, exit 0", |init| {
            init.program(&[], "position")
        });
    }
    same(&TINI, "group, exit 0", |init| {
        with_variable(init, "TINI_KILL_PROCESS_GROUP", "0", "group")
    });

    same(&DUMB_INIT, "group, exit 0", |init| {
        init.program(&[], "group")
    });
    same(&DUMB_INIT, "single, exit 0", |init| {
        init.program(&["-c"], "group")
    });
    same(&DUMB_INIT, "single, exit 0", |init| {
        with_variable(init, "DUMB_INIT_SETSID", "0", "group")
    });
    same(&DUMB_INIT, "leads a session, exit 0", |init| {
        init.program(&[], "position")
    });
    same(&DUMB_INIT, "leads nothing, exit 0", |init| {
        init.program(&["--single-child"], "position")
    });
}

#[test]
fn dumb_init_takes_abbreviated_flags_and_rules_without_effect() {
    same(&DUMB_INIT, "leads nothing, exit 0", |init| {
        init.program(&["--single"], "position")
    });
    same(&DUMB_INIT, "exit 0", |init| {
        init.script(&["-r", "9:15", "-r", "17:0"], "true")
    });
}

#[test]
fn dumb_init_suspends_the_program() {
    same(&DUMB_INIT, "stopped, continued, exit 0", |init| {
        init.program(&[], "suspended")
    });
}

#[test]
fn a_continuation_right_after_a_suspension_is_passed_on() {
    same(&[AsDumbInit], "continued, exit 0", |init| {
        init.program(&[], "suspended_often")
    });
}

#[test]
fn dumb_init_leaves_the_working_dir_to_the_program() {
    let script = r#"until [ "$(readlink /proc/1/cwd)" = / ]; do sleep 0.01; done; pwd -P"#;
    same(&DUMB_INIT, "/usr, exit 0", |init| {
        under_shell(
            r#"cd /usr; exec "$@""#,
            &init.command(&[], &["sh", "-c", script]),
        )
    });
}

#[test]
fn as_dumb_init_the_working_dir_is_left_before_a_program_with_a_relative_path_starts() {
    same(&[AsDumbInit], "/, /usr, exit 0", |init| {
        let program = ["bin/readlink", "/proc/1/cwd", "/proc/self/cwd"];
        under_shell(r#"cd /usr; exec "$@""#, &init.command(&[], &program))
    });
}

#[test]
fn catatonit_leaves_inherited_files_to_the_program() {
    let script = "while [ -e /proc/1/fd/7 ]; do sleep 0.01; done; echo open >&7";
    same(&CATATONIT, "open, exit 0", |init| {
        under_shell(
            r#"exec "$@" 7>&1"#,
            &init.command(&[], &["sh", "-c", script]),
        )
    });
}

#[test]
fn tini_turns_the_listed_exit_codes_into_0() {
    for (script, expected) in [
        ("exit 3", "exit 0"),
        ("kill $$", "exit 0"),
        ("exit 4", "exit 4"),
    ] {
        same(&TINI, expected, |init| {
            init.script(&["-e", "3", "-ge143"], script)
        });
    }
    same(&TINI, "exit 0", |init| {
        as_process_1(&init.command(&["-e", "127"], &["/missing"]))
    });
}

#[test]
fn tini_gets_a_signal_when_its_parent_ends() {
    // The program kills the shell between PID 1 and tini.
    let script = r#"sh -c 'PARENT=$$ "$@"; true' sh "$@" | cat"#;
    let program = [PROGRAMS, "kill_parent_of_init"];
    same(&TINI, "SIGUSR1, exit 0", |init| {
        under_shell(script, &init.command(&["-p", "SIGUSR1"], &program))
    });
}

#[test]
fn events_are_reported_only_on_request() {
    let with_flags =
        |init: Init, flags: &[&str]| with_message_noted(init.program(flags, "double_fork"));
    same(
        &inits::WITHOUT_INTERFACE,
        "adopted, silent, exit 0",
        |init| with_flags(init, &[]),
    );
    same(&TINI, "adopted, message, exit 0", |init| {
        with_flags(init, &["-w"])
    });

    let standard_error =
        |command: &Command| with_message_noted(under_shell(r#"exec "$@" >/dev/null"#, command));
    let differences = [(TINI_VERBOSE, &[Tini][..], "silent, exit 0")];
    for (inits, name, value) in [
        (TINI, "TINI_VERBOSITY", "2"),
        (DUMB_INIT, "DUMB_INIT_DEBUG", "1"),
    ] {
        compare(&inits, "message, exit 0", &differences, |init| {
            standard_error(&init.command(&["-v"], &["true"]))
        });
        compare(&inits, "message, exit 0", &differences, |init| {
            standard_error(init.command(&[], &["true"]).env(name, value))
        });
    }
}

#[test]
fn tini_does_not_warn_as_an_ordinary_process() {
    let differences = [(TINI_WARNING, &[Tini][..], "message, exit 0")];
    compare(&TINI, "silent, exit 0", &differences, |init| {
        with_message_noted(inits::as_ordinary_process(&init.command(&[], &["true"])))
    });
}

#[test]
fn signals_may_be_written_in_more_ways() {
    let differences = [(SIGNAL_NAMES, &[Tini, DumbInit][..], "exit 1")];
    compare(&TINI, "exit 0", &differences, |init| {
        init.script(&["-p", "15"], "true")
    });
    compare(&DUMB_INIT, "exit 0", &differences, |init| {
        init.script(&["-r", "TERM:37"], "true")
    });
}

#[test]
fn catatonit_without_a_program_waits_for_a_stop_signal() {
    inits::require_originals();
    for init in CATATONIT {
        for signal in [Signal::SIGINT, Signal::SIGTERM] {
            let mut container = Child::start_contained(&init.with_words(&["-P"])).unwrap();
            // The kernel drops signals for PID 1 until it is ready for them.
            let files = format!("/proc/{}/fd", container.pid());
            wait::until("the init process reads its signals", || {
                std::fs::read_dir(&files)
                    .unwrap()
                    .flatten()
                    .filter_map(|file| file.path().read_link().ok())
                    .any(|file| file.ends_with("anon_inode:[signalfd]"))
            });
            container.signal(signal);
            assert_eq!(container.end().code(), Some(0), "{init:?}, {signal}");
        }
    }
}

#[test]
fn install_creates_links_that_work_and_can_be_repeated() {
    let volume = tempfile::tempdir().unwrap();
    let dir = volume.path().join("new");
    let install = || {
        inits::run(child::command(
            inits::BINARY,
            &["install", dir.to_str().unwrap()],
        ))
    };
    assert_eq!(install().exit_code, Some(0));
    assert_eq!(install().exit_code, Some(0));

    // The volume has another path in the container that uses it.
    let mounted = volume.path().join("mounted");
    std::fs::rename(&dir, &mounted).unwrap();
    for name in ["tini", "dumb-init", "catatonit"] {
        let outcome = inits::run(child::command(mounted.join(name), &["--version"]));
        assert_eq!(outcome.exit_code, Some(0), "{name}");
    }

    std::fs::write(&dir, "a file is in the way").unwrap();
    let refused = install();
    assert_eq!(refused.exit_code, Some(125));
    assert!(
        refused.messages.contains(dir.to_str().unwrap()),
        "{}",
        refused.messages
    );
}

//! Signals that are passed on, and the state that the program inherits.

use testing::{Child, Signal, child, wait};

use crate::differences::{
    BLOCKED_SIGNALS, CLOSED_STREAM, FAULT_SIGNALS, IGNORED_SIGNALS, SOCKET_ACTIVATION,
};
use crate::inits::Init::{self, AsDumbInit, Catatonit, DumbInit, Tini};
use crate::inits::{
    self, ALL, CATATONIT, DUMB_INIT, OWN, Outcome, PROGRAMS, TINI, WITHOUT_INTERFACE,
};
use crate::inits::{as_ordinary_process, as_process_1, compare, same, under_shell};

#[test]
fn every_signal_but_sigchld_is_passed_on() {
    let differences = [
        (
            FAULT_SIGNALS,
            &[Tini][..],
            "missing [4, 5, 6, 7, 8, 11, 17, 21, 22, 31], exit 0",
        ),
        (
            FAULT_SIGNALS,
            &[Catatonit],
            "missing [4, 5, 6, 7, 8, 11, 17, 20, 21, 22, 31], exit 0",
        ),
    ];
    compare(
        &WITHOUT_INTERFACE,
        "missing [17], exit 0",
        &differences,
        |init| {
            // dumb-init would pass these three on as SIGSTOP.
            let flags: &[&str] = match init {
                DumbInit | AsDumbInit => &["-r20:20", "-r21:21", "-r22:22"],
                _ => &[],
            };
            init.program(flags, "signal_table")
        },
    );
}

#[test]
fn signals_are_passed_on_with_the_interface_and_outside_a_container() {
    same(&OWN, "got [10, 12], exit 0", |init| {
        init.program(&[], "usr1_and_usr2")
    });
    same(&ALL, "got [10, 12], exit 0", |init| {
        as_ordinary_process(&init.command(&[], &[PROGRAMS, "usr1_and_usr2"]))
    });
}

#[test]
fn sigterm_from_the_engine_ends_the_program() {
    inits::require_originals();
    for init in ALL {
        let command = init.command(&[], &["sh", "-c", "echo ready; exec sleep 600"]);
        let mut container = Child::start_contained(&child::through(&["setsid"], &command)).unwrap();
        wait::until("the program runs", || {
            container.log().contains(&"ready".to_owned())
        });
        container.signal(Signal::SIGTERM);
        assert_eq!(container.end().code(), Some(143), "{init:?}");
    }
}

#[test]
fn rewrite_replaces_or_drops_a_signal() {
    same(&OWN, "got [37], exit 0", |init| {
        init.program(&["--rewrite", "USR1=RTMIN+3,USR2=0"], "usr1_and_usr2")
    });
    same(&DUMB_INIT, "got [3], exit 0", |init| {
        init.program(
            &["-r", "10:0", "--rewrite=12:0", "-r12:1", "-r", "12:3"],
            "usr1_and_usr2",
        )
    });
}

#[test]
fn group_sends_signals_to_the_children_of_the_program() {
    same(&OWN, "single, exit 0", |init| init.program(&[], "group"));
    same(&OWN, "group, exit 0", |init| {
        init.program(&["--group"], "group")
    });
}

/// Starts the init process through `env` with this option. The program prints one of its signal masks.
fn mask(init: Init, option: &str, name: &str) -> Outcome {
    let command = init.command(&[], &["grep", name, "/proc/self/status"]);
    let mut outcome = as_process_1(&child::through(
        &["env", "--default-signal", option],
        &command,
    ));
    for line in &mut outcome.lines {
        let mask = u64::from_str_radix(line.split_once('\t').unwrap().1, 16).unwrap();
        // The C library keeps 32 and 33 for itself.
        let signals = (1..=31)
            .chain(34..=64)
            .filter(|number| mask & (1 << (number - 1)) != 0);
        *line = format!("{:?}", signals.collect::<Vec<_>>());
    }
    outcome
}

#[test]
fn the_program_has_no_blocked_signals() {
    let differences = [
        (BLOCKED_SIGNALS, &[Tini][..], "[10], exit 0"),
        (BLOCKED_SIGNALS, &[Catatonit], "[10, 20, 21, 22], exit 0"),
    ];
    compare(&ALL, "[], exit 0", &differences, |init| {
        mask(init, "--block-signal=USR1", "SigBlk")
    });
}

#[test]
fn ignored_signals_are_inherited_except_sigpipe() {
    let differences = [(IGNORED_SIGNALS, &[Tini, Catatonit][..], "[13], exit 0")];
    compare(&ALL, "[], exit 0", &differences, |init| {
        mask(init, "--ignore-signal=PIPE", "SigIgn")
    });

    let scenario = |init| mask(init, "--ignore-signal=HUP,INT,TERM", "SigIgn");
    same(
        &[TINI, CATATONIT, OWN].concat(),
        "[1, 2, 15], exit 0",
        scenario,
    );
    same(&DUMB_INIT, "[], exit 0", scenario);
}

#[test]
fn the_exit_code_is_not_lost_if_sigchld_was_ignored() {
    // tini and catatonit are left out, because they would wait forever.
    let inits: Vec<Init> = ALL
        .into_iter()
        .filter(|init| ![Tini, Catatonit].contains(init))
        .collect();
    same(&inits, "[], exit 0", |init| {
        mask(init, "--ignore-signal=CHLD", "SigIgn")
    });
}

#[test]
fn open_files_are_inherited_and_none_is_added() {
    // A file of the init process would have a low number. Higher ones can come from the program that runs the tests.
    let program = [
        "sh",
        "-c",
        "for file in 0 1 2 3 4 5 6 7 8 9; do [ -e /proc/$$/fd/$file ] && echo $file; done; true",
    ];
    let with_files = |init: Init, redirection: &str| {
        let script = format!(r#"exec "$@" 3<&- 4<&- 5<&- 6<&- 7<&- 8<&- 9<&- {redirection}"#);
        under_shell(&script, &init.command(&[], &program))
    };
    same(&ALL, "0, 1, 2, 7, exit 0", |init| {
        with_files(init, "7</dev/null")
    });

    let differences = [
        (CLOSED_STREAM, &[Tini][..], "exit 1"),
        (CLOSED_STREAM, &[DumbInit, Catatonit], "1, 2, exit 0"),
    ];
    compare(&ALL, "0, 1, 2, exit 0", &differences, |init| {
        with_files(init, "<&-")
    });
}

#[test]
fn activated_sockets_are_meant_for_the_program() {
    let program = [
        "sh",
        "-c",
        "[ $LISTEN_PID = $$ ] && echo program || echo $LISTEN_PID",
    ];
    let with_owner =
        |init: Init, pid: &str| as_process_1(init.command(&[], &program).env("LISTEN_PID", pid));
    let differences = [(SOCKET_ACTIVATION, &[Tini, DumbInit][..], "1, exit 0")];
    compare(&ALL, "program, exit 0", &differences, |init| {
        with_owner(init, "1")
    });
    same(&ALL, "999, exit 0", |init| with_owner(init, "999"));
}

#[test]
fn limits_umask_dir_and_input_are_inherited() {
    let script = r#"ulimit -Sn 123; ulimit -Hn 456; umask 027; cd /usr; echo input | "$@""#;
    let program = ["sh", "-c", "ulimit -Sn; ulimit -Hn; umask; pwd -P; cat"];
    same(&ALL, "123, 456, 0027, /usr, input, exit 0", |init| {
        under_shell(script, &init.command(&[], &program))
    });
}

//! Orphans, and processes that are left when the program exits.

use testing::child;

use crate::differences::{DUMB_INIT_ORPHANS, INIT_KILLED};
use crate::inits::Init::{
    self, AsCatatonit, AsDumbInit, Catatonit, DumbInit, Own, OwnWithInterface,
};
use crate::inits::{ALL, CATATONIT, CONTAINER, DUMB_INIT, ORIGINALS, OWN, PROGRAMS, TINI};
use crate::inits::{as_ordinary_process, compare, run, same, under_shell};

#[test]
fn a_thousand_short_children_leave_no_zombie() {
    same(&ALL, "1000 reaped, exit 0", |init| {
        init.program(&[], "short_children")
    });
}

#[test]
fn a_daemon_is_adopted_and_its_exit_code_does_not_count() {
    same(&ALL, "adopted, exit 0", |init| {
        init.program(&[], "double_fork")
    });
}

#[test]
fn an_ordinary_process_adopts_orphans_too() {
    let program = [PROGRAMS, "double_fork"];
    let inits = [
        DumbInit,
        Catatonit,
        AsDumbInit,
        AsCatatonit,
        Own,
        OwnWithInterface,
    ];
    let differences = [(DUMB_INIT_ORPHANS, &[DumbInit][..], "not adopted, exit 0")];
    compare(&inits, "adopted, exit 0", &differences, |init| {
        as_ordinary_process(&init.command(&[], &program))
    });

    same(&TINI, "not adopted, exit 0", |init| {
        as_ordinary_process(&init.command(&[], &program))
    });
    same(&TINI, "adopted, exit 0", |init| {
        as_ordinary_process(&init.command(&["-s"], &program))
    });
    same(&TINI, "adopted, exit 0", |init| {
        as_ordinary_process(init.command(&[], &program).env("TINI_SUBREAPER", ""))
    });
}

/// The case of krallin/tini#236.
#[test]
fn the_worker_of_a_killed_supervisor_gets_sigterm() {
    same(&OWN, "worker got SIGTERM, exit 137", |init| {
        init.program(&[], "leftover")
    });
}

#[test]
fn a_worker_that_ignores_sigterm_is_killed() {
    let script = r#""$@"; echo "code $?"; grep -qs '[s]tubborn_leftover' /proc/[1-9]*/cmdline --exclude=/proc/1/cmdline && echo lives; true"#;
    let scenario = |init: Init| {
        let flags: &[&str] = if TINI.contains(&init) { &["-s"] } else { &[] };
        under_shell(
            script,
            &init.command(flags, &[PROGRAMS, "stubborn_leftover"]),
        )
    };
    same(&OWN, "worker got SIGTERM, code 137, exit 0", scenario);
    same(
        &[TINI, DUMB_INIT, CATATONIT].concat(),
        "code 137, lives, exit 0",
        scenario,
    );
}

#[test]
fn under_another_name_a_stop_does_not_wait_for_leftovers() {
    // A leftover that was waited for would get SIGTERM first.
    let script = r#"trap 'exit 0' TERM
                    setsid sh -c "trap 'echo leftover got SIGTERM' TERM; kill $PPID; while :; do sleep 0.01; done" &
                    wait"#;
    same(&[TINI, DUMB_INIT, CATATONIT].concat(), "exit 0", |init| {
        init.script(&[], script)
    });
}

#[test]
fn dumb_init_sends_its_stop_signal_to_the_group_that_is_left() {
    let program = [PROGRAMS, "leftover_in_group"];
    same(&DUMB_INIT, "worker got SIGTERM, exit 0", |init| {
        under_shell(r#""$@" | cat"#, &init.command(&[], &program))
    });
}

#[test]
fn leftovers_end_in_a_namespace_that_shows_the_proc_of_its_parent() {
    let inner = ["unshare", "--pid", "--fork", "--kill-child"];
    same(&OWN, "worker got SIGTERM, exit 137", |init| {
        let command = init.command(&[], &[PROGRAMS, "leftover"]);
        run(child::through(&[&CONTAINER[..], &inner].concat(), &command))
    });
}

#[test]
fn leftovers_end_without_any_proc() {
    // The mount is seen only in the namespace of this run.
    let script = r#"mount -t tmpfs none /proc && "$@"; exit $?"#;
    same(&OWN, "worker got SIGTERM, exit 137", |init| {
        under_shell(script, &init.command(&[], &[PROGRAMS, "leftover_in_group"]))
    });
}

#[test]
fn the_program_is_told_when_the_init_process_is_killed() {
    let differences = [(INIT_KILLED, &ORIGINALS[..], "not told, exit 0")];
    compare(&ALL, "told, exit 0", &differences, |init| {
        under_shell(
            r#""$@" | cat"#,
            &init.command(&[], &[PROGRAMS, "kill_init"]),
        )
    });
}

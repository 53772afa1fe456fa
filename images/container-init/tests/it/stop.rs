//! The signals of a stop, and the end of the grace period.

use crate::inits::{OWN, same};

#[test]
fn the_steps_are_sent_in_order_until_the_program_ends() {
    let flags = ["--stop", "HUP:20ms,INT:20ms,QUIT:20s,KILL"];
    same(&OWN, "SIGHUP, SIGINT, SIGQUIT, exit 0", |init| {
        init.program(&flags, "stop")
    });
}

/// The engine sends the STOPSIGNAL of the image, which is QUIT for nginx.
#[test]
fn the_first_signal_of_the_steps_begins_a_stop() {
    let script = "trap '' QUIT; trap 'exit 5' HUP; kill -QUIT $PPID; while :; do sleep 0.01; done";
    same(&OWN, "exit 5", |init| {
        init.script(&["--stop", "QUIT:20ms,HUP"], script)
    });
}

#[test]
fn a_rewritten_stop_signal_is_used_for_the_stop() {
    same(&OWN, "SIGQUIT, exit 0", |init| {
        init.program(&["--rewrite", "TERM=QUIT"], "stop")
    });
}

#[test]
fn a_program_that_does_not_end_is_killed() {
    let script = "trap '' TERM; kill $PPID; sleep 600";
    let cases: [&[&str]; 4] = [
        &["--grace", "1s"],
        &["--grace", "1h", "--stop", "TERM:20ms,KILL"],
        &["--grace", "1h", "--stop", "TERM:20ms"],
        &["--grace", "1h", "--stop", "KILL"],
    ];
    for flags in cases {
        same(&OWN, "exit 137", |init| init.script(flags, script));
    }
}

#[test]
fn a_second_stop_signal_is_passed_on() {
    let script =
        "trap 'kill -INT $PPID' TERM; trap 'exit 5' INT; kill $PPID; while :; do sleep 0.01; done";
    same(&OWN, "exit 5", |init| {
        init.script(&["--grace", "1h"], script)
    });
}

#[test]
fn a_stopped_program_is_continued_so_that_it_can_end() {
    let script =
        "(until grep -q stopped /proc/$$/status; do sleep 0.01; done; kill $PPID) & kill -STOP $$";
    same(&OWN, "exit 143", |init| {
        init.script(&["--grace", "1h"], script)
    });
}

#[test]
fn the_child_of_a_shell_can_finish_its_work() {
    // The outer shell dies of SIGTERM and does not pass it on.
    let script = r#"sh -c "trap 'echo finished; exit' TERM; kill $PPID; while :; do sleep 0.01; done"; true"#;
    for flags in [&[][..], &["--group"]] {
        same(&OWN, "finished, exit 143", |init| {
            init.script(flags, script)
        });
    }
}

#[test]
fn a_background_job_that_ignores_sigint_gets_sigterm() {
    let script = r#"sh -c "trap 'echo finished; exit' TERM; kill -INT $PPID; while :; do sleep 0.01; done" & wait"#;
    same(&OWN, "finished, exit 130", |init| {
        init.script(&["--group"], script)
    });
}

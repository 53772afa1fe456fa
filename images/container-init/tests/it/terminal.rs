//! Programs on a pseudo-terminal, as with `docker run -it`.

use std::process::Command;

use testing::child;

use crate::differences::DUMB_INIT_TERMINAL;
use crate::inits::Init::{self, DumbInit, OwnWithInterface};
use crate::inits::{ALL, CATATONIT, CONTAINER, DUMB_INIT, OWN, Outcome, PROGRAMS, TINI};
use crate::inits::{compare, link_to, run, same};

const DRIVER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/terminal.py");
const CTRL_C: &str = "type:\x03";
const CTRL_Z: &str = "type:\x1a";
const RESIZE: [&str; 3] = ["wait:ready", "resize", "type:\n"];

/// Runs a command as PID 1 with a controlling terminal. `terminal.py` explains the steps.
fn on_terminal(steps: &[&str], command: &Command) -> Outcome {
    let wrapper = [
        &["python3", "-I", DRIVER],
        steps,
        &["--"],
        &CONTAINER,
        &["--ctty"],
    ];
    run(child::through(&wrapper.concat(), command))
}

#[test]
fn the_program_is_in_the_foreground() {
    let differences = [(
        DUMB_INIT_TERMINAL,
        &[DumbInit][..],
        "foreground, session, exit 0",
    )];
    compare(&ALL, "foreground, group, exit 0", &differences, |init| {
        on_terminal(&[], &init.command(&[], &[PROGRAMS, "foreground"]))
    });
}

#[test]
fn the_program_can_read_at_once() {
    let program = ["sed", "s/^/=/; q"];
    same(&ALL, "hello, exit 0", |init| {
        on_terminal(&["type:hello\n"], &init.command(&[], &program))
    });
}

#[test]
fn ctrl_c_ends_the_program() {
    let program = [PROGRAMS, "sleep"];
    let steps = ["wait:ready", CTRL_C];
    same(&ALL, "exit 130", |init| {
        on_terminal(&steps, &init.command(&[], &program))
    });
    same(&OWN, "exit 130", |init| {
        on_terminal(&steps, &init.command(&["--ignore-resize"], &program))
    });
}

#[test]
fn a_shell_has_job_control() {
    let start_job = format!("type:'{PROGRAMS}' sleep\n");
    let steps = [
        &start_job,
        "wait:ready",
        CTRL_Z,
        "wait:Stopped",
        "type:kill -KILL %1; exec sh -c 'exit 7'\n",
    ];
    // catatonit is left out, because it blocks the signal of Ctrl-Z.
    let inits: Vec<_> = ALL
        .into_iter()
        .filter(|init| !CATATONIT.contains(init))
        .collect();
    same(&inits, "exit 7", |init| {
        on_terminal(
            &steps,
            &init.command(&[], &["bash", "--norc", "+o", "history", "-i"]),
        )
    });
}

#[test]
fn dumb_init_can_be_suspended_as_the_job_of_a_shell() {
    let steps = [
        "type:\"$@\"\n",
        "wait:ready",
        CTRL_Z,
        "wait:Stopped",
        "type:kill -KILL %1; exec sh -c 'exit 7'\n",
    ];
    same(&DUMB_INIT, "exit 7", |init| {
        let job = init.command(&[], &[PROGRAMS, "sleep"]);
        on_terminal(
            &steps,
            &child::through(&["bash", "--norc", "+o", "history", "-is"], &job),
        )
    });
}

#[test]
fn ctrl_z_and_fg_work_for_the_job_of_a_shell() {
    let steps = [
        "type:\"$@\"\n",
        "wait:ready",
        CTRL_Z,
        "wait:Stopped",
        "type:fg; exit\n",
        "wait:continued",
        "type:hello\n",
    ];
    same(&OWN, "hello, exit 0", |init| {
        let job = init.command(&[], &[PROGRAMS, "read_after_suspension"]);
        on_terminal(
            &steps,
            &child::through(&["bash", "--norc", "+o", "history", "-is"], &job),
        )
    });
}

#[test]
fn the_program_goes_on_after_ctrl_z_if_no_shell_could_continue_it() {
    let steps = ["wait:ready", CTRL_Z, "wait:continued", "type:hello\n"];
    let program = [PROGRAMS, "read_after_suspension"];
    same(&OWN, "hello, exit 0", |init| {
        on_terminal(&steps, &init.command(&[], &program))
    });
    let script = ["sh", "-c", r#""$@"; exit $?"#, "sh"];
    same(&OWN, "hello, exit 0", |init| {
        on_terminal(
            &steps,
            &child::through(&script, &init.command(&[], &program)),
        )
    });
}

#[test]
fn ctrl_c_begins_a_stop_with_its_hooks() {
    let hooks = ["--drain=exec:echo =drained > /proc/1/fd/1"];
    same(&[OwnWithInterface], "drained, exit 130", |init| {
        on_terminal(
            &["wait:ready", CTRL_C],
            &init.command(&hooks, &[PROGRAMS, "sleep"]),
        )
    });
}

#[test]
fn a_script_gets_the_terminal_back() {
    let script = ["sh", "-c", r#""$@"; sed 's/^/=/; q'"#, "sh"];
    same(&OWN, "hello, exit 0", |init| {
        on_terminal(
            &["type:hello\n"],
            &child::through(&script, &init.command(&[], &["true"])),
        )
    });
}

#[test]
fn a_new_size_reaches_the_program_unless_a_flag_forbids_it() {
    let program = [PROGRAMS, "resize"];
    same(&ALL, "resized, exit 0", |init| {
        on_terminal(&RESIZE, &init.command(&[], &program))
    });
    for flag in ["--ignore-resize", "--rewrite=WINCH=0"] {
        same(&OWN, "not resized, exit 0", |init| {
            on_terminal(&RESIZE, &init.command(&[flag], &program))
        });
    }
}

/// The case of docker-library/httpd#280.
#[test]
fn a_new_size_reaches_apache_only_under_another_name() {
    let httpd = link_to(PROGRAMS, "httpd");
    let program = [httpd.to_str().unwrap(), "resize"];
    let scenario = |init: Init| on_terminal(&RESIZE, &init.command(&[], &program));
    same(&OWN, "not resized, exit 0", scenario);
    same(
        &[TINI, DUMB_INIT, CATATONIT].concat(),
        "resized, exit 0",
        scenario,
    );
}

#[test]
fn dumb_init_gives_the_terminal_away_although_it_rewrites_its_signals() {
    let program = ["sh", "-c", "echo =has terminal > /dev/tty"];
    for rule in ["-r28:0", "-r2:15", "-r3:15"] {
        same(&DUMB_INIT, "has terminal, exit 0", |init| {
            on_terminal(&[], &init.command(&[rule], &program))
        });
    }
}

#[test]
fn ctrl_z_does_not_stop_the_program_of_dumb_init_for_ever() {
    let steps = ["wait:ready", CTRL_Z, "wait:^Z", "type:hello\n"];
    let program = ["sh", "-c", "echo ready; read line; echo =$line"];
    same(&DUMB_INIT, "hello, exit 0", |init| {
        on_terminal(&steps, &init.command(&[], &program))
    });
}

#[test]
fn only_catatonit_gives_away_a_terminal_that_is_not_its_input() {
    let scenario = |init: Init| {
        let command = init.command(&[], &[PROGRAMS, "place_on_terminal"]);
        let script = ["sh", "-c", r#"exec "$@" < /dev/null"#, "sh"];
        on_terminal(&[], &child::through(&script, &command))
    };
    same(&TINI, "background, exit 0", scenario);
    same(&DUMB_INIT, "no terminal, exit 0", scenario);
    same(&CATATONIT, "foreground, exit 0", scenario);
}

#[test]
fn tini_and_catatonit_leave_a_script_in_the_background() {
    let script = format!(r#""$@"; '{PROGRAMS}' place_on_terminal; exit $?"#);
    let scenario = |init: Init| {
        let command = init.command(&[], &["true"]);
        on_terminal(&[], &child::through(&["sh", "-c", &script, "sh"], &command))
    };
    same(&[TINI, CATATONIT].concat(), "background, exit 0", scenario);
    same(&[DUMB_INIT, OWN].concat(), "foreground, exit 0", scenario);
}

#[test]
fn ctrl_z_has_no_effect_under_catatonit() {
    let steps = ["wait:ready", CTRL_Z, "wait:^Z", "type:hello\n"];
    let program = ["python3", "-c", "print('ready'); print('=' + input())"];
    same(&CATATONIT, "hello, exit 0", |init| {
        on_terminal(&steps, &init.command(&[], &program))
    });
}

#[test]
fn a_shell_is_interactive_while_its_output_is_copied() {
    let start_job = format!("type:'{PROGRAMS}' sleep\n");
    let steps = [
        "wait:bash-",
        &start_job,
        "wait:ready",
        CTRL_Z,
        "wait:Stopped",
        "type:kill -KILL %1; exec sh -c 'exit 7'\n",
    ];
    same(&[OwnWithInterface], "exit 7", |init| {
        on_terminal(
            &steps,
            &init.command(
                &["--dump-signal=QUIT"],
                &["bash", "--norc", "+o", "history"],
            ),
        )
    });
}

#[test]
fn keys_and_a_new_size_reach_a_program_whose_output_is_copied() {
    let interrupted = ["wait:ready", CTRL_C];
    let sized = [
        "sh",
        "-c",
        "echo ready; until [ \"$(stty size <&2)\" = '50 132' ]; do sleep 0.01; done",
    ];
    // With --stop, container-init keeps the keys for itself.
    for flags in [&["--logs=tee"][..], &["--logs=tee", "--stop=INT"]] {
        same(&[OwnWithInterface], "exit 130", |init| {
            on_terminal(&interrupted, &init.command(flags, &[PROGRAMS, "sleep"]))
        });
        same(&[OwnWithInterface], "exit 0", |init| {
            on_terminal(&["wait:ready", "resize"], &init.command(flags, &sized))
        });
    }
}

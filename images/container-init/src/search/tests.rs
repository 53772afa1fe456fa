//! Tests the search on the processes of made-up pods.

use super::*;

/// A process that has started in the order of its id. The parent 0 is outside the pod.
fn process(pid: i32, parent: i32, container: &str, name: &str) -> Entry {
    Entry {
        pid: Pid::from_raw(pid).unwrap(),
        parent: Pid::from_raw(parent),
        names: [name.chars().take(15).collect(), name.to_owned()],
        has_command_line: true,
        has_exec_argument: false,
        cgroup: container.to_owned(),
        start_ticks: pid.unsigned_abs().into(),
        runs_program: true,
        has_terminal: false,
    }
}

/// Searches a pod that has these processes beside the pause process, this sidecar with a hook, and another sidecar.
fn search(others: Vec<Entry>, name: Option<&str>) -> Result<i32, NotFound> {
    let mut entries = vec![
        process(1, 0, "pause", "pause"),
        process(7, 0, "own", "container-init"),
        process(8, 7, "own", "python3"),
        process(9, 0, "proxy", "ambassador-proxy"),
    ];
    entries.extend(others);
    let own = Pid::from_raw(7).unwrap();
    Table { entries, own }.find(name).map(Pid::as_raw_pid)
}

#[test]
fn workers_probes_and_shells_are_not_taken_for_the_program() {
    let pod = || {
        vec![
            process(20, 0, "app", "sh"),
            process(21, 20, "app", "python3"),
            process(22, 21, "app", "python3"),
            process(30, 0, "app", "python3"),
            process(31, 0, "app", "bash"),
            process(32, 31, "app", "python3"),
            process(33, 1, "app", "python3"),
            process(34, 0, "own", "python3"),
        ]
    };
    assert_eq!(search(pod(), Some("python3")), Ok(21));
    assert_eq!(search(pod(), None), Ok(20));
    assert!(search(pod(), Some("bash")).is_err());
}

#[test]
fn nothing_is_found_before_the_start_or_after_the_end_of_the_program() {
    let pod = || {
        let starting = Entry {
            runs_program: false,
            ..process(40, 0, "next", "runc:[2:INIT]")
        };
        let debugger = Entry {
            has_terminal: true,
            ..process(41, 0, "debugger", "bash")
        };
        let orphan = process(22, 1, "app", "python3");
        vec![orphan, starting, debugger]
    };
    let no_such_name = NotFound::NoSuchName("python3".to_owned());
    assert_eq!(search(pod(), Some("python3")), Err(no_such_name));
    assert_eq!(search(pod(), None), Err(NotFound::NoContainer));
}

#[test]
fn a_sidecar_that_is_starting_or_ending_is_not_taken_for_the_program() {
    let sidecar = Entry {
        names: ["ambassador-prox".to_owned(), String::new()],
        has_command_line: false,
        ..process(40, 0, "next", "")
    };
    assert_eq!(search(vec![sidecar], None), Err(NotFound::NoContainer));
}

#[test]
fn several_candidates_are_named_and_none_is_chosen() {
    let pod = |second| vec![process(20, 0, "a", "java"), process(21, 0, "b", second)];
    let several = |list: &str| Err(NotFound::Several(list.to_owned()));

    assert_eq!(search(pod("envoy"), None), several("java (20), envoy (21)"));
    assert_eq!(search(pod("envoy"), Some("java")), Ok(20));
    assert_eq!(
        search(pod("java"), Some("java")),
        several("java (20), java (21)")
    );
}

#[test]
fn a_container_that_runs_through_leader_elector_exec_is_the_application() {
    let sidecar = process(20, 0, "elector", "leader-elector");
    let exec = Entry {
        has_exec_argument: true,
        ..process(30, 0, "app", "leader-elector")
    };
    assert_eq!(search(vec![sidecar, exec], None), Ok(30));
}

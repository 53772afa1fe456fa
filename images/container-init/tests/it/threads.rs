//! Tests threads, stack dumps and profiles of real programs, and that the interface hides their secrets.

use tempfile::tempdir;
use testing::{free_address, free_port, wait};

use crate::wrapped::{self, PYTHON_SERVICE, Wrapped};

#[test]
fn threads_of_python_have_a_state_and_a_cpu_time() {
    testing::needs::program("python3");
    let dir = tempdir().unwrap();
    let script = "import sys, threading, time\nthreading.Thread(target=time.sleep, args=[600]).start()\nsys.stdin.read()";
    let wrapped = Wrapped::ready(dir.path(), &["--", "python3", "-c", script]);

    let threads = wait::until_some("the second thread sleeps", || {
        let threads = wrapped.program_threads("");
        (threads.get(1)?["waits_for"] == "a timer").then_some(threads)
    });
    assert_eq!(threads.len(), 2);
    assert_eq!(threads[1]["state"], "sleeping");
    assert_eq!(threads[0]["name"], "python3");
    assert!(threads[0]["cpu_ms"].is_u64(), "{threads:?}");

    let refusal = wrapped.ctl_refused("threads --dump");
    assert!(refusal.contains("set --dump-signal"), "{refusal}");
}

#[test]
fn native_stacks_of_redis_name_its_functions() {
    testing::needs::program("redis-server");
    let dir = tempdir().unwrap();
    let port = free_port().to_string();
    let ready = format!("--ready=tcp://127.0.0.1:{port}");
    let wrapped = Wrapped::ready(
        dir.path(),
        &[
            &ready,
            "--",
            "redis-server",
            "--bind",
            "127.0.0.1",
            "--port",
            &port,
        ],
    );

    let mut stack = String::new();
    let has_event_loop = wait::came(|| {
        stack = wrapped.program_threads("--native")[0]["frames"].to_string();
        stack.contains("aeMain")
    });
    assert!(has_event_loop, "{stack}");
    assert_eq!(wrapped.program_threads("")[0]["frames"].to_string(), "[]");
    // The processes that have read the stacks are children of container-init too.
    assert_eq!(
        wrapped.metric("container_init_orphans_reaped_total"),
        Some(0.0)
    );
}

/// Requests the dump of a program twice, which must name `function`. The program must live on.
fn assert_dumps(signal: &str, port: u16, program: &[&str], function: &str) {
    let dir = tempdir().unwrap();
    let ready = format!("--ready=tcp://127.0.0.1:{port}");
    let wrapped = Wrapped::ready(
        dir.path(),
        &[&[&ready, "--dump-signal", signal, "--"], program].concat(),
    );
    for _ in 0..2 {
        let dump = wrapped.ctl("threads --dump");
        assert_eq!(dump.matches(function).count(), 1, "{dump}");
    }
}

#[test]
fn dump_of_a_jvm() {
    testing::needs::program("javac");
    let port = free_port();
    let program = wrapped::java_service(port);
    let program: Vec<&str> = program.iter().map(String::as_str).collect();
    assert_dumps("QUIT", port, &program, "Service.main");
}

#[test]
fn dump_of_python() {
    testing::needs::program("python3");
    let port = free_port();
    assert_dumps(
        "USR1",
        port,
        &["python3", PYTHON_SERVICE, &port.to_string()],
        "in serve_clients",
    );
}

#[test]
fn a_dump_reaches_the_program_behind_a_shell_and_never_ends_it() {
    testing::needs::program("python3");
    let dir = tempdir().unwrap();
    let inner = "import os, signal, time\n\
                 signal.signal(signal.SIGUSR1, lambda *_: print('stacks', flush=True))\n\
                 open('pid', 'w').write(str(os.getpid()))\n\
                 time.sleep(600)";
    for (signal, has_handler) in [("USR1", true), ("USR2", false)] {
        let _ = std::fs::remove_file(dir.path().join("pid"));
        let program = ["bash", "-c", r#"trap : EXIT; python3 -c "$0"; true"#, inner];
        let flags = ["--dump-signal", signal, "--"];
        let wrapped = Wrapped::ready(dir.path(), &[&flags[..], &program].concat());
        wrapped::pid_in(dir.path(), "pid");

        if has_handler {
            assert!(wrapped.ctl("threads --dump").contains("stacks"));
        } else {
            let refusal = wrapped.ctl_refused("threads --dump");
            assert!(refusal.contains("USR2 was not sent"), "{refusal}");
        }
        assert_eq!(wrapped.status("/readyz"), 200);
    }
}

/// Prometheus is a Go program that the tests have anyway.
#[test]
fn metrics_and_dump_of_a_go_program() {
    testing::needs::program("prometheus");
    let dir = tempdir().unwrap();
    std::fs::write(dir.path().join("empty.yml"), "").unwrap();
    let address = free_address();
    let line = format!(
        "--ready=http://{address}/-/ready --metrics-from=http://{address}/metrics --dump-signal=QUIT -- \
         prometheus --config.file=empty.yml --storage.tsdb.path=data --web.listen-address={address}"
    );
    let mut wrapped = Wrapped::ready(dir.path(), &line.split(' ').collect::<Vec<_>>());

    assert!(wrapped.metric("go_goroutines").is_some());
    assert!(wrapped.program_threads("").len() > 1);
    let dump = wrapped.ctl("threads --dump");
    assert!(dump.contains("main.main()"), "{dump}");
    // Go ends a program after SIGQUIT.
    assert_eq!(wrapped.child.end().code(), Some(2));
}

#[test]
fn a_profile_shows_a_busy_program() {
    testing::needs::program("python3");
    let dir = tempdir().unwrap();
    let wrapped = Wrapped::ready(dir.path(), &["--", "python3", "-c", "while True: pass"]);

    let mut profile = String::new();
    let shows_interpreter = wait::came(|| {
        profile = wrapped.ctl("profile --seconds 0.3");
        profile.contains("PyEval_EvalFrame")
    });
    assert!(shows_interpreter, "{profile}");
}

#[test]
fn secrets_in_arguments_and_hooks_are_hidden() {
    let dir = tempdir().unwrap();
    let flags = [
        "--ready=exec:false --password 'hush1 hush6'",
        "--drain=exec:DB_PASSWORD=hush2 false",
        "--undrain=http://user:it's-hush7@127.0.0.1:1/",
        "--metrics-from=http://127.0.0.1:1/?token=hush8",
        "--check-every=30ms",
    ];
    let program = [
        "--",
        "sh",
        "-c",
        "read line",
        "--token=hush3",
        "--requirepass",
        "hush4",
        "db://u:hush5@h",
        "--port=7",
    ];
    let wrapped = Wrapped::start(dir.path(), &[&flags[..], &program].concat());
    wrapped.until_failure("/readyz", "exit code 1");
    wrapped.ctl_refused("drain");
    wrapped.child.logged("the --drain hook failed");

    assert!(wrapped.ctl("config").contains("--port=7"));
    for words in [
        "config",
        "config --json",
        "status",
        "status --json",
        "logs",
        "threads",
    ] {
        let printed = wrapped.ctl(words);
        assert!(!printed.contains("hush"), "{words}: {printed}");
    }
}

//! Tests of the health checks.

use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};

use super::{Instance, Subject};
use crate::freeze::{Frozen, Thread, main_thread, threads};
use crate::{Child, child, http, wait};

/// Threads of every image that may be blocked without making the process unhealthy. `management` checks
/// the others and cannot check itself. If `log` is blocked, lines are lost, but everything else works.
/// `tokio-rt-worker` is also the name of tokio's threads for blocking calls, which may wait for any time.
const RESTING: [&str; 3] = ["management", "log", "tokio-rt-worker"];
/// How long a thread may be blocked until `/livez` fails, as documented in the manual.
const DEFAULT_STALL: Duration = Duration::from_secs(10);
/// The same for tests that shorten this time. Idle threads show activity every 2 seconds.
const SHORT_STALL: Duration = Duration::from_secs(3);
/// The name by which these tests know the first thread of a process.
const MAIN: &str = "main";

/// The command `healthcheck` finds the running process without any flag, whatever port the health checks
/// use. The `HEALTHCHECK` of a Dockerfile cannot know the flags with which a container is started.
///
/// # Panics
/// The command fails.
pub fn health_check_finds_the_process(subject: &Subject) {
    let mut instance = subject.instance();
    instance.probe.set_port(0);
    let Some(child) = Child::start_contained(&instance.command()) else {
        return;
    };
    let line = child.logged("the management interface is listening");
    instance.probe = line["probe"].as_str().unwrap().parse().unwrap();
    instance.until_ready();
    let check = child::command(&instance.program, &["healthcheck"]);
    let output = child.beside(&check).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// The short form of HAProxy's health check, `option httpchk /readyz`, sends OPTIONS. Each health check responds to it
/// as to GET.
///
/// # Panics
/// A response has another status.
pub fn health_check_of_haproxy(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    let statuses = |method: &str| {
        ["/livez", "/healthz", "/readyz", "/startupz"].map(|path| {
            http::call(instance.probe, method, path, &[], "")
                .expect("the probe port responds")
                .status
        })
    };
    assert_eq!(statuses("OPTIONS"), [200; 4]);

    let drained = instance.change("/mgmt/v1/lifecycle/drain", "");
    assert_eq!(drained.status, 202);
    assert_eq!(statuses("OPTIONS"), [200, 200, 503, 200]);
    assert_eq!(statuses("GET"), [200, 200, 503, 200]);
}

/// If any thread is blocked, `/livez`, `/readyz` and `healthcheck` fail, and `/livez` names the thread.
/// The thread dump names its functions. When the thread continues, they succeed again.
///
/// # Panics
/// A health check gives another result for one of the threads.
pub fn blocked_thread(subject: &Subject) {
    let child = subject.instance().start();
    // A new thread has the name of the process until it sets its own name.
    let process = std::fs::read_to_string(format!("/proc/{}/comm", child.pid())).unwrap();
    let mut names = wait::until_some("every thread has a name", || {
        let names: Vec<String> = threads(&child).into_iter().map(|it| it.name).collect();
        (!names.iter().any(|name| name == process.trim_end())).then_some(names)
    });
    drop(child);
    names.push(MAIN.to_owned());
    let rests = |name: &str| {
        RESTING.contains(&name) || subject.resting.iter().any(|(resting, _)| *resting == name)
    };
    // Most of the time is spent waiting, so all threads are tested at the same time, each in its own process.
    let checked = names.iter().filter(|name| !rests(name));
    let wrong = std::thread::scope(|scope| {
        let tests: Vec<_> = checked
            .map(|name| scope.spawn(move || test_blocked_thread(subject, name)))
            .collect();
        tests
            .into_iter()
            .filter_map(|test| test.join().unwrap().err())
            .map(|error| error.to_string())
            .collect::<Vec<_>>()
    });
    assert!(wrong.is_empty(), "of {names:?}:\n{}", wrong.join("\n"));
}

/// By default, `/livez` fails when a thread has been blocked for 10 seconds: not much earlier, and no later.
///
/// # Panics
/// `/livez` fails at another time.
pub fn default_time_until_a_blocked_thread_is_noticed(subject: &Subject) {
    let instance = subject.instance();
    let start = Instant::now();
    let child = instance.start();
    let _frozen = Frozen::new(&finished_main_thread(&instance, &child));

    // The interface samples the threads once a second. The time counts from a response to the start of a request, so a
    // slow machine cannot make the test fail.
    instance.status("/livez");
    let deadline = Instant::now() + DEFAULT_STALL + Duration::from_secs(1);
    wait::until("/livez fails", || {
        let is_late = Instant::now() > deadline;
        let is_noticed = instance.status("/livez") == Some(503);
        assert!(is_noticed || !is_late, "/livez still passes");
        is_noticed
    });
    assert!(start.elapsed() >= DEFAULT_STALL, "/livez fails too early");
}

/// If the thread that writes the log is blocked, the image works as before.
///
/// # Panics
/// A health check fails.
pub fn blocked_log_thread(subject: &Subject) {
    let instance = subject.instance();
    let child = instance.start();
    let frozen = Frozen::new(&find(&child, "log"));
    super::log::overflow_log(&instance);
    assert_eq!(instance.failed_probes(), [""; 0]);
    drop(frozen);
}

/// Stops one thread and checks what the health checks say.
fn test_blocked_thread(subject: &Subject, name: &str) -> anyhow::Result<()> {
    let instance = subject.instance();
    let mut command = instance.command();
    command.env("TEST_LIVE_STALL", format!("{}s", SHORT_STALL.as_secs()));
    let child = Child::start(command);
    instance.until_ready();
    let thread = match name {
        MAIN => finished_main_thread(&instance, &child),
        _ => find(&child, name),
    };
    // A running thread may hold a lock that a health check needs. `/livez` would then time out instead of naming it.
    wait::until("the thread sleeps", || thread.is_sleeping());
    let frozen = Frozen::new(&thread);
    let is_noticed = wait::came(|| {
        let livez = http::get(instance.probe, "/livez").unwrap();
        livez.status == 503 && livez.text().contains(name)
    });
    if !is_noticed {
        bail!("/livez did not notice that {name} is blocked");
    }

    let readyz = instance.status("/readyz");
    let health_check = instance.health_check().status.code();
    let dump = instance.threads();
    let blocked = dump.iter().find(|thread| thread["state"] == "stopped");
    if !blocked.is_some_and(|thread| thread["frames"].to_string().contains("::")) {
        bail!("the dump has no stack of {name}: {blocked:#?}");
    }
    drop(frozen);
    wait::until("the process is healthy again", || {
        instance.failed_probes().is_empty()
    });

    if readyz == Some(503) && health_check == Some(1) {
        Ok(())
    } else {
        Err(anyhow!(
            "{name} is blocked: readyz {readyz:?}, healthcheck {health_check:?}"
        ))
    }
}

/// Waits until the first thread of the process has finished its start.
fn finished_main_thread(instance: &Instance, child: &Child) -> Thread {
    wait::until("the main thread has finished its start", || {
        let series = r#"mgmt_heartbeat_age_seconds{name="main"}"#;
        instance.metric(series).is_some()
    });
    main_thread(child)
}

/// Waits until the process has a thread with this name.
fn find(child: &Child, name: &str) -> Thread {
    wait::until_some(&format!("there is a thread {name}"), || {
        threads(child)
            .into_iter()
            .find(|thread| thread.name == name)
    })
}

//! Scrapes of a JVM that does not respond must not add up inside that JVM.

use std::path::Path;

use testing::Signal;
use testing::server::Server;
use testing::wait::until;

use crate::support::adapter::{Adapter, get};
use crate::support::jvm::{Jdk, Jvm, Launch};

const STILL_WAITING: &str =
    "the JVM did not respond in time; no new scrape starts until it responds or disconnects";
/// Printed by the blocking bean at each call.
const GETTER_CALLED: &str = "getter called";

/// Starts an adapter with one input and a short timeout.
fn impatient_adapter(dir: &Path, input: &str) -> Adapter {
    let config = format!("scrape-timeout: 50ms\nstale-max: 1ms\ninputs: [{{{input}}}]\n");
    Adapter::configured(dir, &config)
}

fn scrape_repeatedly(adapter: &Adapter) {
    for _ in 0..20 {
        assert!(adapter.metrics().contains("jmx_scrape_error 1"));
    }
}

/// Counts the threads with which the JVM serves JMX clients.
fn jmx_threads(jvm: &Jvm) -> usize {
    std::fs::read_dir(format!("/proc/{}/task", jvm.pid()))
        .unwrap()
        .filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok())
        .filter(|name| name.starts_with("RMI TCP Conn") || name.starts_with("JMX server conn"))
        .count()
}

#[test]
fn a_blocked_bean_holds_two_threads_however_often_it_is_scraped() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    // With a second port for the registry, its thread would stay idle in the pool for a minute.
    let port = testing::free_port();
    let flags =
        ["port", "rmi.port"].map(|key| format!("-Dcom.sun.management.jmxremote.{key}={port}"));
    let mut jvm = Launch::new(&jdk)
        .agent()
        .flags(&[&flags[0], &flags[1]])
        .start();
    jvm.command("block");
    let dir = tempfile::tempdir().unwrap();
    let rules = "includeObjectNames: ['blocking:*']";
    std::fs::write(dir.path().join("rules.yml"), rules).unwrap();
    let input = format!(
        "type: jmx, target: '127.0.0.1:{}', rules: rules.yml",
        jvm.port()
    );
    let block_a_thread = |jvm: &Jvm| {
        let calls = jvm.count_in_output(GETTER_CALLED);
        let adapter = impatient_adapter(dir.path(), &input);
        adapter.metrics();
        adapter.child.logged(STILL_WAITING);
        until("the getter blocks", || {
            jvm.count_in_output(GETTER_CALLED) > calls
        });
        adapter
    };

    let adapter = block_a_thread(&jvm);
    scrape_repeatedly(&adapter);
    assert_eq!(jvm.count_in_output(GETTER_CALLED), 1);
    assert_eq!(jmx_threads(&jvm), 2);
    let status = get(adapter.admin, "/mgmt/v1/status", &[]).json();
    assert_eq!(status["service"]["level"], "trouble");

    // The scrape that waits does not prevent a shutdown.
    let mut stopped = block_a_thread(&jvm);
    stopped.child.signal(Signal::SIGTERM);
    assert_eq!(stopped.child.end().code(), Some(0));

    jvm.command("unblock");
    adapter.child.logged("this input has recovered");
    let patient = [("X-Prometheus-Scrape-Timeout-Seconds", "50")];
    let page = get(adapter.page, "/metrics", &patient).text();
    assert!(page.contains("\nblocking_Pool_Size 1"), "{page}");
}

#[test]
fn jolokia_gets_no_second_request_before_it_responds() {
    let server = Server::start(|_| (200, r#"[{"status": 200, "value": {}}]"#.to_owned()));
    server.set_open(false);
    let dir = tempfile::tempdir().unwrap();
    let input = format!("type: jolokia, url: 'http://{}'", server.address);
    let adapter = impatient_adapter(dir.path(), &input);

    scrape_repeatedly(&adapter);
    adapter.child.logged(STILL_WAITING);
    until("the request arrives", || server.requests() > 0);
    assert_eq!(server.requests(), 1);

    server.set_open(true);
    until("a new scrape starts", || {
        adapter.metrics();
        server.requests() > 1
    });
}

#[test]
fn a_jvm_that_refuses_to_attach_is_not_signalled_at_every_scrape() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let jvm = Launch::new(&jdk)
        .flags(&["-XX:+DisableAttachMechanism"])
        .start();
    let dir = tempfile::tempdir().unwrap();
    let adapter = impatient_adapter(dir.path(), &format!("type: attach, pid: {}", jvm.pid()));

    scrape_repeatedly(&adapter);
    until("the JVM prints its threads", || {
        jvm.count_in_output("Full thread dump") > 0
    });
    // An attempt sends two signals. A very slow machine may reach the second attempt, a minute later.
    let dumps = jvm.count_in_output("Full thread dump");
    assert!(dumps <= 4, "{dumps} thread dumps");
}

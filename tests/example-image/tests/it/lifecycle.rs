//! Tests drain, undrain, shutdown and signals, and what happens when a watched task ends.

use std::sync::atomic::Ordering;
use std::time::Duration;

use management::{ExitReason, Signal, State};
use testing::wait::until;

use crate::support::{Work, builder, get, post, run_aside, send, shared, start};

#[test]
fn a_drain_is_undone() {
    let (handle, _signals) = start(builder(&shared()));
    let admin = handle.admin_addr();
    let probe = handle.probe_addr();
    let work = Work::new(2);
    handle.set_ready(true);
    let main = run_aside(&handle, &work);
    assert_eq!(get(probe, "/readyz").status, 200);
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/undrain", "").status, 409);
    let response = post(admin, "/mgmt/v1/lifecycle/drain", "");
    assert_eq!(
        (response.status, response.json()["state"].as_str()),
        (202, Some("draining"))
    );
    assert_eq!(get(probe, "/readyz").status, 503, "not ready at once");
    assert_eq!(get(probe, "/livez").status, 200);
    until("stopped accepting", || !work.accepting());
    assert_eq!(
        post(admin, "/mgmt/v1/lifecycle/drain", "").status,
        200,
        "so already"
    );
    until("main is running", || {
        get(admin, "/mgmt/v1/lifecycle").json()["in_flight"] == 2
    });
    let shown = get(admin, "/mgmt/v1/lifecycle").json();
    assert_eq!(shown["grace_s"], 25.0);
    assert_eq!(shown["plan"]["pre_drain_s"], 0.0);
    assert_eq!(shown["plan"]["drain_s"], 23.0);
    assert_eq!(shown["exiting"], false);
    assert_eq!(shown["accepting"], false);
    assert!(shown["since"].as_str().unwrap().ends_with('Z'));
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/undrain", "").status, 202);
    until("accepting again", || work.accepting());
    assert_eq!(get(probe, "/readyz").status, 200);
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/shutdown", "").status, 202);
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/shutdown", "{}").status, 200);
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/undrain", "").status, 409);
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/drain", "").status, 409);
    work.in_flight.store(0, Ordering::SeqCst);
    assert_eq!(main.join().unwrap(), ExitReason::Stopped { in_flight: 0 });
    assert!(work.closed.load(Ordering::SeqCst));
    assert_eq!(handle.state(), State::Stopped);
    let logs = get(admin, "/mgmt/v1/logs").text();
    assert!(logs.contains("\"all work is finished\""), "{logs}");
}

#[test]
fn an_undrained_process_is_not_ready_until_it_accepts_again() {
    let (handle, _signals) = start(builder(&shared()));
    let admin = handle.admin_addr();
    let probe = handle.probe_addr();
    let work = Work::new(0);
    handle.set_ready(true);
    let main = run_aside(&handle, &work);
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/drain", "").status, 202);
    until("stopped accepting", || !work.accepting());
    work.taken_over.store(true, Ordering::SeqCst);
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/undrain", "").status, 202);
    until("tried", || {
        get(admin, "/mgmt/v1/logs")
            .text()
            .contains("the port is taken")
    });
    let response = get(probe, "/readyz");
    assert_eq!(
        (response.status, &response.json()["accepting"]),
        (503, &serde_json::json!(false))
    );
    work.taken_over.store(false, Ordering::SeqCst);
    until("ready", || get(probe, "/readyz").status == 200);
    assert!(work.accepting());
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/shutdown", "").status, 202);
    assert_eq!(main.join().unwrap(), ExitReason::Stopped { in_flight: 0 });
}

#[test]
fn work_that_never_ends_is_abandoned_within_the_grace() {
    let mut shared = shared();
    shared.grace = Duration::from_millis(300);
    let (handle, signals) = start(builder(&shared));
    handle.set_ready(true);
    let work = Work::new(3);
    let main = run_aside(&handle, &work);
    signals.send(Signal::Term).unwrap();
    assert_eq!(main.join().unwrap(), ExitReason::Stopped { in_flight: 3 });
    let logs = get(handle.admin_addr(), "/mgmt/v1/logs").text();
    let line = logs
        .lines()
        .find(|line| line.contains("abandoning unfinished work"))
        .unwrap();
    assert!(line.contains("\"in_flight\":3"), "{line}");
}

#[test]
fn signals_skip_the_pre_drain_and_then_abort() {
    let mut shared = shared();
    shared.grace = Duration::from_hours(1);
    shared.kubernetes = true;
    let (handle, signals) = start(builder(&shared));
    handle.set_ready(true);
    let work = Work::new(1);
    let main = run_aside(&handle, &work);
    signals.send(Signal::Term).unwrap();
    until("draining", || handle.state() == State::Draining);
    assert!(work.accepting(), "the pre-drain goes on accepting");
    signals.send(Signal::Int).unwrap();
    until("skipped", || !work.accepting());
    assert!(!main.is_finished());
    signals.send(Signal::Term).unwrap();
    assert_eq!(main.join().unwrap(), ExitReason::Aborted);
}

#[test]
fn quitquitquit_begins_a_shutdown_and_force_aborts_it() {
    let (handle, _signals) = start(builder(&shared()));
    handle.set_ready(true);
    let main = run_aside(&handle, &Work::new(1));
    let admin = handle.admin_addr();
    assert_eq!(
        post(admin, "/mgmt/v1/lifecycle/shutdown", "{\"forse\":true}").status,
        400
    );
    assert_eq!(send(admin, "GET", "/quitquitquit", &[], "").status, 405);
    assert_eq!(send(admin, "POST", "/quitquitquit", &[], "").status, 202);
    assert_eq!(handle.state(), State::Draining);
    assert_eq!(
        post(admin, "/mgmt/v1/lifecycle/shutdown", "{\"force\":true}").status,
        202
    );
    let reason = main.join().unwrap();
    assert_eq!((reason.code(), reason), (1, ExitReason::Aborted));
}

#[test]
fn a_stop_request_before_run_is_not_lost() {
    let (handle, signals) = start(builder(&shared()));
    signals.send(Signal::Term).unwrap();
    until("stopped", || handle.state() == State::Stopped);
    assert_eq!(
        handle.run(Work::new(0)),
        ExitReason::Stopped { in_flight: 0 }
    );
}

#[test]
fn a_drain_before_run_reaches_the_image() {
    let (handle, _signals) = start(builder(&shared()));
    let admin = handle.admin_addr();
    assert_eq!(post(admin, "/mgmt/v1/lifecycle/drain", "").status, 202);
    let work = Work::new(0);
    until("stepped", || {
        get(admin, "/mgmt/v1/lifecycle").json()["accepting"] == false
    });
    let main = run_aside(&handle, &work);
    until("the drain has begun", || !work.accepting());
    handle.shutdown();
    assert_eq!(main.join().unwrap().code(), 0);
}

#[test]
fn a_watched_task_or_thread_that_ends_ends_the_process() {
    let failed = |what: &str, start_it: &dyn Fn(&management::Handle)| {
        let (handle, _signals) = start(builder(&shared()).live_stall(Duration::from_millis(100)));
        handle.set_ready(true);
        let main = run_aside(&handle, &Work::new(9));
        start_it(&handle);
        let reason = main.join().unwrap();
        assert_eq!(reason, ExitReason::Failed(what.to_owned()));
        assert_eq!(reason.code(), 1);
        assert_eq!(get(handle.probe_addr(), "/livez").status, 503);
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    failed("task resolver ended unexpectedly", &|handle| {
        runtime.block_on(async { handle.spawn("resolver", async {}).await.unwrap() });
    });
    failed("task cancelled ended unexpectedly", &|handle| {
        runtime.block_on(async {
            handle.spawn("cancelled", std::future::pending()).abort();
        });
        runtime.block_on(tokio::task::yield_now());
    });
    failed("thread worker-0 ended unexpectedly", &|handle| {
        handle
            .spawn_thread("worker-0", || {})
            .unwrap()
            .join()
            .unwrap();
    });
    failed("no disk left", &|handle| handle.fail("no disk left"));
}

#[test]
fn a_task_may_end_after_a_stop_request() {
    let (handle, _signals) = start(builder(&shared()));
    let work = Work::new(1);
    let main = run_aside(&handle, &work);
    handle.shutdown();
    handle
        .spawn_thread("worker", || {})
        .unwrap()
        .join()
        .unwrap();
    work.in_flight.store(0, Ordering::SeqCst);
    assert_eq!(main.join().unwrap(), ExitReason::Stopped { in_flight: 0 });
}

#[test]
fn an_image_acts_on_signals() {
    let (handle, signals) = start(builder(&shared()));
    let (sender, receiver) = std::sync::mpsc::channel();
    handle.on_signal(Signal::Usr1, move || sender.send("reload").unwrap());
    signals.send(Signal::Usr2).unwrap();
    signals.send(Signal::Hup).unwrap();
    signals.send(Signal::Usr1).unwrap();
    assert_eq!(receiver.recv_timeout(Duration::from_secs(20)), Ok("reload"));
    assert_eq!(handle.state(), State::Starting);
}

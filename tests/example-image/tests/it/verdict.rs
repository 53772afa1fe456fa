//! The level of the status combines findings and checks, and never changes the probes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use management::facts::Level;
use management::{Critical, Unhealthy};
use testing::{http, wait};

use crate::support::{builder, shared, start};

#[test]
fn each_change_of_level_is_logged_once_and_leaves_the_process_ready() {
    let (handle, _signals) = start(builder(&shared()));
    let has_finding = Arc::new(AtomicBool::new(false));
    let check_fails = Arc::new(AtomicBool::new(false));

    let is_down = Arc::clone(&has_finding);
    handle.add_status(move |facts| {
        let level = Level::Trouble.when(is_down.load(Ordering::SeqCst));
        facts.report(level, "store", "is down", "start the store");
    });
    let fails = Arc::clone(&check_fails);
    let interval = Duration::from_millis(10);
    handle.check("disk", Critical::No, interval, wait::LONGEST, move || {
        let error = fails
            .load(Ordering::SeqCst)
            .then(|| Unhealthy::new("is full"));
        std::future::ready(error.map_or(Ok(()), Err))
    });
    handle.set_remedy("disk", "delete files");
    handle.set_ready(true);

    let get = |path| http::get(handle.admin_addr(), path).unwrap();
    let service = || get("/mgmt/v1/status").json()["service"].take();
    for (switch, is_on, level, metric, remedy) in [
        (&check_fails, true, "warning", 1, Some("delete files")),
        (&has_finding, true, "trouble", 2, Some("start the store")),
        (&has_finding, false, "warning", 1, Some("delete files")),
        (&check_fails, false, "ok", 0, None),
    ] {
        switch.store(is_on, Ordering::SeqCst);
        wait::until(level, || service()["level"] == level);
        assert_eq!(service()["findings"][0]["remedy"].as_str(), remedy);
        assert!(
            get("/metrics")
                .text()
                .contains(&format!("mgmt_service_level {metric}"))
        );
        assert_eq!(get("/readyz").status, 200);
    }

    let log = get("/mgmt/v1/logs").text();
    assert_eq!(log.matches("status has changed").count(), 4, "{log}");
}

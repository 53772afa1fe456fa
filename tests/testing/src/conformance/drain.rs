//! Tests that an image serves again after it was drained and undrained.

use std::net::TcpListener;

use super::instance::Visit;
use super::{Instance, Port, Subject};
use crate::freeze::{Frozen, threads};
use crate::{http, wait};

/// How many times an image is drained and undrained.
const ROUNDS: usize = 20;

/// Some images stop listening on a port when they are drained. If another program takes this port, the
/// undrained image is not ready, and `/readyz` names the port. When the port is free, the image serves
/// there again.
///
/// # Panics
/// The image does not behave like this.
pub fn undrain_while_a_port_is_taken(subject: &Subject) {
    let instance = subject.instance();
    let _child = instance.start();
    drain(&instance);
    for port in &instance.setup.ports {
        // A thread that was already waiting for a client may still serve the first one.
        let visits = [(); 3].map(|()| port.visit());
        assert!(
            !visits.contains(&Visit::LeftHanging),
            "{}, drained: {visits:?}",
            port.name
        );
    }
    for port in instance.setup.ports.iter().filter(|port| port.closes) {
        let other_program = wait::until_some(&format!("{} is free", port.name), || {
            TcpListener::bind(port.at).ok()
        });
        assert_eq!(
            instance.change("/mgmt/v1/lifecycle/undrain", "").status,
            202
        );
        wait::until(
            &format!("the image is not ready because of port {}", port.name),
            || {
                let ready = http::get(instance.probe, "/readyz").expect("/readyz responds");
                ready.status == 503 && ready.text().contains(&port.at.to_string())
            },
        );
        drop(other_program);
        assert_serves(&instance);
        drain(&instance);
    }
    assert_eq!(
        instance.change("/mgmt/v1/lifecycle/undrain", "").status,
        202
    );
    assert_serves(&instance);
}

/// An image that was drained and undrained many times serves as soon as it is ready. In each round,
/// another thread is stopped meanwhile, so that it notices the change late.
///
/// # Panics
/// The image reports that it is ready, but a port does not serve.
pub fn drains_in_a_row(subject: &Subject) {
    let instance = subject.instance();
    let child = instance.start();
    let mut threads = threads(&child);
    threads.retain(|thread| thread.name != "management");
    for round in 0..ROUNDS {
        // Some threads end by themselves, such as those of log-sidecar that a drain replaces.
        let slow_thread = threads
            .get(round % (threads.len() + 1))
            .and_then(Frozen::unless_ended);
        std::thread::scope(|scope| {
            let (finished, is_finished) = std::sync::mpsc::channel();
            let instance = &instance;
            scope.spawn(move || {
                drain(instance);
                assert_eq!(
                    instance.change("/mgmt/v1/lifecycle/undrain", "").status,
                    202
                );
                let _ = finished.send(());
            });
            // The thread may have been stopped while it held a lock that the drain needs.
            let _ = is_finished.recv_timeout(std::time::Duration::from_secs(2));
            drop(slow_thread);
        });
        assert_serves(&instance);
    }
}

/// Drains the image, and waits until it accepts no further work.
fn drain(instance: &Instance) {
    assert_eq!(instance.change("/mgmt/v1/lifecycle/drain", "").status, 202);
    wait::until("the image accepts no further work", || {
        let state = http::get(instance.admin, "/mgmt/v1/lifecycle")
            .unwrap()
            .json();
        state["accepting"] == false
    });
}

/// Waits until the image is ready, and checks that all of its ports serve.
fn assert_serves(instance: &Instance) {
    instance.until_ready();
    let visits = |port: &Port| (port.name, port.visit());
    let wrong: Vec<_> = instance.setup.ports.iter().map(visits).collect();
    assert!(
        wrong.iter().all(|(_, visit)| *visit == Visit::Served),
        "ready, but {wrong:?}"
    );
}

//! Tests in which the kernel refuses threads, descriptors or optional calls.

use std::process::Command;
use std::time::Duration;

use super::instance::Visit;
use super::{Instance, Subject};
use crate::limits::{OwnUser, without_optional_calls};
use crate::rng::{self, Rng};
use crate::{Child, Signal, child, http, wait};

/// Endings of the paths that end the process.
const ENDING: [&str; 3] = ["/preempt", "/shutdown", "/quitquitquit"];
/// No image needs this many threads or descriptors for its start.
const ENOUGH: usize = 32;

/// At its limit of processes, an image responds on every route and port, and stops as usual.
///
/// # Panics
/// A request gets no response, or the image exits in another way.
pub fn every_route_at_the_limit_of_processes(subject: &Subject) {
    let Some(user) = OwnUser::new() else { return };
    let instance = subject.instance();
    let child = start(&instance, user.running(&saving_command(&instance)));
    let routes = routes(&instance);

    user.limit(&child, "--nproc=1:");
    request_all(&instance, &routes);
    stop(child);
}

/// With a descriptor for one connection and hardly any other, an image survives a request on every route. It serves
/// again when it gets descriptors.
///
/// # Panics
/// The image exits, or does not serve again.
pub fn every_route_at_the_limit_of_descriptors(subject: &Subject) {
    let Some(user) = OwnUser::new() else { return };
    let instance = subject.instance();
    let child = start(&instance, user.running(&saving_command(&instance)));
    let routes = routes(&instance);

    let open = std::fs::read_dir(format!("/proc/{}/fd", child.pid())).unwrap();
    user.limit(&child, &format!("--nofile={}:", open.count() + 1));
    for (method, path) in &routes {
        // The image may close a connection for which it has no descriptor.
        let _ = send(&instance, method, path);
    }

    user.limit(&child, "--nofile=1024:");
    instance.change("/mgmt/v1/lifecycle/resume", "");
    instance.change("/mgmt/v1/lifecycle/undrain", "");
    request_all(&instance, &[]);
    stop(child);
}

/// Without the optional calls of Linux, an image starts, responds on every route and port, and stops as usual.
///
/// # Panics
/// A request gets no response, or the image exits in another way.
pub fn every_route_without_optional_calls(subject: &Subject) {
    let instance = subject.instance();
    let child = start(
        &instance,
        without_optional_calls(&saving_command(&instance)),
    );
    request_all(&instance, &routes(&instance));
    stop(child);
}

/// If a limit is too low for its start, an image exits with an error, and never with a panic.
///
/// # Panics
/// The image panics, or is ended by a signal.
pub fn start_under_low_limits(subject: &Subject) {
    let Some(user) = OwnUser::new() else { return };
    let step = rng::amount(4, 1);
    let offset = Rng::from_environment().below(step);

    for (resource, lowest) in [("nproc", 1), ("nofile", 4)] {
        for limit in (lowest + offset..ENOUGH).step_by(step) {
            let instance = subject.instance();
            let limit = format!("--{resource}={limit}");
            let command = child::through(&["prlimit", &limit], &instance.command());
            let mut child = Child::start(user.running(&command));
            wait::until("the image ends or has its interface", || {
                let has_interface = |line: &String| line.contains("interface is listening");
                !child.is_running() || child.log().iter().any(has_interface)
            });

            let is_ready = is_ready_at_once(&instance);
            if child.is_running() {
                child.signal(Signal::SIGTERM);
            }
            assert!(child.end().code().is_some(), "{limit}");
            assert_no_panic(&child);
            if is_ready {
                break;
            }
        }
    }
}

/// An image without a descriptor for a connection leaves it waiting. A wrong `false` only costs a further round.
fn is_ready_at_once(instance: &Instance) -> bool {
    let request = http::request("GET", "/readyz", &[], "");
    let stream = http::connect(instance.probe, Duration::from_millis(200));
    let response = stream.and_then(|stream| http::exchange(stream, &request));
    response.is_ok_and(|response| response.status == 200)
}

fn saving_command(instance: &Instance) -> Command {
    let dir = instance.dir.path().join("saved");
    instance.command_with(&["--save-dir", dir.to_str().unwrap()])
}

fn start(instance: &Instance, command: Command) -> Child {
    let child = Child::start(command);
    instance.until_ready();
    child
}

/// The method and the path of each route of the interface that does not end the process.
fn routes(instance: &Instance) -> Vec<(String, String)> {
    let index = http::get(instance.admin, "/mgmt/v1").unwrap().json();
    let mut routes = Vec::new();
    for endpoint in index["endpoints"].as_array().unwrap() {
        let method = endpoint["method"].as_str().unwrap();
        let path = endpoint["path"].as_str().unwrap().replace(['{', '}'], "");
        // The overview would query the processes of other tests.
        if path != "/mgmt/v1/pod" && !ENDING.iter().any(|ending| path.ends_with(ending)) {
            routes.push((method.to_owned(), path));
        }
    }
    assert!(routes.iter().any(|(_, path)| path == "/mgmt/v1/threads"));

    for path in ["/livez", "/readyz", "/startupz", "/metrics"] {
        routes.push(("GET".to_owned(), path.to_owned()));
    }
    routes
}

fn send(instance: &Instance, method: &str, path: &str) -> std::io::Result<http::Response> {
    let query = match path {
        _ if path.ends_with("/profile") => "?seconds=0.01&format=json",
        // Reading the symbols for stacks is slow, and once is enough.
        "/debug/threads" => "?stacks=0",
        _ => "",
    };
    let target = format!("{path}{query}");
    http::call(instance.admin, method, &target, &[("X-Mgmt", "1")], "")
}

/// Asserts that the ports of the image serve, and that these routes and `/metrics` respond.
fn request_all(instance: &Instance, routes: &[(String, String)]) {
    for port in instance.ports() {
        wait::until(&format!("{} serves", port.name), || {
            port.visit() == Visit::Served
        });
    }
    for (method, path) in routes {
        if let Err(error) = send(instance, method, path) {
            panic!("{method} {path}: {error}");
        }
    }
    assert_eq!(instance.status("/metrics"), Some(200));
    assert_eq!(instance.status("/livez"), Some(200));
}

fn stop(mut child: Child) {
    child.signal(Signal::SIGTERM);
    assert_eq!(child.end().code(), Some(0));
    assert_no_panic(&child);
}

/// A debug build goes on after the panic of a task, where a release would abort.
fn assert_no_panic(child: &Child) {
    let log = child.log();
    assert_eq!(log.iter().find(|line| line.contains("panic")), None);
}

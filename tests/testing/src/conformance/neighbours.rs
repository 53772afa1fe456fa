//! Tests of an image beside other processes and in foreign systems.

use std::net::TcpListener;

use super::Subject;
use crate::{Child, child};

/// Replaces two files of the system, and then runs the command.
const WITH_FILES: &str = r#"mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf && exec "$@""#;

/// A taken port that the user has named fails the start. Otherwise probes would reach the other process.
///
/// # Panics
/// The image starts, or does not name the port.
pub fn named_port_that_is_taken(subject: &Subject) {
    let instance = subject.instance();
    for address in [instance.probe, instance.admin] {
        let _neighbour = TcpListener::bind(address).unwrap();
        let mut child = Child::start(instance.command());

        assert!(child.end().code().is_some_and(|code| code != 0));
        let log = child.log().join("\n");
        assert!(
            log.contains(&format!("cannot listen on {address}")),
            "{log}"
        );
    }
}

/// Two containers share their processes and their network, as in a pod. `ctl` and `healthcheck` use the process of
/// their own container, even if the configuration names the other one.
///
/// # Panics
/// A command uses the other process.
pub fn commands_stay_in_their_container(subject: &Subject) {
    let first = subject.instance();
    let Some(first_child) = Child::start_contained(&first.command()) else {
        return;
    };
    first.until_ready();
    let second = subject.instance();
    let in_new_container = child::through(&["unshare", "--mount"], &second.command());
    let second_child = Child::start(first_child.beside(&in_new_container));
    second.until_ready();
    let second_pid = crate::process_tree::children(second_child.pid())[0].to_string();

    let name = subject.program.file_name().unwrap().to_str().unwrap();
    let prefix = name.to_uppercase().replace('-', "_");
    let run_in_second = |args: &[&str]| {
        let mut command = child::command(&subject.program, args);
        command.env(format!("{prefix}_PROBE_ADDR"), first.probe.to_string());
        command.env(format!("{prefix}_ADMIN_ADDR"), first.admin.to_string());
        let wrapper = ["nsenter", "--pid", "--mount", "--target", &second_pid];
        child::through(&wrapper, &command).output().unwrap()
    };

    let drained = run_in_second(&["ctl", "drain"]);
    assert!(drained.status.success(), "{drained:?}");
    assert_eq!(first.status("/readyz"), Some(200));
    assert_eq!(second.status("/readyz"), Some(503));
    assert_eq!(run_in_second(&["healthcheck"]).status.code(), Some(1));
}

/// Host names are looked up without the modules that the system names in `/etc/nsswitch.conf`. Loading one would
/// crash a static binary.
///
/// # Panics
/// The lookup depends on that file.
pub fn names_are_found_without_modules_of_the_system(subject: &Subject) {
    let instance = subject.instance();
    let Some(child) = Child::start_contained(&instance.command()) else {
        return;
    };
    instance.until_ready();
    let dir = instance.dir.path();
    let hosts = format!("{} own-name\n", instance.admin.ip());
    std::fs::write(dir.join("hosts"), hosts).unwrap();
    std::fs::write(dir.join("nsswitch.conf"), "hosts: myhostname\n").unwrap();

    let url = format!("http://own-name:{}", instance.admin.port());
    let status = child::command(&subject.program, &["ctl", "status", "--url", &url]);
    let wrapper = ["sh", "-c", WITH_FILES, dir.to_str().unwrap()];
    let output = child
        .beside(&child::through(&wrapper, &status))
        .output()
        .unwrap();

    // This refusal comes from the admin interface, so the name has led there.
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        error.contains("the Host header must name this machine"),
        "{error}"
    );
}

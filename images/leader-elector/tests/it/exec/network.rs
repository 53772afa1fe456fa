//! `exec` in a network namespace that loses its interface, as after a restart of the container that owns it.

use std::process::Command;

use testing::{Child, child, skip};

use super::{exec_command, is_running, printed};
use crate::support::BINARY;

/// The namespace belongs to this test alone, so the port is free.
const ADDRESS: &str = "127.0.0.1:4040";

/// Runs a command in a new network namespace that has an interface.
fn in_new_network(command: &Command) -> Command {
    let script = r#"ip link set lo up && ip link add uplink type veth && exec "$@""#;
    let mut wrapped = child::through(&["unshare", "--net", "sh", "-c", script, "sh"], command);
    wrapped.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    wrapped
}

/// Runs a command in the network namespace of a process.
fn in_network_of(owner: &Child, command: &Command) -> Command {
    let pid = owner.pid().to_string();
    child::through(&["nsenter", "--net", "--target", &pid], command)
}

#[test]
fn leader_and_follower_exit_after_network_loss_if_the_variable_is_set() {
    testing::needs::program("ip");
    testing::needs::namespaces(&["--net"]);
    let trial = in_new_network(&Command::new("true")).status();
    if !trial.is_ok_and(|status| status.success()) {
        return skip::because("this user may not create network interfaces");
    }
    let flags = ["--backend=single", "--ttl=1h", "--log-format=json"];
    let sidecar = Child::start(in_new_network(&child::command(BINARY, &flags)));
    sidecar.logged("listening");

    let start_exec = |election: &str, exits: &str| {
        let flags = ["--election", election];
        let script = "echo started $$; exec sleep 600";
        let mut command = exec_command(ADDRESS.parse().unwrap(), &flags, script);
        command.env("LEADER_ELECTOR_EXIT_ON_NETWORK_LOSS", exits);
        Child::start(in_network_of(&sidecar, &command))
    };
    let staying = start_exec("other", "false");
    let staying_command = printed(&staying, "started", 1).remove(0);
    let mut leader = start_exec("jobs", "true");
    let leading_command = printed(&leader, "started", 1).remove(0);
    // This follower never gets the lease, so it must notice the loss while it waits.
    let mut follower = start_exec("other", "true");
    follower.logged("waiting for the lease");

    let mut disconnect = child::command("ip", &["link", "delete", "uplink"]);
    disconnect.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    let status = in_network_of(&sidecar, &disconnect).status().unwrap();
    assert!(status.success());

    for exec in [&mut leader, &mut follower] {
        assert_eq!(exec.end().code(), Some(1));
        assert!(exec.log().concat().contains("has lost its network"));
    }
    assert!(!is_running(&leading_command));
    assert!(is_running(&staying_command));
}

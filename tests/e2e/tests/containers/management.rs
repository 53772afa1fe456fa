//! Operates a container with `docker exec … ctl`, as the manual says.

use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use anyhow::Result;
use e2e::docker::{Engine, docker};
use e2e::wait;

use crate::empty_engine::EmptyEngine;
use crate::images::{Container, start, wait_healthy};

const IMAGE: &str = concat!("leader-elector:", env!("CARGO_PKG_VERSION"));

/// Profiles and stacks need `ptrace`, which Docker's default seccomp profile allows without any capability.
#[test]
fn ctl_looks_into_a_container_without_privileges() -> Result<()> {
    let command = format!(
        "docker run --memory 256m --read-only --cap-drop ALL --security-opt no-new-privileges {IMAGE} --backend single \
         --admin-addr 127.0.0.1:0"
    );
    let container = start(&Engine::default(), &command, "65532:65532")?;
    wait_healthy(&container)?;
    let ctl = |words: &[&str]| {
        docker(&[&["exec", &container.id, "/leader-elector", "ctl"], words].concat())
    };

    assert!(ctl(&["status"])?.contains("running"));
    assert!(ctl(&["threads"])?.contains("management::"));
    assert!(ctl(&["profile", "--seconds=1"])?.contains("of CPU time in"));
    assert!(ctl(&["network"])?.contains("ROUND TRIP"));
    ctl(&["preempt", "--deadline=20s"])?;
    assert_eq!(docker(&["wait", &container.id])?, "0");
    Ok(())
}

#[test]
fn a_container_starts_and_stops_replicas_of_itself() -> Result<()> {
    // Access to an engine's socket amounts to root permissions, so the container gets the socket of a dedicated engine.
    // All replicas stop with that engine.
    let empty = EmptyEngine::start("replicas", &[])?;
    empty.load(IMAGE)?;
    let engine = &empty.engine;
    let socket = empty.socket();
    let group = std::fs::metadata(&socket)?.gid();

    let name = "original";
    let command = format!(
        "--name {name} --network none --group-add {group} -v {}:/var/run/docker.sock -v /var/lib/leader-elector \
         {IMAGE} --backend single --replicate docker:{name}",
        socket.display()
    );
    let _original = Container::run(engine, &command.split(' ').collect::<Vec<_>>())?;
    let ctl = |container: &str, words: &[&str]| {
        engine.docker(&[&["exec", container, "/leader-elector", "ctl"], words].concat())
    };
    let until_running = |container: &str| {
        wait::until("a running process", Duration::from_mins(1), || {
            Ok(ctl(container, &["status"])
                .ok()
                .filter(|status| status.contains("running")))
        })
    };
    let volume = |container: &str| {
        engine.inspect(
            container,
            r#"{{range .Mounts}}{{if eq .Type "volume"}}{{.Name}}{{end}}{{end}}"#,
        )
    };

    until_running(name)?;
    assert_eq!(
        ctl(name, &["replicate", "3"])?,
        "asked docker for 3 replicas instead of 1"
    );
    let replica = format!("{name}-replica-2");
    until_running(&replica)?;
    assert_ne!(volume(&replica)?, volume(name)?);

    // A copy whose start has failed is removed by the next request, but not by a dry run.
    let label = format!("--label=leader-elector.replica-of={name}");
    let unstarted =
        engine.docker(&["create", &label, "--label=leader-elector.replica=9", IMAGE])?;

    // A replica knows the number too.
    assert_eq!(
        ctl(&replica, &["replicate", "1", "--dry-run"])?,
        "would ask docker for 1 replica instead of 3"
    );
    assert_eq!(engine.inspect(&unstarted, "{{.State.Status}}")?, "created");

    ctl(name, &["replicate", "1"])?;
    let label = format!("--filter=label=leader-elector.replica-of={name}");
    wait::until("no replica", Duration::from_mins(1), || {
        Ok(engine
            .docker(&["ps", "--all", "--quiet", &label])?
            .is_empty()
            .then_some(()))
    })
}

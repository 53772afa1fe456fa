//! Copies of a container get the name of its service, and a copy that exits on startup is reported.

use std::time::Duration;

use anyhow::Result;
use e2e::compose::Compose;
use e2e::docker::{docker, inspect};
use e2e::{root, wait};

const WITHIN: Duration = Duration::from_mins(1);

#[test]
fn replicas_get_the_name_of_the_service_or_report_why_they_exited() -> Result<()> {
    let compose = Compose::of_file(&root().join("tests/e2e/copies.yml"), "copies")?;
    compose.up(&[])?;
    let replicate = |container: &str, count: &str| {
        docker(&[
            "exec",
            container,
            "/workqueue-worker",
            "ctl",
            "replicate",
            count,
        ])
    };

    let broken = compose.container("broken")?;
    wait::until(
        "the exit code and the last line of a replica",
        WITHIN,
        || {
            let error = replicate(&broken, "2").err().map(|error| error.to_string());
            Ok(error.filter(|error| {
                error.contains("with exit code") && error.contains("/etc/job/tokens")
            }))
        },
    )?;

    let good = compose.container("good")?;
    wait::until("a replica", WITHIN, || Ok(replicate(&good, "2").ok()))?;
    let replica = format!("{}-good-replica-1", compose.project());
    let aliases = inspect(
        &replica,
        "{{range .NetworkSettings.Networks}}{{json .Aliases}}{{end}}",
    );
    docker(&["rm", "--force", "--volumes", &replica])?;
    let aliases = aliases?;
    assert!(aliases.contains("\"good\""), "{aliases}");
    assert!(!aliases.contains("-good\""), "{aliases}");
    Ok(())
}

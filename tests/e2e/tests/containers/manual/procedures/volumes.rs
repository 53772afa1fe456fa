//! The fragments that keep data: their start without a volume, and the move from an anonymous one.

use anyhow::{Result, ensure};

use crate::manual::Reader;

const QUEUE: &str = "docker compose exec -T queue /workqueue-worker";

fn project(service: &str, image: &str, settings: &str) -> String {
    format!(
        "services:
  {service}:
    extends: {{file: patterns/compose/sidecars/{image}.yml, service: {image}}}
    network_mode: !reset null
    {settings}
"
    )
}

#[test]
fn a_fragment_without_its_volume_names_the_line_to_add() -> Result<()> {
    let reader = Reader::new()?.with_patterns()?;
    reader.run_without_docker("images/workqueue-worker/README.md")?;
    for (image, settings, dir) in [
        (
            "leader-elector",
            "command: --id=a --peers=a=localhost:4041",
            "/var/lib/leader-elector",
        ),
        (
            "log-sidecar",
            "environment: {LOG_SIDECAR_CONFIG: '', LOG_SIDECAR_STORE: 's3://logs/shop'}",
            "/var/lib/log-sidecar",
        ),
        (
            "workqueue-worker",
            "volumes: ['./queue:/etc/workqueue-worker:ro']",
            "/workqueue",
        ),
    ] {
        reader.save("compose.yml", &project("sidecar", image, settings))?;
        let error = reader.run("! timeout 60 docker compose run --rm -T sidecar 2>&1")?;
        ensure!(error.contains(&format!("state:{dir}")), "{image}: {error}");
    }
    Ok(())
}

#[test]
fn a_queue_keeps_its_items_when_it_moves_to_a_named_volume() -> Result<()> {
    let reader = Reader::new()?.with_patterns()?;
    reader.run_without_docker("images/workqueue-worker/README.md")?;
    let with_volume = |volume: &str| {
        let volumes = format!("volumes: ['./queue:/etc/workqueue-worker:ro', '{volume}']");
        project("queue", "workqueue-worker", &volumes) + "volumes: {state: {}}\n"
    };
    reader.save("compose.yml", &with_volume("/workqueue"))?;
    reader.run("docker compose up -d --wait")?;
    reader.run(&format!(
        "{QUEUE} submit /etc/workqueue-worker/pipeline.yml"
    ))?;

    reader.save("compose.yml", &with_volume("state:/workqueue"))?;
    reader.run(&reader.commands_with("docs/operate/upgrade.md", "--volumes-from")?)?;
    reader.run("docker compose down; docker compose up -d --wait")?;
    reader.wait_for(&format!("{QUEUE} status"), "pack: ... ready=1 ...")
}

//! Starts the built images and the recipes, uses them and breaks them. The tests need a Docker
//! engine. `cargo xtask e2e` builds the images before it runs them.
//!
//! Each test starts its own copy of a recipe, and the tests run at the same time. So they also
//! check that copies of a recipe do not disturb each other.

mod applications;
mod container_init;
mod copies;
mod document_search;
mod empty_engine;
mod guide;
mod images;
mod leader_election;
mod log_saver;
mod lost_network;
mod management;
mod manual;
mod metrics;
mod monitoring;
mod moved_primary;
mod overload;
mod podman;
mod redis_cluster;
#[cfg(feature = "release")]
mod release;
mod restricted;
mod scatter_gather;
mod sharded_cache;
mod usual_file;
mod workqueue;
mod workqueue_bucket;
mod workqueue_redis;

use anyhow::Result;
use e2e::docker::{docker, inspect};

/// Checks that a container is healthy, runs as the user of its image, and has no privileges.
fn has_least_privileges(container: &str) -> Result<()> {
    let image = inspect(container, "{{.Image}}")?;
    let user = docker(&["image", "inspect", "--format", "{{.Config.User}}", &image])?;
    assert_eq!(user, "65532:65532", "the user of the image");
    for (template, expected) in [
        ("{{.State.Health.Status}}", "healthy"),
        ("{{.Config.User}}", "65532:65532"),
        ("{{.HostConfig.ReadonlyRootfs}}", "true"),
        ("{{.HostConfig.CapDrop}}", "[ALL]"),
        ("{{.HostConfig.SecurityOpt}}", "[no-new-privileges:true]"),
    ] {
        assert_eq!(inspect(container, template)?, expected, "{template}");
    }
    Ok(())
}

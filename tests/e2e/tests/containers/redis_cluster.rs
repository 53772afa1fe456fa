//! The recipe `redis-cluster`. Its guide kills a primary, and removes and recreates all containers.

use crate::moved_primary;

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("redis-cluster");
}

#[test]
fn a_replica_follows_its_primary_to_a_new_address() -> anyhow::Result<()> {
    let cli = ["sh", "/etc/redis-cluster/cli.sh"];
    moved_primary::check("redis-cluster", &moved_primary::NODES, &cli)
}

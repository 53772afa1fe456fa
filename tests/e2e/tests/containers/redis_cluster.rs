//! The recipe `redis-cluster`. Its guide kills a primary, and removes and recreates all containers.

#[test]
fn the_commands_of_its_guide_do_what_they_promise() {
    crate::guide::follow("redis-cluster");
}

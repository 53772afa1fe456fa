//! Runs the commands that the manual shows, and compares what they print.

use testing::readme::{run_in_one_shell, sessions};
use testing::{free_address, free_ports};

use crate::harness::PROGRAM;

/// `tests/e2e/tests/containers/manual.rs` follows this page.
const IN_CONTAINERS: &str = "docs/scatter-gather/routes.md";

#[test]
fn commands_of_the_manual_print_what_it_shows() {
    let mut examples = sessions(PROGRAM).concat();
    examples.retain(|example| example.page != IN_CONTAINERS);

    // The manual has fixed ports, which other programs on this machine may use as well. The URL of the
    // leaves is `800{shard}`, so their two ports may differ only in the last digit. Among eleven ports in
    // a row are two that end with 0 and 1.
    let leaf = free_ports(11).div_ceil(10);
    let [requests, probes, admin] = std::array::from_fn(|_| free_address().to_string());
    let replacements = [
        ("127.0.0.1:800", format!("127.0.0.1:{leaf}")),
        ("http.server 800", format!("http.server {leaf}")),
        ("localhost:8080", requests.clone()),
    ];
    for example in &mut examples {
        example.replace(&replacements);
    }

    // The processes that the examples start must end with the test, also when a command has failed.
    let prepare = format!(
        "trap 'kill $LEAF_0 $LEAF_1 $ROOT 2>/dev/null || true' EXIT\n\
         export SCATTER_GATHER_LISTEN={requests}\n\
         export SCATTER_GATHER_PROBE_ADDR={probes}\n\
         export SCATTER_GATHER_ADMIN_ADDR={admin}\n"
    );
    examples[0].commands.insert_str(0, &prepare);

    let dir = tempfile::tempdir().unwrap();
    run_in_one_shell(&examples, PROGRAM, dir.path()).unwrap();
}

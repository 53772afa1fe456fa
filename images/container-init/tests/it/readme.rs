//! Runs the commands that the manual shows, and compares what they print. `tests/e2e/tests/containers/container_init.rs` runs
//! those that need Docker.

use std::fs;

use testing::free_port;
use testing::readme::{Example, examples_of_page, run_in_one_shell, sessions};

use crate::wrapped::BINARY;

/// The page whose example runs in the foreground, and so has a test of its own.
const STATE_PAGE: &str = "docs/container-init/state.md";

/// Ports in the manual, which other programs on this machine may use as well.
const PORTS: [&str; 4] = ["6379", "8000", "9671", "9672"];

/// Runs before the first example. The variables name the default ports, so that they can be replaced by free ones. The
/// program exits with the test, also when a command has failed, and no loop waits for ever.
const PREPARE: &str = "\
export CONTAINER_INIT_PROBE_ADDR=127.0.0.1:9671 CONTAINER_INIT_ADMIN_ADDR=127.0.0.1:9672
trap 'kill $INIT 2>/dev/null || true' EXIT
WAITS=0
sleep() { WAITS=$((WAITS + 1)); [ $WAITS -lt 600 ] || exit 1; command sleep 0.1; }
";

fn run_on_free_ports(mut examples: Vec<Example>) {
    examples[0].commands.insert_str(0, PREPARE);
    let free_ports = PORTS.map(|port| (port, free_port().to_string()));
    for example in &mut examples {
        example.replace(&free_ports);
    }

    let dir = tempfile::tempdir().unwrap();
    for name in ["data", "state"] {
        fs::create_dir(dir.path().join(name)).unwrap();
    }
    run_in_one_shell(&examples, BINARY, dir.path()).unwrap();
}

#[test]
fn commands_of_the_manual_print_what_it_shows() {
    for mut examples in sessions(BINARY) {
        examples.retain(|example| example.page != STATE_PAGE);
        if !examples.is_empty() {
            run_on_free_ports(examples);
        }
    }
}

#[test]
fn the_hooks_of_the_manual_keep_the_data_of_redis() {
    let mut example = examples_of_page(STATE_PAGE).remove(0);
    example.replace(&[
        ("/data", "data".to_owned()),
        ("/state", "state".to_owned()),
        ("redis-cli", "redis-cli -p 6379".to_owned()),
    ]);

    let start = example.commands.trim_end();
    example.commands = format!(
        "run_redis_for() {{
           {start} --port 6379 > redis.log 2>&1 &
           INIT=$!
           until redis-cli -p 6379 -e PING > /dev/null 2>&1; do sleep 1; done
           redis-cli -p 6379 \"$@\"
           until container-init healthcheck > /dev/null 2>&1; do sleep 1; done
           container-init ctl status | grep -o 'state.unread.[0-9]' | uniq || true
           kill $INIT
           wait $INIT
         }}
         run_redis_for SET apple green
         cp data/dump.rdb older.rdb
         run_redis_for SET apple red
         rm data/dump.rdb
         run_redis_for GET apple
         cp older.rdb data/dump.rdb
         run_redis_for GET apple
         rm data/dump.rdb
         mv state/container-init.state.unread.1 state/container-init.state
         run_redis_for GET apple"
    );
    example.output = Some("OK\nOK\nred\ngreen\nstate.unread.1\nred".to_owned());
    run_on_free_ports(vec![example]);
}

//! Runs the commands that the manual shows, and compares what they print.

use std::fs;

use testing::free_port;
use testing::readme::{run_in_one_shell, sessions};

use crate::support::{Authority, PROGRAM, run};

/// Ports in the manual, which other programs on this machine may use as well.
const PORTS: [&str; 6] = ["6379", "7001", "7002", "9621", "9622", "22222"];

/// Runs before the first example. The variables name the default ports, so that they can be replaced by free ones. The
/// processes of the examples end with the test, also when a command has failed, and no loop waits for ever.
const PREPARE: &str = "\
export AMBASSADOR_PROXY_PROBE_ADDR=127.0.0.1:9621 AMBASSADOR_PROXY_ADMIN_ADDR=127.0.0.1:9622
export AMBASSADOR_PROXY_STATS_ADDR=127.0.0.1 AMBASSADOR_PROXY_STATS_PORT=22222
trap 'kill $SERVERS $PROXY 2>/dev/null || true' EXIT
WAITS=0
sleep() { WAITS=$((WAITS + 1)); [ $WAITS -lt 600 ] || exit 1; command sleep 0.1; }
";

/// Runs after the first example, which starts the servers. A reader is slower than they are, but a test is not.
const WAIT_FOR_SERVERS: &str = "\
until redis-cli -p 7001 PING && redis-cli -p 7002 PING; do sleep 1; done > /dev/null 2>&1
";

#[test]
fn commands_of_the_manual_print_what_it_shows() {
    for mut examples in sessions(PROGRAM) {
        examples[0].commands.insert_str(0, PREPARE);
        examples[0].commands.push_str(WAIT_FOR_SERVERS);

        let free_ports = PORTS.map(|port| (port, free_port().to_string()));
        for example in &mut examples {
            example.replace(&free_ports);
        }

        let dir = tempfile::tempdir().unwrap();
        run_in_one_shell(&examples, PROGRAM, dir.path()).unwrap();
    }
}

#[test]
fn pools_on_the_page_about_servers_pass_the_check_without_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let certificate = authority.sign("proxy");
    fs::copy(&authority.ca, dir.path().join("ca.crt")).unwrap();
    fs::copy(certificate.cert, dir.path().join("tls.crt")).unwrap();
    fs::copy(certificate.key, dir.path().join("tls.key")).unwrap();
    fs::write(dir.path().join("password"), "secret\n").unwrap();

    let page = testing::readme::read("docs/ambassador-proxy/servers.md");
    let blocks: Vec<&str> = page.split("```yaml\n").skip(1).collect();
    assert!(!blocks.is_empty());
    for block in blocks {
        let (pool, _) = block.split_once("```").unwrap();
        fs::write(
            dir.path().join("pool.yml"),
            pool.replace("/run/secrets/redis/", ""),
        )
        .unwrap();
        let check = run("check -c pool.yml", dir.path());
        assert!(
            check.stdout.starts_with("pool.yml: ok"),
            "{pool}{}{}",
            check.stdout,
            check.stderr
        );
    }
}

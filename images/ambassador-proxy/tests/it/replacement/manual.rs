//! Replaces and removes a Redis shard of the quickstart's pool, with the steps that the manual prints.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use testing::python::checked;
use testing::readme::{Example, examples_of_page};
use testing::{Child, needs};

use crate::applications::python;
use crate::support::{Client, PROGRAM, Proxy, Server, free_port, keys_of, run, wait_until};

/// Runs the manual's `docker` commands on local processes. The old server takes a while to stop: until each client
/// has timed out and connected again.
const DOCKER: &str = r#"
docker() {
  case "$1 $2" in
    "run -d") redis-cli -p "$NEW_PORT" REPLICAOF 127.0.0.1 "$OLD_PORT" ;;
    "exec demo-proxy") shift 3; "$PROXY" "$@" ;;
    "exec demo-b") shift 3; redis-cli -p "$OLD_PORT" "$@" ;;
    "exec demo-d") shift 3; redis-cli -p "$NEW_PORT" "$@" ;;
    "stop demo-b") until [ -e retried ]; do sleep 0.1; done; redis-cli -p "$OLD_PORT" SHUTDOWN ;;
    *) return 1 ;;
  esac
}
"#;
/// How many clients count on each shard.
const CLIENTS_PER_SHARD: usize = 3;

/// The quickstart's pool, with two servers.
struct Quickstart {
    port: u16,
    servers: [Server; 2],
    config: String,
    proxy: Proxy,
}

impl Quickstart {
    fn start() -> Quickstart {
        let port = free_port();
        let servers = std::array::from_fn(|_| Server::redis(&["--repl-diskless-sync-delay", "0"]));
        let mut example = example_with("quickstart.md", "<<'END'");
        example.replace(&[
            ("0.0.0.0:6379", format!("127.0.0.1:{port}")),
            ("demo-a:6379", address_of(&servers[0])),
            ("demo-b:6379", address_of(&servers[1])),
        ]);
        let (_, rest) = example.commands.split_once("<<'END'\n").unwrap();
        let (config, _) = rest.split_once("END\n").unwrap();

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("proxy/nutcracker.yml");
        fs::create_dir(dir.path().join("proxy")).unwrap();
        fs::write(&file, config).unwrap();
        Quickstart {
            port,
            servers,
            config: config.to_owned(),
            proxy: Proxy::start_on(dir, file, &[]),
        }
    }

    fn reload(&self, config: &str) {
        fs::write(&self.proxy.file, config).unwrap();
        assert_eq!(self.proxy.ctl("reload").code, Some(0));
    }

    /// The keys of a server that `locate` assigns to another one, each with the port of that server.
    fn misplaced_keys(&self, server: &Server) -> Vec<(String, String)> {
        let mut misplaced = Vec::new();
        let reply = server.client().query(&["KEYS", "*"]);
        for key in reply.lines().filter(|line| line.starts_with("key")) {
            let arguments = format!("locate -c nutcracker.yml --pool db {key}");
            let output = run(&arguments, self.proxy.file.parent().unwrap()).stdout;
            let (_, rest) = output.split_once(" at 127.0.0.1:").unwrap();
            let (port, _) = rest.split_once(' ').unwrap();
            if port != server.port.to_string() {
                misplaced.push((key.to_owned(), port.to_owned()));
            }
        }
        misplaced
    }
}

fn address_of(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

fn example_with(page: &str, text: &str) -> Example {
    examples_of_page(&format!("docs/ambassador-proxy/{page}"))
        .into_iter()
        .find(|example| example.commands.contains(text))
        .unwrap()
}

fn replacement_script(pool: &Quickstart, new: &Server) -> Command {
    let old = &pool.servers[1];
    let mut script = example_with("how-to.md", "REPLICAOF NO ONE");
    script.replace(&[
        ("demo-b:6379", address_of(old)),
        ("demo-d:6379", address_of(new)),
    ]);
    needs::program("redis-cli");
    let mut shell = needs::command("timeout");
    shell
        .args(["120", "sh", "-c", &format!("{DOCKER}{}", script.commands)])
        .env("PROXY", PROGRAM)
        .env("AMBASSADOR_PROXY_ADMIN_ADDR", pool.proxy.admin.to_string())
        .env("OLD_PORT", old.port.to_string())
        .env("NEW_PORT", new.port.to_string())
        .current_dir(pool.proxy.file.ancestors().nth(2).unwrap());
    shell
}

#[test]
fn redis_py_counts_exactly_through_the_printed_replacement() {
    let Some(mut command) = python("counters.py") else {
        return;
    };
    let pool = Quickstart::start();
    let new = Server::redis(&[]);
    let mut keys = Vec::new();
    for shard in ["first", "second"] {
        keys.extend_from_slice(&keys_of(&pool.config, "db", shard)[..CLIENTS_PER_SHARD]);
    }
    command.arg(pool.port.to_string()).args(&keys);
    let mut application = Child::start(command);
    let has_logged = |text: &str| application.log().iter().any(|line| line == text);
    wait_until("all clients count", || has_logged("counting"));

    let accepted = || pool.proxy.metric("ambassador_proxy_accepted_total");
    let accepted_after_retries = accepted() + keys.len() as f64;
    let mut script = replacement_script(&pool, &new);
    let signal_file = script.get_current_dir().unwrap().join("retried");
    std::thread::scope(|scope| {
        let script = scope.spawn(|| checked(&mut script));
        wait_until("each client has retried", || {
            script.is_finished() || accepted() >= accepted_after_retries
        });
        fs::write(signal_file, "").unwrap();
        script.join().unwrap().unwrap();
    });

    application.write_line("stop");
    assert!(application.end().success(), "{:#?}", application.log());
    let log = application.log();
    for (index, key) in keys.iter().enumerate() {
        let server = [&pool.servers[0], &new][index / CLIENTS_PER_SHARD];
        let reply = server.client().query(&["GET", key]);
        let stored = reply.lines().nth(1).unwrap();
        let expected = format!("{key}: {stored} confirmed");
        assert!(log.contains(&expected), "{expected}: {log:#?}");
    }
    let dropped = pool
        .proxy
        .metric("ambassador_proxy_abandoned_requests_total");
    println!("{log:#?}, {dropped} requests dropped");
    assert!(dropped >= keys.len() as f64);
}

#[test]
fn the_printed_removal_keeps_all_values_and_revives_none() {
    let pool = Quickstart::start();
    let third = Server::redis(&[]);
    let mut client = Client::connect(pool.port);
    let keys: Vec<String> = (0..30).map(|number| format!("key{number}")).collect();
    for key in &keys {
        assert_eq!(client.query(&["SET", key, "old"]), "+OK\r\n");
    }

    pool.reload(&format!(
        "{}    - {}:1 third\n",
        pool.config,
        address_of(&third)
    ));
    let mut expected = BTreeMap::new();
    for pair in keys.chunks(2) {
        client.query(&["DEL", &pair[0]]);
        expected.insert(&pair[0], "$-1\r\n");
        client.query(&["SET", &pair[1], "new"]);
        expected.insert(&pair[1], "$3\r\nnew\r\n");
    }
    assert_ne!(third.client().query(&["DBSIZE"]), ":0\r\n");

    let servers = [&pool.servers[0], &pool.servers[1], &third];
    assert_eq!(pool.proxy.ctl("pause --for 10m").code, Some(0));
    for server in servers {
        for (key, _) in pool.misplaced_keys(server) {
            server.client().query(&["DEL", &key]);
        }
    }
    pool.reload(&pool.config);
    for server in servers {
        for (key, port) in pool.misplaced_keys(server) {
            let migrate = ["MIGRATE", "127.0.0.1", &port, &key, "0", "60000"];
            assert_eq!(server.client().query(&migrate), "+OK\r\n");
        }
    }
    assert_eq!(pool.proxy.ctl("resume").code, Some(0));

    for (key, value) in expected {
        assert_eq!(client.query(&["GET", key]), value, "{key}");
    }
}

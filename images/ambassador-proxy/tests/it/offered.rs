//! Keeps everything on which users of released versions rely.

use testing::offered::Offered;
use testing::{Child, child, free_address, http, wait};

const PROGRAM: &str = env!("CARGO_BIN_EXE_ambassador-proxy");

#[test]
fn keys_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_keys("-c", "nutcracker.yml");
    offered.add_schema("ambassador-proxy");
    offered.compare("keys.txt");
}

#[test]
fn answers_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_exit(
        "the configuration file is missing",
        &["check", "-c", "/nowhere"],
    );
    offered.add_exit("-t finds no file", &["-t", "-c", "/nowhere"]);
    offered.add_exit(
        "no process answers the health check",
        &["healthcheck", "--probe-addr", "127.0.0.1:1"],
    );
    let sample = offered.dir().join("nutcracker.yml");
    let sample = sample.to_str().unwrap();
    offered.add_exit("-t finds a good file", &["-t", "-c", sample]);
    offered.add_exit("the version is asked for", &["-V"]);

    let [pool, statistics, probe, admin] = std::array::from_fn(|_| free_address());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("nutcracker.yml");
    let pools =
        format!("memcache: {{listen: \"{pool}\", servers: [\"127.0.0.1:1:1 a\"], timeout: 100}}\n");
    std::fs::write(&file, pools).unwrap();
    let address = statistics.ip().to_string();
    let port = statistics.port().to_string();
    let [probe_addr, admin_addr] = [probe, admin].map(|at| at.to_string());
    let _child = Child::start(child::command(
        PROGRAM,
        &[
            "-c",
            file.to_str().unwrap(),
            "-a",
            &address,
            "-s",
            &port,
            "--probe-addr",
            &probe_addr,
            "--admin-addr",
            &admin_addr,
        ],
    ));
    wait::until("the statistics port responds", || {
        http::get(statistics, "/stats").is_ok()
    });
    let response = http::get(statistics, "/stats").unwrap();
    offered.add_json("/stats", &response.json());
    offered.compare("answers.txt");
}

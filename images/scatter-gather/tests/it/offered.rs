//! Keeps everything on which users of released versions rely.

use testing::offered::Offered;
use testing::{Child, child, free_address, http, wait};

const PROGRAM: &str = env!("CARGO_BIN_EXE_scatter-gather");

#[test]
fn keys_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_keys("--config", "routes.yml");
    offered.add_schema("scatter-gather");
    offered.compare("keys.txt");
}

#[test]
fn answers_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_exit(
        "the configuration file is missing",
        &["check", "--config", "/nowhere"],
    );
    offered.add_exit(
        "no process answers the health check",
        &["healthcheck", "--probe-addr", "127.0.0.1:1"],
    );
    let advice = offered.add_exit(
        "advice was given",
        &[
            "advise",
            "--json",
            "--leaf-p50",
            "5ms",
            "--leaf-p99",
            "40ms",
        ],
    );
    offered.add_json_lines("advise", &advice.stdout);

    let [root, probe, admin, leaf] = std::array::from_fn(|_| free_address());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("routes.yml");
    let routes =
        format!("routes: [{{path: /search, leaf: {{url: 'http://{leaf}'}}, merge: raw}}]\n");
    std::fs::write(&file, routes).unwrap();
    let [listen, probe_addr, admin_addr] = [root, probe, admin].map(|at| at.to_string());
    let _child = Child::start(child::command(
        PROGRAM,
        &[
            "--config",
            file.to_str().unwrap(),
            "--listen",
            &listen,
            "--probe-addr",
            &probe_addr,
            "--admin-addr",
            &admin_addr,
        ],
    ));
    wait::until("the root responds", || http::get(root, "/search").is_ok());
    // Nothing listens at the leaf's address.
    let problem = http::get(root, "/search").unwrap();
    offered.add(format!("status {} when a leaf refuses", problem.status));
    offered.add_json("problem", &problem.json());
    let shards = http::get(admin, "/mgmt/v1/shards").unwrap();
    offered.add_json("/mgmt/v1/shards", &shards.json());
    offered.compare("answers.txt");
}

//! Keeps everything on which users of released versions rely.

use testing::http;
use testing::offered::Offered;

use crate::harness::{Dir, PROGRAM, Served, summary};

/// Paths for which the queue responds at once. The OpenAPI document has all others, with the members of their
/// responses.
const PATHS: [&str; 14] = [
    "/",
    "/openapi.json",
    "/scale",
    "/scale/copy",
    "/v1/access",
    "/v1/causes",
    "/v1/gc",
    "/v1/items",
    "/v1/outcome",
    "/v1/pipeline",
    "/v1/results",
    "/v1/runs",
    "/v1/status",
    "/v1/workers",
];

#[test]
fn keys_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_keys("--config", "pipeline.yml");
    offered.add_schema("workqueue-worker");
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
    offered.add_exit(
        "the queue does not answer",
        &["status", "--url", "http://127.0.0.1:1"],
    );

    let served = Served::new("stages: {copy: {run: [cp, \"{in}\", \"{out}\"]}}\n");
    let _child = served.start("run", "state", &[]);
    served.dir.write("in/a", "a");
    let (url, input) = (served.url(), served.dir.path("in"));
    let output = offered.add_exit(
        "a submission is done",
        &["submit", "--wait", "--url", &url, input.to_str().unwrap()],
    );
    let (last, _) = summary(&output);
    for member in last
        .split_whitespace()
        .filter_map(|word| word.split_once('='))
    {
        offered.add(format!("last line of submit --wait {}", member.0));
    }
    let output = offered.add_exit("status is told", &["status", "--json", "--url", &url]);
    offered.add_json_lines("status", &output.stdout);
    for path in PATHS {
        let response = http::get(served.at, path).unwrap();
        offered.add(format!("status {} of GET {path}", response.status));
        if let Ok(document) = serde_json::from_slice(&response.body) {
            offered.add_json(path, &document);
        }
    }

    let dir = Dir::new();
    dir.write("in/a", "a");
    for (when, command) in [
        ("each command succeeded", ["cp", "{in}", "{out}"]),
        ("a command failed", ["false", "{in}", "{out}"]),
    ] {
        let output = dir
            .each(&["--max-attempts", "1"], &command)
            .output()
            .unwrap();
        let (last, code) = summary(&output);
        offered.add(format!("exit {} when {when}", code.unwrap()));
        for member in last
            .split_whitespace()
            .filter_map(|word| word.split_once('='))
        {
            offered.add(format!("last line of run --each {}", member.0));
        }
    }
    offered.compare("answers.txt");
}

//! The binary merges the responses of two leaves, which run inside the test.

use std::fs;

use serde_json::{Value, json};
use testing::server::Server;
use testing::{Child, child, free_address, http, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_scatter-gather");
const ROUTES: &str = "
routes:
- path: /search
  shards: 2
  leaf: {file: leaves.yml}
  merge: {topk: {at: /hits, by: /score, n: 3}}
  timeout: 10s
";

fn hits(scores: [u32; 3]) -> Value {
    json!({"hits": scores.map(|score| json!({"score": score}))})
}

#[test]
fn the_best_hits_of_all_shards_are_returned() {
    let [first, second] = [[9, 4, 1], [7, 6, 2]]
        .map(|scores| Server::start(move |_| (200, hits(scores).to_string())));
    let dir = tempfile::tempdir().unwrap();
    let leaves = format!(
        "0: ['http://{}']\n1: ['http://{}']\n",
        first.address, second.address
    );
    fs::write(dir.path().join("leaves.yml"), leaves).unwrap();
    fs::write(dir.path().join("routes.yml"), ROUTES).unwrap();

    let listen = free_address();
    let mut root = child::image(
        BINARY,
        &["--config=routes.yml", "--listen", &listen.to_string()],
    );
    root.current_dir(&dir);
    let _root = Child::start(root);

    let response = wait::until_some("a search succeeds", || {
        http::get(listen, "/search")
            .ok()
            .filter(|response| response.status == 200)
    });
    assert_eq!(response.json(), hits([9, 7, 6]));
}

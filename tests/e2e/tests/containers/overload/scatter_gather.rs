//! scatter-gather with many shards, many clients, and large requests and responses.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::wait;
use testing::http;

use super::project::Project;
use super::{DONE_WITHIN, at_once};

const CLIENTS: usize = 320;
/// The value of the header `Retry-After` in a refusal.
const RETRY_AFTER: Duration = Duration::from_secs(1);

const COMPOSE: &str = r#"
services:
  pod:
    extends: {file: recipes/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::8080"]
  scatter-gather:
    extends: {file: recipes/sidecars/scatter-gather.yml, service: scatter-gather}
    volumes: [".:/etc/scatter-gather:ro"]
    # The limit of the Kubernetes base, which is lower than that of the fragment.
    mem_limit: 128m
  leaf:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [python3, /test/leaf.py]
    init: true
    network_mode: service:pod
    volumes: [".:/test:ro"]
    ulimits: {nofile: 8192}
"#;
const ROUTES: &str = r#"
routes:
  - {path: /wide, shards: 160, leaf: {url: "http://127.0.0.1:8000"}, merge: concat, timeout: 10s}
  - {path: /upload, shards: 2, leaf: {url: "http://127.0.0.1:8000"}, merge: concat, timeout: 10s}
"#;
/// Responds after 20 ms with 10 KB, which include the length of the request's body.
const LEAF: &str = r#"
import asyncio, re

async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while True:
            head = await reader.readuntil(b"\r\n\r\n")
            length = re.search(rb"content-length: (\d+)", head)
            request = await reader.readexactly(int(length[1]) if length else 0)
            await asyncio.sleep(0.02)
            body = b'["%d%s"]' % (len(request), b"x" * 10_000)
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"
                         b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
    except (EOFError, OSError):
        writer.close()

async def main() -> None:
    server = await asyncio.start_server(serve, "127.0.0.1", 8000, backlog=4096)
    await server.serve_forever()

asyncio.run(main())
"#;

/// The usual input is 32 concurrent requests to 16 shards, with tiny responses and no request bodies. Here 320 clients
/// query 160 shards that send 10 KB each. Then all clients send a body of 1 MB, which together exceeds the limit.
#[test]
fn merges_for_ten_times_the_shards_and_clients() -> Result<()> {
    let project = Project::new(COMPOSE, &[("routes.yml", ROUTES), ("leaf.py", LEAF)])?;
    project.run(&["scatter-gather"], || {
        let root = project.compose.address("pod", 8080)?;
        wait::until("the leaf to start", DONE_WITHIN, || {
            Ok((http::get(root, "/upload")?.status == 200).then_some(()))
        })?;

        query_at_once(root, "/wide", 160, "")?;
        query_at_once(root, "/upload", 2, &"x".repeat(1_000_000))
    })
}

/// Each client repeats its request until it gets the complete result. Until then, it must get clear refusals.
fn query_at_once(root: SocketAddr, path: &str, shards: usize, body: &str) -> Result<()> {
    let entry = format!("\"{}{}\"", body.len(), "x".repeat(10_000));
    let expected = format!("[{}]", vec![entry; shards].join(","));

    at_once(CLIENTS, |_| {
        wait::until_every(RETRY_AFTER, path, DONE_WITHIN, || {
            let response = http::post(root, path, body)?;
            if response.status == 200 {
                ensure!(
                    response.body == expected.as_bytes(),
                    "wrong result for {path}"
                );
                return Ok(Some(()));
            }
            let problem = response.json();
            let error = problem["error"].as_str().unwrap_or_default();
            ensure!(
                ["busy", "leaves_busy", "leaves_late"].contains(&error),
                "{problem}"
            );
            Ok(None)
        })
    })
    .map(drop)
}

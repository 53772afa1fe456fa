//! Starts workqueue-worker with a pipeline and Redis as its store, and has a client for its API.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testing::{Child, free_port};

use crate::http::{Client, request};
use crate::{Bench, Program, child, machine, write_file};

/// Timeout of a request. A new owner of a queue first reads all its items.
const RESPONSE_WITHIN: Duration = Duration::from_secs(120);
/// Number of items that are submitted in one request.
const CHUNK: usize = 1_000;

/// A running workqueue-worker.
pub(super) struct Server {
    port: u16,
    pub(super) child: Child,
}

/// A client with one connection to the queue.
pub(super) struct QueueClient(Client);

/// A running Redis server that writes its append-only file to the disk once a second.
pub(super) struct Redis {
    pub(super) port: u16,
    _child: Child,
}

// === impl Server ===

impl Server {
    /// Starts a program with an empty state directory. `words` are its command and further flags.
    pub(super) fn start(
        bench: &Bench,
        program: &Program,
        words: &str,
        stage: &str,
    ) -> Result<Self> {
        let dir = bench.new_dir()?.keep();
        let pipeline = format!("stages:\n  {stage}\n");
        write_file(&dir.join("pipeline.yml"), pipeline)?;

        let port = free_port();
        let arguments = format!(
            "{words} --config pipeline.yml --state state --log warn --listen 127.0.0.1:{port} \
             --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0"
        );
        let mut child = child::start(&program.path, &arguments, &bench.layout.all, &dir);
        child::await_listening(&mut child, port)?;
        Ok(Self { port, child })
    }

    pub(super) fn client(&self) -> Result<QueueClient> {
        Client::connect(self.port, RESPONSE_WITHIN).map(QueueClient)
    }
}

// === impl QueueClient ===

impl QueueClient {
    /// Submits an item with a few bytes for each of these ids.
    pub(super) fn submit(&mut self, ids: Range<usize>) -> Result<()> {
        let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
        for chunk in ids.chunks(CHUNK) {
            let items: Vec<Value> = chunk
                .iter()
                .map(|id| json!({"id": id, "files": [{"name": "a.txt", "text": "some payload"}]}))
                .collect();
            self.call("POST", "/v1/items", &json!({ "items": items }).to_string())?;
        }
        Ok(())
    }

    /// The number of items in a state, such as `done`.
    pub(super) fn count(&mut self, state: &str) -> Result<usize> {
        let status = self.call("GET", "/v1/status", "")?;
        let count = status["stages"][0]["items"][state]
            .as_u64()
            .with_context(|| format!("/v1/status lacks the number of {state} items: {status}"))?;
        Ok(count as usize)
    }

    fn call(&mut self, method: &str, path: &str, body: &str) -> Result<Value> {
        let (status, response) = self.0.call(&request(method, path, body))?;
        ensure!(
            status == 200,
            "{method} {path} to workqueue-worker returned status {status}: {response}"
        );
        Ok(response)
    }
}

// === impl Redis ===

impl Redis {
    pub(super) fn start(bench: &Bench) -> Result<Self> {
        let dir = bench.new_dir()?.keep();
        let port = free_port();
        let arguments = format!("--port {port} --bind 127.0.0.1 --save  --appendonly yes");
        let program = machine::find("redis-server")?;
        let mut child = child::start(&program, &arguments, &bench.layout.all, &dir);
        child::await_listening(&mut child, port)?;
        Ok(Self {
            port,
            _child: child,
        })
    }

    /// The flag with which workqueue-worker keeps its queue on this server.
    pub(super) fn store_flag(&self) -> String {
        format!("--store redis://127.0.0.1:{}", self.port)
    }
}

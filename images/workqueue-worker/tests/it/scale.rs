//! The command `scale` with a server that speaks the calls of Kubernetes. `tests/e2e` tests it with a Docker engine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde_json::{Value, json};
use testing::server::{Request, Server};
use testing::{Child, Signal, http, wait};

use crate::harness::{Served, program};

const PATH: &str = "/apis/apps/v1/namespaces/media/deployments/worker/scale";

/// A Deployment on an API server.
#[derive(Default)]
struct Deployment {
    replicas: AtomicU64,
    is_forbidden: AtomicBool,
}

impl Deployment {
    fn response(&self, request: &Request) -> (u16, String) {
        if request.path != PATH {
            return (404, json!({"message": "not found"}).to_string());
        }
        if self.is_forbidden.load(Ordering::Relaxed) {
            let message = "deployments.apps \"worker\" is forbidden";
            return (403, json!({ "message": message }).to_string());
        }
        if request.method == "PATCH" {
            if request.header("content-type") != Some("application/merge-patch+json") {
                return (415, String::new());
            }
            let patch: Value = serde_json::from_str(request.text()).unwrap();
            let replicas = patch["spec"]["replicas"].as_u64().unwrap();
            self.replicas.store(replicas, Ordering::Relaxed);
        }
        // Kubernetes leaves out the number 0.
        let spec = match self.replicas.load(Ordering::Relaxed) {
            0 => json!({}),
            replicas => json!({ "replicas": replicas }),
        };
        (200, json!({"kind": "Scale", "spec": spec}).to_string())
    }

    fn wait_for(&self, replicas: u64) {
        wait::until(&format!("the Deployment has {replicas} replicas"), || {
            self.replicas.load(Ordering::Relaxed) == replicas
        });
    }
}

fn submit(served: &Served, ids: std::ops::Range<u32>) {
    let items: Vec<Value> = ids
        .map(|id| json!({"id": id.to_string(), "files": [{"name": "a", "text": "a"}]}))
        .collect();
    let body = json!({ "items": items }).to_string();
    assert_eq!(
        http::post(served.at, "/v1/items", &body).unwrap().status,
        200
    );
}

#[test]
fn the_replicas_follow_the_queue_and_stay_while_it_is_unreachable() {
    let deployment = Arc::new(Deployment::default());
    let served_deployment = Arc::clone(&deployment);
    let server = Server::start(move |request| served_deployment.response(request));
    let served = Served::new("stages: {copy: {run: [cat]}}");
    let mut queue = served.start("serve", "queue", &[]);
    served.dir.write("account/namespace", "media\n");

    let account = served.dir.path("account");
    let arguments = [
        ["scale", "--deployment=worker"],
        ["--min=0", "--max=4"],
        ["--slots=2", "--stage=copy"],
        ["--every=20ms", "--down-after=100ms"],
        ["--url", &served.url()],
        ["--kubernetes-url", &format!("http://{}", server.address)],
        ["--service-account", account.to_str().unwrap()],
    ];
    let mut scaler = Child::start(program(arguments.as_flattened()));
    submit(&served, 0..5);
    deployment.wait_for(3);
    submit(&served, 5..100);
    deployment.wait_for(4);

    queue.kill();
    // These rounds take longer than --down-after.
    let requests = server.requests();
    wait::until("the scaler has tried again and again", || {
        server.requests() > requests + 20
    });
    assert_eq!(deployment.replicas.load(Ordering::Relaxed), 4);

    deployment.is_forbidden.store(true, Ordering::Relaxed);
    let probes = scaler.address("probe");
    wait::until("the health check has the reason of Kubernetes", || {
        let response = http::get(probes, "/readyz").unwrap();
        response.status == 503 && response.text().contains("is forbidden")
    });
    deployment.is_forbidden.store(false, Ordering::Relaxed);

    let _queue = served.start("serve", "queue", &[]);
    assert!(served.ask(&["cancel", "--stage", "copy"]).status.success());
    deployment.wait_for(0);
    scaler.signal(Signal::SIGTERM);
    assert!(scaler.end().success());
}

#[test]
fn wrong_command_lines_are_explained() {
    for (arguments, expected) in [
        (&["--max=3"][..], "--container"),
        (&["--min=4", "--max=3", "--container=a"], "at least 4"),
        (&["--max=3", "--container=../a"], "expected a name"),
        (
            &["--max=3", "--container=a", "--deployment=a"],
            "cannot be used with",
        ),
    ] {
        let output = program(&[&["scale"], arguments].concat()).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
    }
}

//! Tests requests for replicas, with servers that speak the calls of a webhook and of Kubernetes. `tests/e2e` tests
//! them with a Docker engine.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Subject;
use super::ctl::assert_failure;
use crate::server::{Request, Server};
use crate::{Child, http};

/// The webhook gets a signed request within the limit, and its URL stays secret.
///
/// # Panics
/// The webhook gets other requests.
pub fn replicas_from_a_webhook(subject: &Subject) {
    let received: Arc<Mutex<Vec<Request>>> = Arc::default();
    let requests = Arc::clone(&received);
    let webhook = Server::start(move |request| {
        requests.lock().push(request.clone());
        if request.text().contains(r#""replicas":4"#) {
            return (
                409,
                r#"{"message":"no room at /hooks/hidden-path"}"#.to_owned(),
            );
        }
        (200, "thank you".to_owned())
    });
    let instance = subject.instance();
    let secret = instance.dir.path().join("webhook-secret");
    std::fs::write(&secret, "signing secret\n").unwrap();
    let flags = [
        &format!("--replicate=http://{}/hooks/hidden-path", webhook.address),
        &format!("--replicate-secret-file={}", secret.display()),
        "--replicate-max=5",
    ];
    let child = Child::start(instance.command_with(&flags));
    instance.until_ready();

    assert_failure(&instance.ctl("replicate 6"), 1, "from 1 to 5");
    assert_failure(&instance.ctl("replicate 0"), 1, "from 1 to 5");
    instance.ctl_text("replicate 3 --dry-run");
    assert!(received.lock().is_empty());

    assert_eq!(
        instance.ctl_text("replicate 3"),
        "asked webhook for 3 replicas\n"
    );
    let request = received.lock()[0].clone();
    assert_eq!(request.path, "/hooks/hidden-path");
    assert_eq!(
        serde_json::from_str::<Value>(request.text()).unwrap()["replicas"],
        3
    );
    assert!(
        request
            .header("x-signature-256")
            .unwrap()
            .starts_with("sha256=")
    );
    assert_failure(
        &instance.ctl("replicate 4"),
        1,
        "status 409: no room at /***",
    );

    let config = http::get(instance.admin, "/mgmt/v1/config").unwrap().text();
    assert!(!(config + &child.log().concat()).contains("hidden-path"));
}

/// The subresource `scale` of a Deployment is changed, unless an autoscaler controls it.
///
/// # Panics
/// The API server gets other requests.
pub fn replicas_from_kubernetes(subject: &Subject) {
    const SCALE: &str = "/apis/apps/v1/namespaces/shop/deployments/web/scale";
    const AUTOSCALERS: &str = "/apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers";
    let cluster = Arc::new(Mutex::new(json!({"replicas": 2, "autoscaled": "another"})));
    let served = Arc::clone(&cluster);
    let server = Server::start(move |request| {
        let mut cluster = served.lock();
        let is_patch = request.header("content-type") == Some("application/merge-patch+json");
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", SCALE) => {}
            ("PATCH", SCALE) if is_patch => {
                let patch: Value = serde_json::from_str(request.text()).unwrap();
                cluster["replicas"] = patch["spec"]["replicas"].clone();
            }
            ("GET", AUTOSCALERS) => {
                let target = json!({"kind": "Deployment", "name": cluster["autoscaled"]});
                let autoscaler =
                    json!({"metadata": {"name": "by-load"}, "spec": {"scaleTargetRef": target}});
                return (200, json!({"items": [autoscaler]}).to_string());
            }
            _ => {
                return (
                    404,
                    json!({"kind": "Status", "code": 404, "message": "not found"}).to_string(),
                );
            }
        }
        (
            200,
            json!({"kind": "Scale", "spec": {"replicas": cluster["replicas"]}}).to_string(),
        )
    });
    let instance = subject.instance();
    let api = format!("--replicate-api=http://{}", server.address);
    let _child =
        Child::start(instance.command_with(&["--replicate=kubernetes:shop/deployment/web", &api]));
    instance.until_ready();
    assert_eq!(server.requests(), 0, "the process never scales itself");

    assert_eq!(
        instance.ctl_text("replicate 5"),
        "asked kubernetes for 5 replicas instead of 2\n"
    );
    assert_eq!(cluster.lock()["replicas"], 5);
    assert_eq!(
        instance
            .change("/mgmt/v1/replicate", r#"{"replicas":5}"#)
            .status,
        200
    );

    cluster.lock()["autoscaled"] = "web".into();
    assert_failure(
        &instance.ctl("replicate 3"),
        1,
        "the autoscaler by-load controls",
    );
    assert_eq!(cluster.lock()["replicas"], 5);
}

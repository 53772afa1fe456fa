//! Three binaries form a Raft group, and replace a leader that was killed.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use testing::{Child, child, free_address, http, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_leader-elector");
/// This lease outlasts the test, however busy the machine is.
const LONG: Election = Election {
    name: "long",
    ttl: Duration::from_secs(600),
};
const SHORT: Election = Election {
    name: "short",
    ttl: Duration::from_secs(2),
};

struct Election {
    name: &'static str,
    ttl: Duration,
}

impl Election {
    /// Tries to acquire the lease. Returns `None` while the member cannot decide.
    fn acquire(&self, api: SocketAddr) -> Option<Value> {
        let path = format!("/v1/elections/{}/acquire", self.name);
        let body = json!({"ttl_ms": self.ttl.as_millis()});
        let response = http::post(api, &path, &body.to_string()).ok()?;
        (response.status < 500).then(|| response.json())
    }

    fn win(&self, api: SocketAddr) -> Value {
        wait::until_some("the member leads", || {
            self.acquire(api).filter(|lease| lease["leader"] == true)
        })
    }
}

#[test]
fn a_killed_leader_is_replaced_with_a_higher_token() {
    let dir = tempfile::tempdir().unwrap();
    let apis = [0, 1, 2].map(|_| free_address());
    let peers = [0, 1, 2].map(|_| free_address());
    let list = [0, 1, 2].map(|index| format!("app-{index}={}", peers[index]));
    let mut members = [0, 1, 2].map(|index| {
        let mut member = child::image(BINARY, &["--insecure-peers", "--peers", &list.join(",")]);
        member
            .arg(format!("--id=app-{index}"))
            .arg(format!("--http={}", apis[index]))
            .arg(format!("--peer-listen={}", peers[index]))
            .arg("--data-dir")
            .arg(dir.path().join(index.to_string()));
        Child::start(member)
    });

    LONG.win(apis[0]);
    for api in &apis[1..] {
        let refusal = wait::until_some("the member responds", || LONG.acquire(*api));
        assert_eq!(refusal["leader"]["holder"], "app-0", "{refusal}");
    }

    let old = SHORT.win(apis[0]);
    members[0].kill();
    let new = SHORT.win(apis[1]);
    assert_eq!(new["holder"], "app-1");
    assert!(
        new["token"].as_u64().unwrap() > old["token"].as_u64().unwrap(),
        "{old} {new}"
    );
}

//! Workers, commands and queues of today beside those of commit 2c55cfe, which refuse unknown members.

use std::io;
use std::net::{SocketAddr, TcpStream};

use serde_json::{Value, json};
use testing::server::{Request, Server, respond};
use testing::{Child, http, wait};

use crate::harness::{Served, program, summary};

/// Members of a failed attempt in 2c55cfe.
const FAILURE: &str = "cause verdict log took_ms after_ms at_ms";
/// Members with which 2c55cfe chooses items.
const CHOICE: &str = "ids stage run state error after";
/// Members of a submitted item in 2c55cfe.
const SUBMITTED: &str = "id files meta priority delay_ms ttl_ms";

/// The first member of an object, or of a list of objects, that is not among the known ones.
fn unknown_member(value: &Value, known: &str) -> Option<String> {
    if let Some(list) = value.as_array() {
        return list.iter().find_map(|it| unknown_member(it, known));
    }
    value
        .as_object()?
        .keys()
        .find(|name| !known.split(' ').any(|it| it == *name))
        .cloned()
}

/// The status and the body with which a queue of 2c55cfe refuses a request.
fn refusal_of_old_queue(request: &Request) -> Option<(u16, String)> {
    let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
    let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
    let unknown = match (request.method.as_str(), path.trim_start_matches("/v1/")) {
        ("GET", "items") => {
            let names = query.split('&').filter_map(|pair| pair.split_once('='));
            unknown_member(&names.collect(), CHOICE)
        }
        ("POST", "items") => unknown_member(&body, "run more items")
            .or_else(|| unknown_member(&body["items"], SUBMITTED)),
        ("POST", "claim") => unknown_member(&body, "worker stages version max free total wait_ms"),
        ("POST", "complete") => unknown_member(&body, "id epoch log_key outputs"),
        ("POST", "fail") => unknown_member(&body, &format!("id epoch log_key {FAILURE}")),
        ("POST", "release") => unknown_member(&body, "id epoch log_key"),
        ("POST", "requeue" | "cancel") => unknown_member(&body, CHOICE),
        ("POST", "pause") => unknown_member(&body, "stage reason"),
        ("POST", "resume") => unknown_member(&body, "stage"),
        ("POST", "beat" | "gc" | "fsck") | ("GET", "status" | "pipeline") => None,
        ("GET", "gc") => return Some((405, String::new())),
        (_, path)
            if ["items/", "runs/", "blobs/"]
                .iter()
                .any(|it| path.starts_with(it)) =>
        {
            None
        }
        _ => return Some((404, String::new())),
    }?;
    let problem = json!({"detail": format!("unknown field `{unknown}`")});
    Some((400, problem.to_string()))
}

/// Stands before a queue, and refuses the requests that a queue of 2c55cfe refuses.
pub(crate) fn old_queue(queue: SocketAddr) -> Server {
    Server::streaming(
        move |request: &Request, client: &mut TcpStream| -> io::Result<()> {
            match refusal_of_old_queue(request) {
                Some((status, body)) => respond(client, status, "", body),
                None => request.forward(queue, client),
            }
        },
    )
}

#[test]
fn old_workers_and_commands_get_no_member_that_they_refuse() {
    let served = Served::new("stages: {a: {run: ['false'], retry: {base: 1ms}}}");
    let _queue = served.start("serve", "queue", &[]);
    let post = |name: &str, body: Value| {
        let response = http::post(served.at, &format!("/v1/{name}"), &body.to_string()).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        response.json()
    };
    let claim = || post("claim", json!({"worker": "w", "max": 1, "wait_ms": 60_000}));
    let file = json!({"name": "x", "text": ""});
    post("items", json!({"items": [{"id": "x", "files": [file]}]}));
    claim();
    let usage = json!({"cpu_ms": 3, "memory_bytes": 4});
    post(
        "fail",
        json!([{"id": "x", "epoch": 1, "cause": "exit 1", "usage": usage}]),
    );

    for page in [claim(), served.get("items?ids=x")] {
        let attempts = &page["items"][0]["attempts"];
        assert_eq!(attempts[0]["cause"], "exit 1");
        assert_eq!(unknown_member(attempts, FAILURE), None);
    }

    assert_eq!(served.get("items/x")["attempts"][0]["usage"], usage);
    let listed = http::call(served.at, "GET", "/v1/items", &[("User-Agent", "curl")], "")
        .unwrap()
        .json();
    assert_eq!(listed["items"][0]["attempts"][0]["usage"], usage);
    let logs = served.ask(&["logs", "--json", "x"]);
    let item: Value = serde_json::from_slice(&logs.stdout).unwrap();
    assert_eq!(item["attempts"][0]["usage"], usage);
}

#[test]
fn worker_and_commands_work_with_an_old_queue() {
    let served = Served::new("stages: {a: {run: [grep, good, '{in}'], retry: {max: 1}}}");
    let _queue = served.start("serve", "queue", &[]);
    let url = format!("http://{}", old_queue(served.at).address);
    let command = |arguments: &[&str]| {
        let mut command = program(&[arguments, &["--url", &url]].concat());
        command.env("PATH", "/usr/bin:/bin");
        command.current_dir(served.dir.path(""));
        command
    };
    let ask = |arguments: &[&str]| command(arguments).output().unwrap();
    let _worker = Child::start(command(&["work"]));
    served.dir.write("watched/a", "good");
    let _watch = Child::start(command(&["submit", "--watch", "watched"]));

    served.dir.write("in/good", "good");
    served.dir.write("in/bad", "bad");
    let (last_line, _) = summary(&ask(&["submit", "--wait", "in"]));
    assert_eq!(last_line, "done=1 dead=1 cancelled=0 left=0");
    for arguments in [
        "logs",
        "requeue a",
        "drain",
        "status",
        "resume",
        "gc",
        "fsck",
    ] {
        let output = ask(&arguments.split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{arguments}: {output:?}");
    }
    wait::until("the watched file is done", || {
        served.get("status")["stages"][0]["items"]["done"] == 2
    });

    for arguments in [&["submit", "--again", "in"][..], &["gc", "--dry-run"]] {
        let output = ask(arguments);
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(message.contains("runs an older binary"), "{message}");
        assert_eq!(output.status.code(), Some(1));
    }
}

//! Notifications about submissions that have ended, and about items that were dead-lettered.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use parking_lot::Mutex;
use serde_json::Value;
use testing::server::Server;
use testing::{free_address, wait};

use crate::harness::{Served, summary};

const PIPELINE: &str = r#"
notify:
  submission: [sh, -c, 'printf "%s|%s|%s|%s\n" "$WQ_RUN" "$WQ_DONE" "$WQ_DEAD" "$WQ_TEXT" >> TOLD; test -e READY']
  dead: "http://ADDRESS/hook"
stages:
  copy: {run: [sh, -c, 'grep -q good "$0"', '{in}'], exit_codes: {1: dead}}
"#;

#[test]
fn calls_that_wait_send_a_notification_at_their_end() {
    let address = free_address();
    let bodies = start_webhook(address);
    let url = format!("http://{address}/hook");
    let served = Served::new("stages: {copy: {run: [grep, -q, good, '{in}'], retry: {max: 1}}}\n");
    served.dir.write("in/a", "good");
    served.dir.write("in/b", "bad");
    let input = served.dir.path("in");
    let input = input.to_str().unwrap();

    // The server refuses the first request, so the call tries again.
    let output = served
        .dir
        .each(
            &["--max-attempts", "1", "--notify", &url],
            &["grep", "good", "{in}"],
        )
        .output()
        .unwrap();
    assert_eq!(summary(&output).1, Some(1), "{output:?}");
    let refused = bodies.recv_timeout(wait::LONGEST).unwrap();
    let event = bodies.recv_timeout(wait::LONGEST).unwrap();
    assert_eq!(refused, event);
    let text = format!("the run for {input} has ended: 1 files done, 1 dead-lettered");
    assert_eq!(event["text"], text);

    let _queue = served.start("run", "state", &[]);
    let output = served.ask(&["submit", "--wait", "--run", "x", "--notify", &url, input]);
    assert_eq!(summary(&output).1, Some(1), "{output:?}");
    let event = bodies.recv_timeout(wait::LONGEST).unwrap();
    let numbers = [&event["done"], &event["dead"]];
    assert_eq!(numbers, [1, 1], "{event}");
    assert_eq!(event["run"], "x");

    // A command is run by a shell, and gets the result in variables.
    let file = served.dir.path("result");
    let command = format!("printf %s \"$WQ_TEXT\" > '{}'", file.display());
    let again = ["submit", "--wait", "--again", "--notify", &command, input];
    let output = served.ask(&again);
    assert_eq!(summary(&output).1, Some(1), "{output:?}");
    let text = fs::read_to_string(file).unwrap();
    assert!(
        text.ends_with(" has ended: 1 items done, 1 dead-lettered"),
        "{text}"
    );

    let output = served.ask(&["submit", "--notify", &url, input]);
    assert_eq!(output.status.code(), Some(2), "--notify needs --wait");
}

/// A server that refuses the first request, and passes on the bodies of all.
fn start_webhook(address: SocketAddr) -> Receiver<Value> {
    let listener = TcpListener::bind(address).unwrap();
    let (sender, bodies) = channel();
    thread::spawn(move || {
        for (number, stream) in listener.incoming().enumerate() {
            let mut stream = stream.unwrap();
            let mut request = Vec::new();
            let body = loop {
                let mut bytes = [0; 4096];
                let length = stream.read(&mut bytes).unwrap();
                request.extend(&bytes[..length]);
                let text = String::from_utf8_lossy(&request).into_owned();
                let body = text.split_once("\r\n\r\n").map(|(_, body)| body);
                if let Some(Ok(body)) = body.map(serde_json::from_str::<Value>) {
                    break body;
                }
            };
            let status = if number == 0 { "500 Busy" } else { "200 OK" };
            let response =
                format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
            stream.write_all(response.as_bytes()).unwrap();
            if sender.send(body).is_err() {
                return;
            }
        }
    });
    bodies
}

#[test]
fn notifications_are_repeated_until_they_are_delivered() {
    let address = free_address();
    let bodies = start_webhook(address);
    let served = Served::new("");
    let [file, ready] = ["told", "ready"].map(|name| served.dir.path(name));
    let pipeline = PIPELINE
        .replace("TOLD", file.to_str().unwrap())
        .replace("READY", ready.to_str().unwrap())
        .replace("ADDRESS", &address.to_string());
    served.dir.write("pipeline.yaml", &pipeline);
    let mut queue = served.start("run", "state", &[]);
    served.dir.write("in/good", "good");
    served.dir.write("in/$(touch surprise);`x`", "bad");
    let input = served.dir.path("in");
    let run = "$(touch surprise)";
    let output = served.ask(&["submit", "--wait", "--run", run, input.to_str().unwrap()]);
    assert_eq!(summary(&output).1, Some(1), "{output:?}");

    let first = bodies.recv_timeout(wait::LONGEST).unwrap();
    let second = bodies.recv_timeout(wait::LONGEST).unwrap();
    assert_eq!(first, second);
    assert_eq!(first["event"], "dead");
    assert_eq!(first["name"], "$(touch surprise);`x`");
    assert_eq!(first["cause"], "exit 1");

    // The command fails until the file is there. A restart of the queue does not lose the event.
    let lines = || fs::read_to_string(&file).unwrap_or_default();
    wait::until("the command was called", || !lines().is_empty());
    queue.logged("sending a notification failed; trying again until it succeeds");
    queue.kill();
    let before = lines().lines().count();
    served.dir.write("ready", "");
    let queue = served.start("run", "state", &[]);
    wait::until("the command is called again", || {
        lines().lines().count() > before
    });
    let expected = format!("{run}|1|1|submission {run} has ended: 1 items done, 1 dead-lettered");
    assert!(lines().lines().all(|line| line == expected), "{}", lines());
    drop(queue);
}

#[test]
fn webhooks_pass_the_proxy_of_their_flag_and_no_other() {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&requests);
    let server = Server::start(move |request| {
        let credentials = request.header("proxy-authorization").unwrap_or_default();
        noted.lock().push(format!("{} {credentials}", request.path));
        (200, String::new())
    });
    let expect = |path: &str| {
        let expected = format!("http://hooks.test/{path} Basic dXNlcjpzZWNyZXQ=");
        wait::until(&expected, || requests.lock().contains(&expected));
    };
    let proxy = format!("--notify-proxy=http://user:secret@{}", server.address);
    let served = Served::new(
        "{notify: {submission: 'http://hooks.test/queue'}, stages: {copy: {run: [cat, '{in}']}}}",
    );
    served.dir.write("in/a", "text");

    let _queue = served.start("run", "state", &[&proxy]);
    served.submit(
        "in",
        &["--wait", &proxy, "--notify=http://hooks.test/submit"],
    );
    expect("submit");
    expect("queue");

    let each = |flags: &[&str]| served.dir.each(flags, &["cat", "{in}"]);
    each(&[&proxy, "--notify=http://hooks.test/each"])
        .output()
        .unwrap();
    expect("each");

    // The usual variables are meant for the commands.
    let mut direct = each(&[&format!("--notify=http://{}/direct", server.address)]);
    direct
        .env("http_proxy", format!("http://{}", free_address()))
        .output()
        .unwrap();
    assert!(requests.lock().contains(&"/direct ".to_owned()));
}

//! Tests the permissions of each token, and the setups of the manual.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::json;
use testing::{Child, child, free_address, http, needs, readme, wait};

use crate::harness::{Dir, Served, program};

fn protected(pipeline: &str) -> (Served, Child) {
    let queue = Served::new(pipeline);
    queue.dir.write("tokens", "submit low\nwork high\n");
    let tokens = queue.dir.path("tokens");
    let server = queue.start(
        "serve",
        "state",
        &["--token-file", tokens.to_str().unwrap()],
    );
    (queue, server)
}

/// The manual's block that contains this text.
fn example(text: &str) -> String {
    let manual = readme::manual("workqueue-worker");
    let mut blocks = manual.split("```").skip(1).step_by(2);
    let block = blocks.find(|block| block.contains(text)).unwrap();
    let (_language, content) = block.split_once('\n').unwrap();
    content.to_owned()
}

#[test]
fn a_request_is_refused_before_its_body_arrives() {
    let (queue, _server) = protected("stages: {a: {run: [cat]}}");
    for (route, token, status) in [
        ("POST /v1/items", "wrong", "401"),
        ("GET /v1/results", "wrong", "401"),
        ("GET /v1/blobs/a", "wrong", "401"),
        ("PUT /v1/blobs/submitted/a", "wrong", "401"),
        ("PUT /v1/blobs/a", "low", "403"),
        ("POST /v1/complete", "low", "403"),
        ("POST /v1/cancel", "high", "403"),
    ] {
        let mut stream = http::connect(queue.at, wait::LONGEST).unwrap();
        let headers =
            format!("Host: localhost\r\nAuthorization: Bearer {token}\r\nContent-Length: 9999");
        write!(stream, "{route} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        let line = BufReader::new(stream).lines().next().unwrap().unwrap();
        assert!(line.contains(status), "{route}: {line}");
    }
    let response = http::post(queue.at, "/v1/items", &" ".repeat(8 << 20));
    assert_eq!(response.unwrap().status, 401);
}

#[test]
fn a_submit_token_reads_placeholders_but_no_secrets() {
    let (queue, _server) = protected(
        "stages:
  a:
    run: [load, --password, hush, -a, '{in}', 'a  b', 'PGPASSWORD=hush psql {meta.table}']
    env: {DB_PASSWORD: hush, DB: 'postgres://u:hush@db/x', KEY: '{meta.id}', TAG: v1}
    publish: out
    replace: true
  b: {mode: http, url: 'http://127.0.0.1:1/run?code=hush'}",
    );
    let [masked, mut expected] = ["Bearer low", "Bearer high"].map(|token| {
        http::call(
            queue.at,
            "GET",
            "/v1/pipeline",
            &[("Authorization", token)],
            "",
        )
        .unwrap()
        .json()
    });
    assert_eq!(expected.to_string().matches("hush").count(), 5);

    let run = &mut expected["stages"][0]["run"];
    run["command"][2] = json!("***");
    run["command"][6] = json!("PGPASSWORD=*** {meta.table}");
    run["env"]["DB_PASSWORD"] = json!("***");
    run["env"]["DB"] = json!("postgres://***@db/x");
    expected["stages"][1]["run"]["mode"]["http"] = json!("http://127.0.0.1:1/run?***");
    assert_eq!(masked, expected);
}

#[test]
fn a_worker_that_began_with_a_submit_token_runs_the_real_command() {
    let (queue, _server) = protected(
        "stages: {a: {run: [printenv, TOKEN], env: {TOKEN: hush}, stdout: out, publish: out}}",
    );
    queue.dir.write("own", "submit low");
    let flag = format!("--token-file={}", queue.dir.path("own").display());
    let worker = queue.start("work", "worker", &[&flag]);
    worker.logged("claiming work from the queue failed; trying again in a second");
    queue.dir.write("own", "work high");
    queue.dir.write("in/a", "");
    queue.submit("in", &["--wait", &flag]);
    assert_eq!(queue.dir.files("out")["a"], "hush\n");
}

#[test]
fn messages_have_no_terminal_escapes_and_a_dry_run_stays_executable() {
    let dir = Dir::new();
    dir.write("in/a\x1b[31m", "content");
    let failed = dir.each(&[], &["sh", "-c", "exit 65"]).output().unwrap();
    assert!(String::from_utf8_lossy(&failed.stderr).contains("a\u{fffd}[31m failed"));

    let dry_run = dir.each(&["--dry-run"], &["cat", "{in}"]).output().unwrap();
    let script = String::from_utf8(dry_run.stdout).unwrap();
    assert!(!script.contains('\x1b') && !failed.stderr.contains(&0x1b));
    assert_eq!(
        needs::command("sh")
            .args(["-c", &script])
            .output()
            .unwrap()
            .stdout,
        b"content"
    );
}

#[test]
fn only_the_workers_of_one_stage_have_its_secret() {
    let mut queue = Served::new("");
    queue.dir.write("in/a", "");
    queue
        .dir
        .write("clean.sh", r#"echo "clean=$DB_PASSWORD" > "$2""#);
    queue.dir.write(
        "load.sh",
        r#"test "$(cat "$1") $DB_PASSWORD" = "clean= hush" || exit 65"#,
    );
    let scripts = queue.dir.path("").display().to_string();
    queue.dir.write(
        "pipeline.yaml",
        &example("$DB_PASSWORD").replace("/app/", &scripts),
    );
    let _server = queue.start("run", "state", &["--stage=clean"]);
    queue.env = vec![("DB_PASSWORD", "hush")];
    let _worker = queue.start("work", "worker", &["--stage=load"]);
    assert!(queue.submit("in", &["--wait"]).status.success());
    queue.until_count("done", 2);
}

#[test]
fn workers_and_clients_reach_the_queue_through_nginx_with_tls() {
    let nginx = needs::program("nginx");
    let (queue, _server) = protected("stages: {a: {run: [cp, '{in}', '{out}'], publish: out}}");
    let front = free_address();
    let own = rcgen::generate_simple_self_signed(vec![front.ip().to_string()]).unwrap();
    queue.dir.write("queue.crt", &own.cert.pem());
    queue
        .dir
        .write("queue.key", &own.signing_key.serialize_pem());
    let dir = queue.dir.path("").display().to_string();
    let places = [
        ("8443", front.to_string()),
        ("127.0.0.1:8650", queue.at.to_string()),
        ("/etc/tls/", dir.clone()),
    ];
    let server = readme::replace_texts(&example("proxy_pass"), &places);
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|it| format!("{it}_temp_path {it};"))
        .concat();
    let main = "daemon off; master_process off; pid pid; events {}";
    queue.dir.write(
        "nginx.conf",
        &format!("{main} http {{ access_log off; {paths} {server} }}"),
    );
    let _nginx = Child::start(child::command(
        nginx,
        &["-e", "stderr", "-p", &dir, "-c", "nginx.conf"],
    ));
    wait::until("nginx listens", || TcpStream::connect(front).is_ok());

    let url = format!("--url=https://{front}");
    let through_tls = |args: &[&str]| {
        let mut command = program(&[args, &[&url, "--token-file=tokens"]].concat());
        command
            .current_dir(&dir)
            .env("PATH", "/usr/bin:/bin")
            .env("SSL_CERT_FILE", "queue.crt");
        command
    };
    let _worker = Child::start(through_tls(&["work"]));
    let content = "x".repeat(2 << 20);
    queue.dir.write("in/a", &content);
    let output = through_tls(&["submit", "--wait", "in"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(queue.dir.files("out")["a"] == content);
}

//! Items from lists, tables and buckets, and results in buckets.

use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use serde_json::{Value, json};
use testing::server::{Request, Server, respond};
use testing::{http, seaweed, wait};

use crate::harness::{CREDENTIALS, Dir, Served, assert_says, call_store, program, summary};

#[test]
fn the_shown_command_of_a_row_works_in_a_shell() {
    const LINE: &str = "it's\t1 100% \\n $(date)\n";
    let dir = Dir::new();
    dir.write("list", LINE);
    let run = |flag: &str, command: &[&str]| {
        let arguments = ["run", "--lines", "--each", "list", "out", flag, "--"];
        let mut run = program(&[&arguments, command].concat());
        run.env("PATH", "/usr/bin:/bin").current_dir(dir.path(""));
        String::from_utf8(run.output().unwrap().stdout).unwrap()
    };

    assert_eq!(run("--dry-run", &["echo", "word"]), "echo word\n");
    let planned = run("--dry-run", &["cat", "{in}"]);
    run("--joblog=log", &["cat", "{in}"]);
    let log = std::fs::read_to_string(dir.path("log")).unwrap();
    let logged = log.lines().nth(1).unwrap().split('\t').nth(8).unwrap();
    assert_eq!(logged, planned.trim_end());

    let output = Command::new("sh").args(["-c", logged]).output().unwrap();
    assert_eq!(output.stdout, LINE.as_bytes(), "{logged}: {output:?}");
}

#[test]
fn rows_are_submitted_with_their_flags_or_not_at_all() {
    let served = Served::new("stages: {greet: {run: [echo, '{meta.who}', '{meta.tone}']}}");
    let _queue = served.start("serve", "queue", &[]);
    served.dir.write("good.csv", "who\nAda\nAda\n");
    served.dir.write("bad.csv", "who\nAlan\n\"Grace\n");
    let [good, bad] = ["good.csv", "bad.csv"].map(|name| served.dir.path(name));
    let [good, bad] = [&good, &bad].map(|path| path.to_str().unwrap());

    for (arguments, expected) in [
        (&[good, bad][..], "bad.csv: line 3"),
        (&[good], "{meta.tone}"),
    ] {
        let output = served.ask(&[&["submit", "--csv"], arguments].concat());
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && stderr.contains(expected),
            "{stderr}"
        );
    }
    assert!(served.items().is_empty());

    let submit = [
        "submit",
        "--csv",
        good,
        "--meta=tone=a=b",
        "--priority=7",
        "--delay=1h",
    ];
    assert!(summary(&served.ask(&submit)).0.ends_with("new=2 known=0"));
    assert!(summary(&served.ask(&submit)).0.ends_with("new=0 known=2"));
    for item in served.items().values() {
        assert_eq!(item["meta"], json!({"who": "Ada", "tone": "a=b"}));
        assert_eq!(item["priority"], 7);
        assert_eq!(item["state"], "delayed");
    }
}

#[test]
fn workers_that_know_no_buckets_get_only_the_other_stages() {
    let served =
        Served::new("stages: {upload: {run: [cat], publish: 's3://b/p'}, plain: {run: [cat]}}");
    let _queue = served.start("serve", "queue", &[]);
    let submission = r#"{"items": [{"id": "a", "files": [{"name": "a", "text": "a"}]}]}"#;
    http::post(served.at, "/v1/items", submission).unwrap();

    let claim = r#"{"worker": "w", "max": 9}"#;
    for (headers, stage) in [(&[][..], "plain"), (&[("WQ-Include", "buckets")], "upload")] {
        let response = http::call(served.at, "POST", "/v1/claim", headers, claim)
            .unwrap()
            .json();
        assert_eq!(response["items"].as_array().unwrap().len(), 1, "{response}");
        assert_eq!(response["items"][0]["stage"], stage);
    }
    let claim = r#"{"worker": "w", "max": 9, "stages": ["upload"]}"#;
    let response = http::post(served.at, "/v1/claim", claim).unwrap();
    assert!(
        response.text().contains("upgrade the worker"),
        "{}",
        response.text()
    );
}

/// The first attempt of `make` uploads its result, and then fails because of its metadata. Each attempt has another
/// result, as programs have that write the time into their files.
const BUCKET_PIPELINE: &str = r#"
stages:
  make:
    run: [sh, -c, 'cat {in} > {out}; echo $WQ_ATTEMPT >> {out}; [ $WQ_ATTEMPT = 2 ] || echo broken > {out}.meta.json']
    retry: {max: 2, base: 10ms}
    publish: s3://bucket/made
  count: {needs: [make], run: [wc, -c], stdin: in, stdout: out, publish: "s3://bucket/sizes"}
"#;

#[test]
fn objects_are_processed_and_each_result_is_in_the_bucket_once() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::start(dir.path()) else {
        return;
    };
    let store = SocketAddr::from(([127, 0, 0, 1], port));
    let mut served = Served::new(BUCKET_PIPELINE);
    served.env = CREDENTIALS.into();
    served
        .env
        .push(("AWS_ENDPOINT_URL", format!("http://{store}").leak()));
    let _queue = served.start("run", "queue", &[]);
    let submit = |arguments: &[&str]| {
        let mut submit =
            program(&[&["submit", "--wait", "--url", &served.url()], arguments].concat());
        submit.envs(served.env.iter().copied()).output().unwrap()
    };
    let sizes = |arguments: &[&str]| {
        let output = submit(arguments);
        assert!(output.status.success(), "{output:?}\n{:?}", served.items());
        served
            .items()
            .into_values()
            .filter(|item| item["stage"] == "count")
            .map(|item| item["outputs"][0]["path"].clone())
            .collect::<Vec<Value>>()
    };

    served.dir.write("in/sub/Zoë [1] 100%.txt", "small\n");
    served.dir.write("in/large.txt", &"x".repeat(9_000_000));
    let paths = sizes(&[served.dir.path("in").to_str().unwrap()]);
    assert_eq!(
        paths,
        [
            "s3://bucket/sizes/large.txt",
            "s3://bucket/sizes/sub/Zoë [1] 100%25.txt"
        ]
    );

    // Another queue keeps the objects as they are, so that they can be compared.
    let reader = Served::new("stages: {keep: {run: [cat]}}");
    let _reader = reader.start("serve", "queue", &[]);
    for expected in ["new=4 known=0", "new=0 known=4"] {
        let mut read = program(&[
            "submit",
            "--url",
            &reader.url(),
            "s3://bucket/made",
            "s3://bucket/sizes/",
        ]);
        let output = read.envs(served.env.iter().copied()).output().unwrap();
        assert!(summary(&output).0.ends_with(expected), "{output:?}");
    }
    let files: Vec<Value> = reader
        .items()
        .into_values()
        .map(|item| item["files"][0].clone())
        .collect();
    let mut texts: Vec<&str> = files
        .iter()
        .filter_map(|file| file["text"].as_str())
        .collect();
    texts.sort_unstable();
    assert_eq!(texts, ["8\n", "9000002\n", "small\n2\n"]);
    let blob = files.iter().find_map(|file| file["blob"].as_str()).unwrap();
    let large = http::get(reader.at, &format!("/v1/blobs/{blob}")).unwrap();
    assert!(large.body.len() == 9_000_002 && large.body.ends_with(b"x2\n"));

    // Another item must not replace a result.
    assert_eq!(
        submit(&["s3://bucket/sizes/large.txt"]).status.code(),
        Some(1)
    );
    wait::until("the cause is known", || {
        served
            .get("causes")
            .to_string()
            .contains("already exists with different content")
    });
    let output = submit(&["s3://bucket/nothing"]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("has no objects"),
        "{output:?}"
    );
}

#[test]
fn an_upload_in_parts_does_not_replace_an_object_that_has_arrived_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::start(dir.path()) else {
        return;
    };
    let store = SocketAddr::from(([127, 0, 0, 1], port));
    // While this is set, a worker finds no object, as if another worker were still uploading it.
    let is_hidden = Arc::new(AtomicBool::new(false));
    let proxy = Server::streaming({
        let is_hidden = Arc::clone(&is_hidden);
        move |request: &Request, client: &mut TcpStream| {
            if request.method != "GET" {
                is_hidden.store(false, SeqCst);
            }
            if is_hidden.load(SeqCst) {
                return respond(client, 404, "", "");
            }
            request.forward(store, client)
        }
    });

    let mut served = Served::new(
        "stages: {fill: {run: [sh, -c, 'cat {in} > {out}; truncate -s 9M {out}'], retry: {max: 1}, \
         publish: 's3://bucket/results'}}",
    );
    served.env = CREDENTIALS.into();
    let endpoint = format!("http://{}", proxy.address);
    served.env.push(("AWS_ENDPOINT_URL", endpoint.leak()));
    let _queue = served.start("run", "queue", &[]);

    for (text, expected_code) in [("first", 0), ("second", 1)] {
        served.dir.write("in/a", text);
        is_hidden.store(true, SeqCst);
        let input = served.dir.path("in");
        let output = served.ask(&["submit", "--wait", input.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(expected_code), "{output:?}");
    }
    let causes = served.get("causes").to_string();
    assert!(
        causes.contains("already exists with different content"),
        "{causes}"
    );
}

#[test]
fn the_openapi_document_has_what_generators_of_clients_need() {
    let served = Served::new("stages: {copy: {run: [cat]}}");
    let _queue = served.start("serve", "queue", &[]);
    let document = http::get(served.at, "/openapi.json").unwrap().json();

    let mut names = std::collections::BTreeSet::new();
    for methods in document["paths"].as_object().unwrap().values() {
        for operation in methods.as_object().unwrap().values() {
            assert!(
                names.insert(operation["operationId"].as_str().unwrap()),
                "{operation}"
            );
        }
    }
    for variant in document["components"]["schemas"]["File"]["oneOf"]
        .as_array()
        .unwrap()
    {
        assert_eq!(variant["properties"]["name"]["type"], "string", "{variant}");
    }
    let text_variant = &document["components"]["schemas"]["File"]["oneOf"][0];
    assert!(text_variant["properties"]["meta"]["$ref"].is_string());
    assert_eq!(
        document["components"]["schemas"]["State"]["enum"][4],
        "done"
    );
    let blobs = &document["paths"]["/v1/blobs/{key}"];
    for body in [
        &blobs["put"]["requestBody"],
        &blobs["get"]["responses"]["200"],
    ] {
        assert_eq!(
            body["content"]["application/octet-stream"]["schema"]["format"],
            "binary"
        );
    }
}

#[test]
fn outputs_in_a_bucket_are_no_inputs_even_for_a_queue_that_has_forgotten_them() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let bucket = seaweed::own_bucket();
    for key in ["a", "parts/mine"] {
        call_store(
            ([127, 0, 0, 1], port).into(),
            "PUT",
            &format!("{bucket}/p/{key}"),
            "text",
        );
    }
    let mut served = Served::new(&format!(
        "stages: {{copy: {{run: [cp, '{{in}}', '{{out}}'], publish: 's3://{bucket}/p/parts', replace: true}}}}"
    ));
    served.env = CREDENTIALS.into();
    served.env.push((
        "AWS_ENDPOINT_URL",
        format!("http://127.0.0.1:{port}").leak(),
    ));

    for state in ["first", "second"] {
        let _queue = served.start("run", state, &[]);
        let mut submit = program(&[
            "submit",
            "--wait",
            "--prune",
            "--url",
            &served.url(),
            &format!("s3://{bucket}/p"),
        ]);
        let output = submit.envs(served.env.iter().copied()).output().unwrap();
        assert_eq!(
            summary(&output),
            ("done=2 dead=0 cancelled=0 left=0".to_owned(), Some(0)),
            "{output:?}"
        );
        assert_says(&output, "--prune does not work in buckets");
    }
}

#[test]
fn the_files_of_queues_and_workers_are_no_inputs_but_similar_ones_are() {
    let served = Served::new(
        "stages: {copy: {run: [sh, -c, 'cp {in} {out}; touch {out_dir}/../tmp/left']}}",
    );
    let users_files = [
        "in/.1.2.part",
        "in/attempts/a",
        "in/blobs/a",
        "in/lock",
        "in/queue/inputs/a",
        "in/queue/notes",
        "in/workqueue-blobs/a",
    ];
    for name in users_files {
        served.dir.write(name, &"x".repeat(40_000));
    }
    served.dir.write("in/.7.2.0123456789abcdef.part", "");
    served
        .dir
        .write("in/workqueue-blobs/0123456789abcdef/1.1/a", "");
    let _queue = served.start("serve", "in/queue", &[]);
    let _worker = served.start("work", "in/worker", &[]);

    for _ in 0..2 {
        assert!(served.submit("in", &["--wait"]).status.success());
        assert_eq!(served.items().len(), users_files.len());
    }
    let mut each = served.dir.each(&[], &["touch", "{out}"]);
    assert!(each.status().unwrap().success());
    let outputs = served.dir.files("out").into_keys();
    assert_eq!(
        Vec::from_iter(outputs.map(|name| format!("in/{name}"))),
        users_files
    );
}

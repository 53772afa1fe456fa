//! Uploads to a real object store, through a proxy that loses or refuses some requests.

use std::ffi::OsStr;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;
use testing::server::{Request, Server, respond};
use testing::{Child, http, seaweed, wait};

use crate::harness::{CREDENTIALS, Served, assert_says, program, summary};

/// The command repeats the line of its input up to a size.
const PIPELINE: &str = r#"
blobs: {url: "URL", endpoint: "ENDPOINT"}
stages:
  repeat: {run: [sh, -c, 'yes "$(cat "$WQ_IN")" | head -c SIZE > "$WQ_OUT"'], retry: {max: 1}}
"#;

/// Larger than the limit for inline content.
const SMALL_BLOB: usize = 40_000;
/// Needs three parts.
const LARGE_BLOB: usize = 20_000_000;

/// Status and code of a response that takes the place of the store's own.
type Refusal = (u16, &'static str);

/// A real store behind a server that notes all requests, and refuses some.
struct Store {
    way: Server,
    requests: Arc<Mutex<Vec<String>>>,
    _dir: tempfile::TempDir,
    _store: Option<Child>,
}

impl Store {
    /// `refuse` gets each request with the number of earlier ones to the same path.
    fn start(
        refuse: impl Fn(&Request, usize) -> Option<Refusal> + Send + Sync + 'static,
    ) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let (store, port) = seaweed::share(dir.path())?;
        let requests = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&requests);
        let way = Server::streaming(move |request, client| {
            let shown = format!("{} {}", request.method, request.path);
            let mut noted = noted.lock();
            let earlier = noted.iter().filter(|other| **other == shown).count();
            noted.push(shown);
            drop(noted);
            if let Some((status, code)) = refuse(request, earlier) {
                let body = format!("<Error><Code>{code}</Code><Message>no</Message></Error>");
                return respond(client, status, "", body);
            }
            request.forward(([127, 0, 0, 1], port).into(), client)?;
            client.shutdown(std::net::Shutdown::Both)
        });
        Some(Self {
            way,
            requests,
            _dir: dir,
            _store: store,
        })
    }

    /// Starts a queue whose command writes so many bytes.
    fn serve(&self, size: usize) -> (Served, Child) {
        let served = self.configure(size);
        let queue = served.start("run", "state", &[]);
        (served, queue)
    }

    fn configure(&self, size: usize) -> Served {
        let endpoint = format!("http://{}", self.way.address);
        configure(
            &format!("s3://{}/shared", seaweed::own_bucket()),
            &endpoint,
            size,
        )
    }

    /// How many requests had this method and this text in their path.
    fn count(&self, method: &str, part: &str) -> usize {
        let requests = self.requests.lock();
        let is_counted = |request: &&String| request.starts_with(method) && request.contains(part);
        requests.iter().filter(is_counted).count()
    }
}

fn configure(url: &str, endpoint: &str, size: usize) -> Served {
    let pipeline = PIPELINE.replace("URL", url).replace("ENDPOINT", endpoint);
    let pipeline = pipeline.replace("SIZE", &size.to_string());
    let mut served = Served::new(&pipeline);
    served.env = CREDENTIALS.to_vec();
    served
}

/// Submits a file with a line, and returns its item when the command has ended.
fn process(served: &Served, name: &OsStr, line: &str) -> Value {
    let path = served.dir.path("in").join(name);
    std::fs::write(&path, line).unwrap();
    let dir = served.dir.path("in");
    let output = served.ask(&["submit", dir.to_str().unwrap(), "--wait"]);
    std::fs::remove_file(path).unwrap();
    served
        .items()
        .into_values()
        .max_by_key(|item| item["number"].as_u64())
        .unwrap_or_else(|| panic!("{output:?}"))
}

/// Whether the output of an item is its line, repeated up to a size.
fn is_complete(at: SocketAddr, item: &Value, line: &str, size: usize) -> bool {
    let key = item["outputs"][0]["blob"].as_str().unwrap();
    let key: String = key
        .bytes()
        .map(|byte| match byte {
            b'/' => "/".to_owned(),
            byte => format!("%{byte:02X}"),
        })
        .collect();
    let response = http::get(at, &format!("/v1/blobs/{key}")).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    let expected = format!("{line}\n").into_bytes();
    response.body.len() == size && response.body.iter().eq(expected.iter().cycle().take(size))
}

/// Names that the library makes three times as long, or that are not text at all.
fn names_of_any_kind_are_stored(served: &Served) {
    let names: [Vec<u8>; 5] = [
        "写".repeat(81).into_bytes(),
        "😀".repeat(61).into_bytes(),
        vec![0xff; 245],
        b"100% [a] {b} #1?*.txt".to_vec(),
        b"a".repeat(245),
    ];
    for (number, name) in names.iter().enumerate() {
        let shown = String::from_utf8_lossy(name);
        let line = format!("line {number}");
        let item = process(served, OsStr::from_bytes(name), &line);
        assert_eq!(item["state"], "done", "{shown}: {item}");
        assert!(is_complete(served.at, &item, &line, SMALL_BLOB), "{shown}");
    }
    // A worker sends several outputs to one directory.
    for number in 0..2 {
        let path = format!("/v1/blobs/99.1/{number}{}", "%E5%86%99".repeat(81));
        assert_eq!(http::get(served.at, &path).unwrap().status, 404);
        let response = http::call(served.at, "PUT", &path, &[], "text").unwrap();
        assert_eq!(response.status, 201, "{}", response.text());
    }
    assert_eq!(summary(&served.ask(&["fsck"])).1, Some(0));
}

#[test]
fn a_directory_stores_files_of_any_name() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    let served = configure(&url, "http://127.0.0.1:1", SMALL_BLOB);
    let _queue = served.start("run", "state", &[]);
    names_of_any_kind_are_stored(&served);
}

#[test]
fn a_bucket_stores_files_of_any_name() {
    let Some(store) = Store::start(|_, _| None) else {
        return;
    };
    let (served, _queue) = store.serve(SMALL_BLOB);
    names_of_any_kind_are_stored(&served);
}

/// Waiting would not help, so the user must see what to change.
#[test]
fn a_refused_upload_is_a_failure_of_the_item_with_its_text() {
    let refuse = |request: &Request, _| (request.method == "PUT").then_some((403, "AccessDenied"));
    let Some(store) = Store::start(refuse) else {
        return;
    };
    let (served, _queue) = store.serve(SMALL_BLOB);
    let item = process(&served, "a".as_ref(), "a line");
    assert_eq!(item["state"], "dead", "{item}");
    assert!(item.to_string().contains("AccessDenied"), "{item}");
}

#[test]
fn a_part_that_the_store_was_too_busy_for_is_sent_again() {
    let refuse = |request: &Request, earlier| {
        let is_second_part = request.path.contains("partNumber=2");
        (is_second_part && earlier < 2).then_some((503, "SlowDown"))
    };
    let Some(store) = Store::start(refuse) else {
        return;
    };
    let (served, _queue) = store.serve(LARGE_BLOB);
    let item = process(&served, "large".as_ref(), "a line");
    assert_eq!(item["state"], "done", "{item}");
    assert!(is_complete(served.at, &item, "a line", LARGE_BLOB));
    assert_eq!(store.count("POST", "uploads"), 1, "one upload");
    assert_eq!(store.count("PUT", "partNumber=1"), 1);
    assert_eq!(store.count("PUT", "partNumber=2"), 3);
    assert_eq!(store.count("PUT", "partNumber=3"), 1);
}

/// The store would keep the parts, and its owner would pay for them.
#[test]
fn an_upload_that_ends_early_is_removed() {
    let Some(store) = Store::start(|_, _| None) else {
        return;
    };
    let (served, _queue) = store.serve(SMALL_BLOB);
    let mut client = TcpStream::connect(served.at).unwrap();
    let head =
        "PUT /v1/blobs/1.1/half HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 99000000\r\n\r\n";
    client.write_all(head.as_bytes()).unwrap();
    client.write_all(&vec![b'x'; 30 << 20]).unwrap();
    wait::until("the upload has begun", || {
        store.count("PUT", "partNumber=1") > 0
    });
    drop(client);
    wait::until("the upload is aborted", || {
        store.count("DELETE", "uploadId") == 1
    });
}

/// The same for an upload whose store refuses a part.
#[test]
fn an_upload_that_is_refused_halfway_is_removed() {
    let refuse = |request: &Request, _| {
        let is_second_part = request.path.contains("partNumber=2");
        is_second_part.then_some((403, "AccessDenied"))
    };
    let Some(store) = Store::start(refuse) else {
        return;
    };
    let (served, _queue) = store.serve(LARGE_BLOB);
    let item = process(&served, "large".as_ref(), "a line");
    assert_eq!(item["state"], "dead", "{item}");
    assert_eq!(store.count("DELETE", "uploadId"), 1);
}

#[test]
fn uploads_wait_for_memory_until_stalled_ones_lose_their_share() {
    testing::needs::debug_build();
    let Some(store) = Store::start(|_, _| None) else {
        return;
    };
    let mut served = store.configure(LARGE_BLOB);
    served.env.push(("TEST_ONE_UPLOAD_AT_A_TIME", "1"));
    served.env.push(("TEST_UPLOAD_SILENCE_MAX", "3s"));
    let _queue = served.start("run", "state", &[]);

    let mut stalled = TcpStream::connect(served.at).unwrap();
    let head =
        "PUT /v1/blobs/9.9/stalled HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 99000000\r\n\r\n";
    stalled.write_all(head.as_bytes()).unwrap();
    stalled.write_all(&vec![b'x'; 17 << 20]).unwrap();
    wait::until("the upload has begun", || {
        store.count("PUT", "partNumber=1") > 0
    });

    let item = process(&served, "large".as_ref(), "a line");
    assert!(
        is_complete(served.at, &item, "a line", LARGE_BLOB),
        "{item}"
    );
    let requests = store.requests.lock();
    let abort = requests
        .iter()
        .position(|it| it.starts_with("DELETE"))
        .unwrap();
    assert!(
        !requests[..abort].iter().any(|it| it.contains("/large")),
        "{requests:?}"
    );
}

/// The stage has one attempt, so any counted failure would dead-letter its item.
#[test]
fn a_rejected_key_makes_a_service_wait_and_a_command_fail() {
    let refusal = Arc::new(Mutex::new(None));
    let current_refusal = Arc::clone(&refusal);
    let Some(store) = Store::start(move |_, _| *current_refusal.lock()) else {
        return;
    };
    let mut publishing = Served::new(&format!(
        "stages: {{copy: {{run: [cp, '{{in}}', '{{out}}'], publish: 's3://{}/out', retry: {{max: 1}}}}}}",
        seaweed::own_bucket()
    ));
    publishing.env = CREDENTIALS.to_vec();
    publishing.env.push((
        "AWS_ENDPOINT_URL",
        format!("http://{}", store.way.address).leak(),
    ));
    let storing = store.configure(SMALL_BLOB);

    *refusal.lock() = Some((403, "InvalidAccessKeyId"));
    let _processes = [&publishing, &storing].map(|served| {
        let queue = served.start("serve", "queue", &[]);
        let worker = served.start("work", "worker", &[]);
        served.dir.write("in/a", "a line");
        served.submit("in", &[]);
        wait::until("the worker shows the cause", || {
            let status = http::get(worker.address("admin"), "/mgmt/v1/status").unwrap();
            status.json()["service"]["level"] == "trouble"
                && status.text().contains("InvalidAccessKeyId")
        });
        (queue, worker)
    });

    for response in [
        (401, "Unauthorized"),
        (400, "ExpiredToken"),
        (400, "InvalidToken"),
        (403, "SignatureDoesNotMatch"),
    ] {
        *refusal.lock() = Some(response);
        let problem = http::get(storing.at, "/v1/blobs/1.1/a").unwrap();
        assert_eq!(problem.status, 503, "{response:?}");
        assert_eq!(problem.json()["code"], "store_credentials_rejected");
    }

    storing.dir.write("large", &"x".repeat(SMALL_BLOB));
    let mut make = program(&["make", "--config", "pipeline.yaml", "in"]);
    make.current_dir(publishing.dir.path(""))
        .env("PATH", "/usr/bin:/bin")
        .envs(publishing.env.clone());
    for output in [storing.submit("large", &["--wait"]), make.output().unwrap()] {
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_says(&output, "SignatureDoesNotMatch");
    }

    *refusal.lock() = None;
    publishing.until_count("done", 1);
    storing.until_count("done", 1);
}

/// Begins the upload of a large blob, and sends only its first bytes.
fn stall(served: &Served, key: &str) -> TcpStream {
    let mut client = TcpStream::connect(served.at).unwrap();
    let head = format!(
        "PUT /v1/blobs/{key} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 99000000\r\n\r\nxxx"
    );
    client.write_all(head.as_bytes()).unwrap();
    client
}

#[test]
fn a_slow_client_delays_only_its_own_uploads_and_the_status_shows_its_wait() {
    testing::needs::debug_build();
    let Some(store) = Store::start(|_, _| None) else {
        return;
    };
    let mut served = store.configure(LARGE_BLOB);
    served.env.push(("TEST_UPLOAD_SILENCE_MAX", "1h"));
    served.env.push(("TEST_UPLOAD_WAIT_MAX", "100ms"));
    let queue = served.start("run", "state", &[]);

    let _stalled: Vec<_> = (0..40)
        .map(|number| stall(&served, &format!("submitted/abc/{number}")))
        .collect();
    wait::until("the status shows the wait", || {
        let status = http::get(queue.address("admin"), "/mgmt/v1/status").unwrap();
        status.text().contains("has waited for memory")
    });

    let line = "x".repeat(SMALL_BLOB);
    let item = process(&served, "other".as_ref(), &line);
    assert!(is_complete(served.at, &item, &line, LARGE_BLOB), "{item}");
}

#[test]
fn a_paused_upload_that_is_in_no_other_ones_way_is_completed() {
    testing::needs::debug_build();
    let mut served = Served::new("stages: {copy: {run: [cat]}}");
    served.env.push(("TEST_UPLOAD_SILENCE_MAX", "1ms"));
    let _queue = served.start("serve", "state", &[]);

    let mut client = TcpStream::connect(served.at).unwrap();
    let head =
        "PUT /v1/blobs/submitted/a/dump HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 6\r\n\r\n";
    client.write_all(format!("{head}one").as_bytes()).unwrap();
    served.dir.write("in/other", &"x".repeat(SMALL_BLOB));
    assert!(served.submit("in", &[]).status.success());
    client.write_all(b"two").unwrap();

    wait::until("the blob is stored", || {
        let response = http::get(served.at, "/v1/blobs/submitted/a/dump").unwrap();
        response.body == b"onetwo"
    });
}

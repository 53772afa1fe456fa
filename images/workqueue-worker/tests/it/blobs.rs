//! Blobs in places that others use as well. The queue removes only what it has stored itself.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::TryStreamExt;
use object_storage::StoreConfig;
use object_store::path::Path as Key;
use object_store::{ObjectStore, ObjectStoreExt};
use testing::server::Server;
use testing::{http, seaweed, wait};

use crate::harness::{CREDENTIALS, Served, summary};

const PIPELINE: &str = r#"
blobs: {url: "URL", endpoint: "ENDPOINT"}
retention: {done: KEEP}
stages:
  copy: {run: [cp, "{in}", "{out}"]}
"#;

/// Names that the queue might have given. All but the last two look like blobs of a queue.
const FOREIGN: [&str; 6] = [
    "1.1/photo.jpg",
    "2.1/large",
    "logs/1.1",
    "submitted/64a3b2c1d0e9f/large",
    "uploads/photo.jpg",
    "photo.jpg",
];

/// Objects of a bucket by their names.
type Objects = BTreeMap<String, String>;

/// A store in which all objects look more than a year old while `aged` is set.
struct Aged {
    way: Server,
    aged: Arc<AtomicBool>,
    port: u16,
}

impl Aged {
    fn before(port: u16) -> Self {
        let aged = Arc::new(AtomicBool::new(false));
        let ages = Arc::clone(&aged);
        let way = Server::streaming(move |request, client| {
            let mut response = Vec::new();
            request.forward(([127, 0, 0, 1], port).into(), &mut response)?;
            if ages.load(Ordering::Relaxed) {
                age(&mut response);
            }
            client.write_all(&response)?;
            client.shutdown(std::net::Shutdown::Both)
        });
        Self { way, aged, port }
    }

    fn endpoint(&self) -> String {
        format!("http://{}", self.way.address)
    }

    fn set(&self, aged: bool) {
        self.aged.store(aged, Ordering::Relaxed);
    }

    /// The real store, without a proxy that changes responses.
    fn bucket(&self, name: &str) -> Arc<dyn ObjectStore> {
        let credentials = CREDENTIALS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = StoreConfig {
            scheme: "s3".to_owned(),
            place: name.to_owned(),
            endpoint: Some(format!("http://127.0.0.1:{}", self.port)),
            environment: credentials.into(),
            ..StoreConfig::dir(Path::new(""))
        };
        object_storage::connect(&config).unwrap().0
    }

    fn put(&self, bucket: &str, names: &[&str]) {
        let store = self.bucket(bucket);
        wait_for(async {
            for name in names {
                let content = format!("{name} of an application");
                store.put(&Key::from(*name), content.into()).await.unwrap();
            }
        });
    }

    fn objects(&self, bucket: &str) -> Objects {
        let store = self.bucket(bucket);
        wait_for(async {
            let listed: Vec<_> = store.list(None).try_collect().await.unwrap();
            let mut objects = Objects::new();
            for object in listed {
                let found = store.get(&object.location).await.unwrap();
                let content = found.bytes().await.unwrap();
                let text = String::from_utf8_lossy(&content).into_owned();
                objects.insert(object.location.to_string(), text);
            }
            objects
        })
    }
}

fn wait_for<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(future)
}

/// Moves the times in a listing to the year 2001, which changes no length.
fn age(response: &mut [u8]) {
    const TAG: &[u8] = b"<LastModified>";
    let ends: Vec<usize> = response
        .windows(TAG.len())
        .enumerate()
        .filter(|(_, window)| *window == TAG)
        .map(|(at, _)| at + TAG.len())
        .collect();
    for end in ends {
        response[end..end + 4].copy_from_slice(b"2001");
    }
}

/// A queue that forgets items so long after their end; `gc` removes their blobs then.
fn served(url: &str, endpoint: &str, keep: &str) -> Served {
    let pipeline = PIPELINE.replace("URL", url).replace("KEEP", keep);
    let pipeline = pipeline.replace("ENDPOINT", endpoint);
    let mut served = Served::new(&pipeline);
    served.env = CREDENTIALS.to_vec();
    served
}

/// Submits a file that is too large for an item, and waits until it was worked on.
fn submit(served: &Served, text: &str) {
    served.dir.write("large", &text.repeat(20_000));
    let path = served.dir.path("large");
    let output = served.ask(&["submit", path.to_str().unwrap(), "--wait"]);
    assert_eq!(summary(&output).0, "done=1 dead=0 cancelled=0 left=0");
}

fn error(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The environment of an application often names its bucket.
#[test]
fn a_bucket_that_the_environment_names_is_not_used() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::start(dir.path()) else {
        return;
    };
    let store = Aged::before(port);
    store.put("app", &FOREIGN);
    store.put("bucket", &FOREIGN);
    let [app, beside] = ["app", "bucket"].map(|name| store.objects(name));
    assert_eq!(app.len(), FOREIGN.len());

    let mut served = served("s3://bucket", &store.endpoint(), "1ms");
    served.env.push(("AWS_BUCKET", "app"));
    served.env.push(("AWS_BUCKET_NAME", "app"));
    let _queue = served.start("run", "state", &[]);
    submit(&served, "a text");
    assert_eq!(store.objects("app"), app, "nothing is stored there");
    assert!(store.objects("bucket").len() > beside.len());

    store.set(true);
    let output = served.ask(&["gc"]);
    assert_eq!(summary(&output), ("gc: items=1".to_owned(), Some(0)));
    assert_eq!(store.objects("app"), app, "nothing is removed there");
    assert_eq!(
        store.objects("bucket"),
        beside,
        "the queue's own blobs are gone, and no others: {}",
        error(&output)
    );
}

/// Both number their items from 1, so their blobs have the same keys.
#[test]
fn two_queues_share_a_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::start(dir.path()) else {
        return;
    };
    let store = Aged::before(port);
    let queues = ["one", "other"].map(|name| {
        let served = served("s3://bucket/shared", &store.endpoint(), "1h");
        let queue = served.start("run", "state", &[]);
        submit(&served, name);
        (served, queue, name)
    });
    store.set(true);
    for (served, _, _) in &queues {
        assert_eq!(summary(&served.ask(&["gc"])).0, "gc: items=0");
    }
    for (served, _, name) in &queues {
        let items = served.items();
        let output = &items.values().next().unwrap()["outputs"][0];
        let key = output["blob"].as_str().unwrap();
        let blob = http::get(served.at, &format!("/v1/blobs/{key}")).unwrap();
        assert_eq!(blob.text(), name.repeat(20_000));
        assert_eq!(summary(&served.ask(&["fsck"])).1, Some(0));
    }
}

/// Sets the times of all files below a directory back by a day.
fn age_files(dir: &Path) {
    let yesterday = SystemTime::now() - Duration::from_hours(24);
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            age_files(&path);
        } else {
            File::open(&path).unwrap().set_modified(yesterday).unwrap();
        }
    }
}

#[test]
fn a_directory_with_other_files_keeps_them() {
    let shared = tempfile::tempdir().unwrap();
    for name in FOREIGN {
        let path = shared.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    let url = format!("file://{}", shared.path().display());
    let served = served(&url, "http://127.0.0.1:1", "1ms");
    let _queue = served.start("run", "state", &[]);
    submit(&served, "a text");
    let files = |at: &Path| {
        let output = testing::needs::command("find")
            .args([at.to_str().unwrap(), "-type", "f"])
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap().lines().count()
    };
    assert!(files(shared.path()) > FOREIGN.len());
    age_files(shared.path());
    let output = served.ask(&["gc"]);
    assert_eq!(summary(&output).0, "gc: items=1");
    for name in FOREIGN {
        assert_eq!(
            fs::read_to_string(shared.path().join(name)).unwrap(),
            name,
            "{}",
            error(&output)
        );
    }
    assert_eq!(files(shared.path()), FOREIGN.len());
}

/// Stores a blob as a worker does; gives the status of the response.
fn put(at: SocketAddr, key: &str, text: &str) -> u16 {
    let path = format!("/v1/blobs/{key}");
    http::call(at, "PUT", &path, &[], text).unwrap().status
}

#[test]
fn a_blob_that_no_item_needs_is_listed_and_removed() {
    let served = Served::new("stages: {copy: {run: [cp, '{in}', '{out}']}}");
    let _queue = served.start("serve", "state", &[]);
    let blobs = served.dir.path("state/blobs");
    assert_eq!(put(served.at, "7.1/half", "of an attempt"), 201);
    let listed = served.ask(&["gc", "--dry-run"]);
    assert!(!String::from_utf8_lossy(&listed.stdout).contains("7.1/half"));

    age_files(&blobs);
    for _ in 0..2 {
        let listed = served.ask(&["gc", "--dry-run"]);
        let text = String::from_utf8_lossy(&listed.stdout).into_owned();
        assert!(text.contains("7.1/half"), "{text}{}", error(&listed));
        assert_eq!(served.dir.files("state/blobs").len(), 1);
    }
    let output = served.ask(&["gc"]);
    assert_eq!(summary(&output).0, "gc: items=0");
    assert!(error(&output).contains("1 blob"), "{}", error(&output));
    assert!(served.dir.files("state/blobs").is_empty());
}

/// A program may submit its own files by their names below the configured URL.
#[test]
fn a_submitted_file_of_another_program_stays() {
    let shared = tempfile::tempdir().unwrap();
    fs::create_dir(shared.path().join("photos")).unwrap();
    let photo = shared.path().join("photos/a.jpg");
    fs::write(&photo, "a photo").unwrap();
    let url = format!("file://{}", shared.path().display());
    let served = served(&url, "http://127.0.0.1:1", "1ms");
    let _queue = served.start("run", "state", &[]);
    let body = r#"{"items": [{"id": "a", "files": [{"name": "a.jpg", "blob": "photos/a.jpg"}]}]}"#;
    let response = http::post(served.at, "/v1/items", body).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    wait::until("it was worked on", || {
        served.items()["a"]["state"] == "done"
    });
    assert_eq!(served.items()["a"]["outputs"][0]["text"], "a photo");

    age_files(shared.path());
    assert_eq!(summary(&served.ask(&["gc"])).0, "gc: items=1");
    assert_eq!(fs::read_to_string(photo).unwrap(), "a photo");
}

/// A blob of the sample below, which two items name that are done.
const SUBMITTED: &str = "submitted/66334371e08af/large.txt";

/// A queue that the first version has left behind, with files of others beside its blobs. That version had
/// no directory of its own: it stored directly below the URL.
fn left_by_the_first_version() -> Served {
    let served = Served::new("");
    let sample = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/released/2c55cfe/queue-clean/state.tar.gz"
    );
    let dir = served.dir.path("");
    let unpacked = testing::needs::command("tar")
        .args(["-xzpf", sample, "-C", dir.to_str().unwrap()])
        .status()
        .unwrap();
    assert!(unpacked.success());
    let pipeline = fs::read_to_string(served.dir.path("pipeline.yml")).unwrap();
    let pipeline = format!("{pipeline}\nretention: {{done: 1ms}}\n");
    served.dir.write("pipeline.yaml", &pipeline);
    for name in FOREIGN {
        served.dir.write(&format!("queue/blobs/{name}"), name);
    }
    served
}

/// Another queue or program may have given the same name to an object, so `gc` leaves all objects below the URL.
#[test]
fn blobs_of_the_first_version_are_found_and_kept() {
    let served = left_by_the_first_version();
    let other = "workqueue-blobs/0123456789abcdef";
    served
        .dir
        .write(&format!("queue/blobs/{other}/1.1/a"), "of another queue");
    age_files(&served.dir.path("queue/blobs"));
    let files = served.dir.files("queue/blobs");
    let _queue = served.start("serve", "queue", &[]);
    assert_eq!(summary(&served.ask(&["fsck"])).1, Some(0));
    let read = |key: &str| http::get(served.at, &format!("/v1/blobs/{key}")).unwrap();
    assert_eq!(read(SUBMITTED).body.len(), 36_330);
    assert_eq!(read("made/by-hand").status, 200);

    for stage in ["parts", "upper", "all", "turns", "one"] {
        served.ask(&["cancel", "--stage", stage]);
    }
    assert_ne!(summary(&served.ask(&["gc"])).0, "gc: items=0");
    assert_eq!(served.dir.files("queue/blobs"), files);
    let listed = served.ask(&["gc", "--dry-run"]);
    assert!(error(&listed).contains(other), "{}", error(&listed));
}

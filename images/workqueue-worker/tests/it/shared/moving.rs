//! Moves a queue between files and Redis, with `export` and `import`.

use std::fs;
use std::process::Output;

use testing::Signal;
use testing::redis::Redis;

use super::{COPY, stderr, try_to_serve, write_files};
use crate::harness::{Served, program, summary};

/// Runs `export` or `import` with a file of the test.
fn transfer(served: &Served, command: &str, file: &str, store: &str) -> Output {
    let [file, state] = [file, "copy"].map(|name| served.dir.path(name));
    let [file, state] = [&file, &state].map(|path| path.to_str().unwrap());
    let arguments = [command, file, "--store", store, "--state", state];
    program(&arguments).output().unwrap()
}

fn dir_store(served: &Served, name: &str) -> String {
    format!("redb:{}", served.dir.path(name).display())
}

/// Fills a queue in the directory `old` with 7 items, and exports it to the file `first`.
fn export_seven_items(served: &Served) -> serde_json::Value {
    let mut queue = served.start("serve", "old", &[]);
    let _ = served.ask(&["submit", &write_files(served, 7)]);
    let items = served.get("items");
    queue.signal(Signal::SIGTERM);
    queue.end();

    let output = transfer(served, "export", "first", &dir_store(served, "old"));
    assert_eq!(summary(&output), ("items=7".to_owned(), Some(0)));
    items
}

#[test]
fn a_queue_moves_from_files_to_redis_and_back() {
    let mut redis = Redis::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    let served = Served::new(COPY);
    let items = export_seven_items(&served);

    // The queue on Redis was started once, and is empty.
    let mut queue = served.start("serve", "trial", &["--store", &redis.url()]);
    let refusal = transfer(&served, "import", "first", &redis.url());
    assert!(
        stderr(&refusal).contains("stop all its processes"),
        "{refusal:?}"
    );
    queue.signal(Signal::SIGTERM);
    queue.end();

    for (command, file, store) in [
        ("import", "first", redis.url()),
        ("export", "second", redis.url()),
        ("import", "second", dir_store(&served, "new")),
    ] {
        let output = transfer(&served, command, file, &store);
        assert_eq!(
            summary(&output),
            ("items=7".to_owned(), Some(0)),
            "{output:?}"
        );
    }
    let [first, second] = ["first", "second"].map(|name| fs::read(served.dir.path(name)).unwrap());
    assert_eq!(first, second);

    let refusal = transfer(&served, "import", "first", &redis.url());
    assert!(stderr(&refusal).contains("is not empty"), "{refusal:?}");
    redis.restart();
    for (state, flags) in [("on-redis", &["--store", &redis.url()][..]), ("new", &[])] {
        let mut queue = served.start("serve", state, flags);
        assert_eq!(served.get("items"), items);
        queue.signal(Signal::SIGTERM);
        queue.end();
    }
}

#[test]
fn a_place_without_a_queue_is_not_exported() {
    let redis = Redis::start(&[]);
    let served = Served::new(COPY);
    for store in [redis.url(), dir_store(&served, "misspelt")] {
        let output = transfer(&served, "export", "file", &store);
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains("there is no queue"), "{output:?}");
        assert!(!served.dir.path("file").exists());
    }
}

#[test]
fn an_interrupted_import_is_not_served_and_can_be_repeated() {
    let redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let items = export_seven_items(&served);

    // The server refuses the last step of the import, which removes its mark.
    redis.query(&["acl", "setuser", "default", "-hdel"]);
    let output = transfer(&served, "import", "first", &redis.url());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    redis.query(&["acl", "setuser", "default", "+hdel"]);

    let store = ["--store", &redis.url()];
    let refusal = try_to_serve(&served, &store);
    assert!(
        stderr(&refusal).contains("repeat the `import`"),
        "{refusal:?}"
    );

    let output = transfer(&served, "import", "first", &redis.url());
    assert_eq!(summary(&output), ("items=7".to_owned(), Some(0)));
    let _queue = served.start("serve", "queue", &store);
    assert_eq!(served.get("items"), items);
}

//! Tests uploads to a real S3 server over an unreliable network.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use testing::file_system::{self, Property};
use testing::proxy::{Fault, FaultProxy};
use testing::server::{Server, respond};
use testing::{Child, free_port, http, python, seaweed, wait};

use crate::harness::{Rig, assert_same, lines};

/// Seconds without a store; `TEST_SEEDS=600` for longer.
const AWAY_S: u64 = 2;

#[test]
fn lines_are_saved_once_despite_network_faults() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let rig = Rig::s3(
        &format!("http://127.0.0.1:{port}"),
        &seaweed::own_bucket(),
        "",
    );
    assert_eq!(rig.run(&["probe"]).stdout, b"fencing=atomic\n");
    on_a_bad_way(port);
    while_it_is_away(port);
}

/// A log goes on and is rotated while no object can be saved.
#[test]
fn rotations_during_an_outage_lose_no_line() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let way = FaultProxy::start(([127, 0, 0, 1], port).into(), |_, _| Fault::Close);
    let rig = Rig::s3(
        &format!("http://{}", way.address),
        &seaweed::own_bucket(),
        "cut: {raw: 1MiB, age: 1s}",
    );
    rig.configure("*.log*");
    let child = rig.start();
    let (mut written, start) = (0, Instant::now());
    for (rotated, _) in testing::rng::seeds(AWAY_S).enumerate() {
        while start.elapsed().as_secs() <= rotated as u64 {
            rig.write("a.log", &lines(written..written + 500));
            written += 500;
            // The rate of lines is that of a busy server.
            #[expect(clippy::disallowed_methods, reason = "paces the writer")]
            std::thread::sleep(Duration::from_millis(100));
        }
        let (log, kept) = (
            rig.logs().join("a.log"),
            rig.logs().join(format!("a.log.{rotated}")),
        );
        fs::rename(log, kept).unwrap();
    }
    assert!(way.faults() > 0);
    way.set_bad(false);
    rig.until_saved(lines(0..written).len() as u64);
    rig.finish(child, written);
}

/// At startup, neither a journal nor the store shows which files are copies.
#[test]
fn lines_are_saved_once_after_a_start_without_journal_and_store() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let way = FaultProxy::start(([127, 0, 0, 1], port).into(), |_, _| Fault::Close);
    way.set_bad(false);
    let rig = Rig::s3(
        &format!("http://{}", way.address),
        &seaweed::own_bucket(),
        "cut: {age: 100ms}",
    );
    rig.configure("*.log*");
    rig.write("a.log", &lines(0..100));
    let child = rig.start();
    rig.until_saved(lines(0..100).len() as u64);
    let log = rig.logs().join("a.log");
    fs::copy(&log, rig.logs().join("a.log.1")).unwrap();
    fs::File::create(&log).unwrap();
    rig.write("a.log", &lines(100..200));
    assert_eq!(rig.stop(child), 0);
    fs::remove_dir_all(rig.state()).unwrap();

    way.set_bad(true);
    let child = rig.start();
    rig.write("b.log", &lines(200..210));
    child.logged(
        "uploading to the store failed; trying again. No line is lost while its log file exists",
    );
    way.set_bad(false);
    child.logged("uploads to the store work again");
    rig.finish(child, 210);
}

#[test]
fn a_store_that_starts_late_creates_its_bucket_with_the_first_object() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let way = FaultProxy::start(([127, 0, 0, 1], port).into(), |_, _| Fault::Close);
    let bucket = format!("{}-missing", seaweed::own_bucket());
    let rig = Rig::s3(&format!("http://{}", way.address), &bucket, "");
    rig.configure("*.log*");
    rig.write("a.log", &lines(0..100));
    let child = rig.start();
    child.logged("testing the store failed; it is tested again before the first upload");

    way.set_bad(false);
    child.logged("uploads to the store work again");
    rig.finish(child, 100);
}

/// The server accepts any signature, and a proxy removes the conditions from requests.
#[test]
fn lines_are_saved_once_in_a_store_that_ignores_conditional_writes() {
    let Some(programs) = python::programs(python::MOTO) else {
        return;
    };
    let port = free_port();
    let mut server = Command::new(programs.join("moto_server"));
    let _server = Child::start({
        server.args(["-H", "127.0.0.1", "-p", &port.to_string()]);
        server
    });
    let bucket = || http::call(([127, 0, 0, 1], port).into(), "PUT", "/bucket", &[], "");
    wait::until("there is a bucket", || {
        bucket().is_ok_and(|response| response.status == 200)
    });
    let way = Server::streaming(move |request, client| {
        let mut request = request.clone();
        request.head = request.head.replace("if-none-match", "no-none-match");
        request.forward(([127, 0, 0, 1], port).into(), client)
    });
    let rig = Rig::s3(
        &format!("http://{}", way.address),
        "bucket",
        "cut: {raw: 1KiB, age: 100ms}",
    );
    assert_eq!(rig.run(&["probe"]).stdout, b"fencing=none\n");
    rig.write("a.log", &lines(0..60));
    let mut child = rig.start();
    rig.until_saved(1);
    child.kill();
    rig.write("a.log", &lines(60..120));
    let child = rig.start();
    rig.finish(child, 120);
}

/// This happens when a volume was cloned, or one of two processes has lost its journal.
#[test]
fn two_processes_with_the_same_files_save_each_line_once() {
    let rig = Rig::new("cut: {raw: 1KiB, age: 100ms}");
    rig.write("a.log", &lines(0..50));
    let first = rig.start();
    rig.until_saved(1);
    let config = fs::read_to_string(rig.config()).unwrap();
    let other = config.replace("/state\n", "/other\n");
    assert_ne!(config, other);
    fs::write(rig.config(), other).unwrap();
    let second = rig.start();
    for round in 1..6 {
        rig.write("a.log", &lines(round * 50..round * 50 + 50));
        rig.until_saved(lines(0..round * 50).len() as u64);
    }
    assert_eq!((rig.stop(first), rig.stop(second)), (0, 0));
    assert_same(&rig.text(), &lines(0..300), "once and in order");

    // The object in the store differs from the file.
    let listed = String::from_utf8(rig.run(&["ls"]).stdout).unwrap();
    let last: Vec<_> = listed.lines().last().unwrap().split(' ').collect();
    let (end, key) = (last[3], rig.path("store").join(last[4]));
    fs::copy(&key, key.with_file_name(format!("{end:0>20}.zst"))).unwrap();
    let child = rig.start();
    rig.write("a.log", &lines(300..310));
    child.logged(
        "another log-sidecar saves to the same place in the store; give each its own store.url",
    );
    assert_eq!(rig.stop(child), 0);
    let cat = String::from_utf8(rig.run(&["cat", "--grep", "line 30\\d"]).stdout).unwrap();
    assert_same(
        &cat,
        &lines(300..310),
        "nothing is written over, and nothing lost",
    );
}

/// When a request arrives, when the store has carried it out, and when the response is on its way; for the
/// first object of a file, for others, and for seals.
#[test]
fn a_kill_at_any_step_of_an_upload_loses_no_line() {
    // Without birth times, a kill can repeat the first object of a log.
    file_system::require(Property::BirthTimes);
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let store = ([127, 0, 0, 1], port).into();
    let objects: [fn(&str) -> bool; 3] = [
        |path| path.contains("/00000000000000000000."),
        |path| path.contains(".zst") && !path.contains("/00000000000000000000."),
        |path| path.contains("/seal"),
    ];
    let next = Arc::new(Mutex::new(None));
    let (reached, is_reached) = mpsc::channel();
    let next_kill = Arc::clone(&next);
    let way = Server::streaming(move |request, client| {
        let due = |(_, object): &mut (usize, fn(&str) -> bool)| {
            request.method == "PUT" && object(&request.path)
        };
        let Some((step, _)) = next_kill.lock().take_if(due) else {
            return request.forward(store, client);
        };
        match step {
            0 => {}
            1 => request.forward(store, &mut io::sink())?,
            _ => request.forward(store, client)?,
        }
        reached.send(()).unwrap();
        // Until it is killed.
        io::copy(client, &mut io::sink()).map(drop)
    });
    let more = "cut: {raw: 1KiB, age: 100ms, idle: 300ms}";
    let rig = Rig::s3(
        &format!("http://{}", way.address),
        &seaweed::own_bucket(),
        more,
    );
    let mut written = 0;
    for object in objects {
        for step in 0..3 {
            let mut child = rig.start();
            *next.lock() = Some((step, object));
            rig.write(&format!("{written}.log"), &lines(written..written + 60));
            written += 60;
            is_reached.recv_timeout(Duration::from_secs(60)).unwrap();
            child.kill();
        }
    }
    let child = rig.start();
    rig.finish(child, written);
}

/// Each object is refused once, for another reason.
#[test]
fn refused_uploads_are_retried() {
    let refusals = [
        (409, "", "ConditionalRequestConflict"),
        (412, "", "PreconditionFailed"),
        (503, "Retry-After: 1\r\n", "SlowDown"),
        (500, "", "InternalError"),
        (400, "", "BadDigest"),
        (403, "", "RequestTimeTooSkewed"),
        (400, "", "ExpiredToken"),
        (
            307,
            "Location: http://127.0.0.1:1/\r\n",
            "TemporaryRedirect",
        ),
    ];
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let refused = Mutex::new(BTreeSet::new());
    let way = Server::streaming(move |request, client| {
        let mut refused = refused.lock();
        let is_new = request.method == "PUT"
            && request.path.contains(".zst")
            && refused.insert(request.path.clone());
        let refusal = refusals
            .get(refused.len() - usize::from(is_new))
            .filter(|_| is_new);
        drop(refused);
        match refusal {
            Some((status, headers, code)) => {
                let body = format!("<Error><Code>{code}</Code></Error>");
                respond(client, *status, headers, body)
            }
            None => request.forward(([127, 0, 0, 1], port).into(), client),
        }
    });
    let rig = Rig::s3(
        &format!("http://{}", way.address),
        &seaweed::own_bucket(),
        "cut: {raw: 1KiB, age: 100ms}",
    );
    rig.write("a.log", &lines(0..300));
    let child = rig.start();
    rig.finish(child, 300);
    assert!(
        rig.restored().len() == 1,
        "no name was taken for that of another"
    );
}

/// An administrator who has fixed one cause must see the next one in the log, but not each retry.
#[test]
fn each_reason_of_failing_uploads_is_logged_once() {
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::share(dir.path()) else {
        return;
    };
    let uploads = Mutex::new(0);
    let way = Server::streaming(move |request, client| {
        let is_upload = request.method == "PUT" && request.path.contains(".zst");
        let mut uploads = uploads.lock();
        *uploads += u32::from(is_upload);
        let (status, code) = match *uploads {
            _ if !is_upload => return request.forward(([127, 0, 0, 1], port).into(), client),
            1..=3 => (503, "SlowDown"),
            4..=6 => (403, "AccessDenied"),
            _ => return request.forward(([127, 0, 0, 1], port).into(), client),
        };
        respond(
            client,
            status,
            "",
            format!("<Error><Code>{code}</Code></Error>"),
        )
    });
    let rig = Rig::s3(
        &format!("http://{}", way.address),
        &seaweed::own_bucket(),
        "cut: {age: 100ms}",
    );
    rig.write("a.log", &lines(0..10));
    let child = rig.start();
    child.logged("uploads to the store work again");
    let mut log = child.log();
    // The health check `store` logs a reason too, if it has looked in time.
    log.retain(|line| !line.contains("health check fails"));
    for code in ["SlowDown", "AccessDenied"] {
        let count = log.iter().filter(|line| line.contains(code)).count();
        assert_eq!(count, 1, "{code} in {log:#?}");
    }
    rig.finish(child, 10);
}

/// Requests arrive, but responses are lost or truncated.
fn on_a_bad_way(port: u16) {
    let way = FaultProxy::start(([127, 0, 0, 1], port).into(), |connection, _| {
        match connection % 4 {
            0 => Fault::Reset(0),
            1 => Fault::Close,
            2 => Fault::HalfClose(900),
            _ => Fault::Reset(1500),
        }
    });
    let rig = Rig::s3(
        &format!("http://{}", way.address),
        &seaweed::own_bucket(),
        "cut: {raw: 1KiB, age: 100ms}",
    );
    let child = rig.start();
    // A connection may carry several uploads before it breaks, so the log must keep growing.
    let mut written = 0;
    wait::until("six connections have broken", || {
        rig.write("a.log", &lines(written..written + 1));
        written += 1;
        written >= 180 && way.faults() >= 6
    });
    way.set_bad(false);
    rig.finish(child, written);
    assert_eq!(rig.run(&["prune", "--keep", "0s"]).status.code(), Some(0));
}

/// During an outage, unsaved lines stay in their files.
fn while_it_is_away(port: u16) {
    let rig = Rig::s3("http://127.0.0.1:1", "bucket", "grace: 2s");
    rig.write("b.log", &lines(0..10));
    let child = rig.start();
    assert_eq!(rig.stop(child), 3, "bytes remain that are not saved");
    let config = fs::read_to_string(rig.config()).unwrap();
    let config = config.replace("127.0.0.1:1\"", &format!("127.0.0.1:{port}\""));
    fs::write(rig.config(), config.replace("grace: 2s", "")).unwrap();
    let child = rig.start();
    assert_eq!(rig.stop(child), 0);
    assert_eq!(
        rig.restored().into_values().last(),
        Some(lines(0..10).into_bytes())
    );
}

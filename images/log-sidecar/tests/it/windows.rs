//! Reads a short time window of a long archive, and counts what is downloaded.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use testing::server::{Server, respond};

use crate::harness::Rig;
use crate::reading::{errors, printed};

/// Minutes of a day. All times are minutes since the beginning of the archive.
const DAY: i64 = 24 * 60;

/// The content of a read-only S3, in which the test chooses the upload times.
#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, (Vec<u8>, Timestamp)>,
    /// Keys of objects in GLACIER.
    cold: BTreeSet<String>,
    /// Number of reads of objects with lines, whole or in part.
    downloads: usize,
}

fn at(minute: i64) -> Timestamp {
    "2024-03-01T00:00:00Z".parse::<Timestamp>().unwrap() + SignedDuration::from_mins(minute)
}

/// One line every ten minutes.
fn log(minutes: Range<i64>) -> String {
    minutes
        .step_by(10)
        .map(|minute| format!("{} {}\n", at(minute), "x".repeat(80)))
        .collect()
}

/// Saves a log, and serves its objects as if each was uploaded after its newest line, but not before `first_upload`.
fn archive(text: &str, has_dates: bool, first_upload: i64) -> (Rig, Arc<Mutex<Bucket>>) {
    let (prefix, keys) = if has_dates {
        ("logs/dt={date}", "date-from: lines")
    } else {
        ("logs", "")
    };
    let writer = Rig::new("cut: {raw: 1KiB}").with_store_prefix(prefix);
    fs::write(
        writer.config(),
        fs::read_to_string(writer.config()).unwrap() + keys,
    )
    .unwrap();
    writer.write("app.log", text);
    writer.drain();

    let mut objects: Vec<_> = writer.objects().into_iter().collect();
    objects.sort_by_key(|(key, _)| key.rsplit('/').next().map(str::to_owned));
    let mut bucket = Bucket::default();
    let mut uploaded = at(first_upload);
    for (key, object) in objects {
        let text = String::from_utf8(zstd::decode_all(&object[..]).unwrap_or_default()).unwrap();
        uploaded = text
            .lines()
            .filter_map(|line| line.get(..20)?.parse().ok())
            .fold(uploaded, Timestamp::max);
        bucket.objects.insert(key, (object, uploaded));
    }

    let bucket = Arc::new(Mutex::new(bucket));
    let reader = Rig::s3(
        &format!("http://{}", serve(Arc::clone(&bucket)).address),
        "bucket",
        "",
    );
    let config = fs::read_to_string(reader.config()).unwrap();
    fs::write(
        reader.config(),
        config.replace("bucket/logs", &format!("bucket/{prefix}")) + keys,
    )
    .unwrap();
    (reader, bucket)
}

fn serve(bucket: Arc<Mutex<Bucket>>) -> Server {
    Server::streaming(move |request, client| {
        let mut bucket = bucket.lock();
        if request.path.contains("list-type") {
            let mut entries = String::new();
            for (key, (object, uploaded)) in &bucket.objects {
                let size = object.len();
                entries += &format!(
                    "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{uploaded}</LastModified></Contents>"
                );
            }
            return respond(
                client,
                200,
                "",
                format!("<ListBucketResult>{entries}</ListBucketResult>"),
            );
        }

        let key = request.path["/bucket/".len()..].replace("%3D", "=");
        if bucket.cold.contains(&key) {
            return respond(client, 403, "", "<Code>InvalidObjectState</Code>");
        }
        bucket.downloads += usize::from(!key.contains("/seal"));
        let (object, _) = &bucket.objects[&key];
        let headers = "ETag: \"1\"\r\nLast-Modified: Tue, 01 Jan 2030 00:00:00 GMT\r\n";
        if request.header("range").is_none() {
            return respond(client, 200, headers, object);
        }
        // The range of a label covers these small objects entirely.
        let size = object.len();
        respond(
            client,
            206,
            &format!("{headers}Content-Range: bytes 0-{}/{size}\r\n", size - 1),
            object,
        )
    })
}

/// Runs a command for the ten minutes from `since`.
#[track_caller]
fn window(rig: &Rig, command: &[&str], since: i64) -> String {
    let limits = [
        "--since",
        &at(since).to_string(),
        "--until",
        &at(since + 10).to_string(),
    ];
    printed(rig, &[command, &limits].concat())
}

/// Asserts that at most a tenth of the objects were read since the last call.
#[track_caller]
fn assert_few_downloads(bucket: &Mutex<Bucket>) {
    let mut bucket = bucket.lock();
    let total = bucket
        .objects
        .keys()
        .filter(|key| !key.contains("/seal"))
        .count();
    let downloads = std::mem::take(&mut bucket.downloads);
    println!("downloaded {downloads} of {total}");
    assert!(downloads * 10 <= total);
}

/// Hides the timelines, as if an older version had saved the objects.
fn forget_timelines(bucket: &Mutex<Bucket>) {
    for (object, _) in bucket.lock().objects.values_mut() {
        let name = memchr::memmem::rfind(object, b"timeline").unwrap();
        object[name] = b'_';
    }
}

#[test]
fn ten_minutes_of_thirty_days_download_at_most_a_tenth() {
    for has_dates in [true, false] {
        let (rig, bucket) = archive(&log(0..30 * DAY), has_dates, 0);
        let search = |command: &[&str]| {
            for since in [DAY + 600, 15 * DAY - 10, 29 * DAY] {
                assert_eq!(window(&rig, command, since), log(since..since + 10));
                assert_few_downloads(&bucket);
            }
        };
        search(&["cat"]);
        forget_timelines(&bucket);
        search(&["cat", "--ordered"]);
    }
}

#[test]
fn skipping_objects_changes_no_output() {
    testing::needs::debug_build();
    let trace = |lines| "\tat org.example.Main.main(Main.java:1)\n".repeat(lines);
    let two_clocks: String = (0..12)
        .map(|minute| log(700..701) + &log(4 * DAY + minute..4 * DAY + minute + 1))
        .collect();
    let text = [
        log(0..610),
        trace(90),
        log(610..3 * DAY),
        log(605..606),
        trace(30),
        log(3 * DAY..4 * DAY),
        two_clocks,
        format!("{} {}\n", at(801), "long".repeat(900)),
        log(4 * DAY..5 * DAY),
        log(DAY..DAY + 300),
        log(5 * DAY..6 * DAY),
    ]
    .concat();
    for (has_dates, first_upload) in [(false, 0), (true, 0), (false, 7 * DAY)] {
        let (rig, bucket) = archive(&text, has_dates, first_upload);
        let search_in = |rig: &Rig| {
            [600, 610, 700, 800, DAY + 100, 3 * DAY].map(|since| window(rig, &["cat"], since))
        };
        let found = search_in(&rig);
        assert!(found[0].contains(&log(605..606)));
        // The second trace lies between the minute 605 and the third day.
        let expected = log(700..701) + &trace(30) + &log(700..701).repeat(12);
        assert_eq!(found[2], expected);

        let large = rig.beside().with_variable("TEST_LARGE_ARCHIVE", "1");
        fs::copy(rig.config(), large.config()).unwrap();
        assert_eq!(found, search_in(&large), "{has_dates} {first_upload}");

        forget_timelines(&bucket);
        assert_eq!(found, search_in(&rig), "{has_dates} {first_upload}");
    }
}

#[test]
fn lines_that_were_uploaded_late_are_found() {
    for has_dates in [true, false] {
        let (rig, _) = archive(&log(0..7 * DAY), has_dates, 6 * DAY);
        for since in [0, DAY - 10, 3 * DAY, 5 * DAY + 600] {
            assert_eq!(window(&rig, &["cat"], since), log(since..since + 10));
        }
    }
}

#[test]
fn an_old_line_among_later_ones_is_found() {
    for (has_dates, first_upload, written, command) in [
        (false, 0, DAY - 10, &["cat"][..]),
        (false, 0, 4 * DAY, &["cat"]),
        (false, 4 * DAY, 4 * DAY - 300, &["cat"]),
        (true, 0, 3 * DAY, &["cat"]),
        (false, 0, 3 * DAY, &["cat"]),
        (false, 0, 3 * DAY, &["cat", "--times", "rfc3339"]),
        (false, 0, DAY - 10, &["cat", "--ordered"]),
    ] {
        let text = log(0..written) + &log(5..6) + &log(written..4 * DAY);
        let (rig, _) = archive(&text, has_dates, first_upload);
        assert_eq!(
            window(&rig, command, 0),
            log(0..1) + &log(5..6),
            "{written}"
        );
    }
}

#[test]
fn cold_objects_before_the_window_are_not_read() {
    let (rig, bucket) = archive(&log(0..4 * DAY), true, 0);
    let mut content = bucket.lock();
    content.cold = content
        .objects
        .keys()
        .filter(|key| key.contains("2024-03-01"))
        .cloned()
        .collect();
    drop(content);
    assert_eq!(window(&rig, &["cat"], 3 * DAY), log(3 * DAY..3 * DAY + 10));
    assert!(!rig.run(&["cat"]).status.success());
}

#[test]
fn a_missing_object_is_damage_unless_it_came_before_the_window() {
    testing::needs::debug_build();
    for (first_upload, is_large) in [(0, false), (DAY, false), (0, true)] {
        let (mut rig, bucket) = archive(&log(0..DAY), false, first_upload);
        if is_large {
            rig = rig.with_variable("TEST_LARGE_ARCHIVE", "1");
        }
        let assert_damage = |since| {
            let output = rig.run(&["cat", "--since", &at(since).to_string()]);
            assert_eq!(output.status.code(), Some(1), "{}", errors(&output));
        };
        bucket.lock().objects.pop_first();
        assert_eq!(window(&rig, &["cat"], 600), log(600..610));
        assert_damage(10);

        let key = bucket.lock().objects.keys().nth(10).cloned();
        bucket.lock().objects.remove(&key.unwrap());
        assert_damage(600);
    }
}

#[test]
fn restore_writes_the_lines_of_a_window_and_export_its_objects() {
    let (rig, _) = archive(&log(0..DAY), false, 0);
    for (command, expected) in [("restore", log(620..630)), ("export", log(600..700))] {
        let dir = rig.path(command);
        let args = [command, dir.to_str().unwrap()];
        assert!(window(&rig, &args, -60).ends_with("=0\n"));
        assert!(window(&rig, &args, 620).ends_with("=1\n"));
        let texts: Vec<_> = fs::read_dir(dir.join("web"))
            .unwrap()
            .map(|file| fs::read_to_string(file.unwrap().path()).unwrap())
            .collect();
        assert_eq!(texts, [expected]);
    }
}

#[test]
fn a_known_zone_needs_no_margin() {
    let local = |minutes| log(minutes).replace('Z', "");
    let (rig, bucket) = archive(&local(0..15 * DAY), false, 16 * DAY);
    assert_eq!(
        window(&rig, &["cat", "--zone", "+02:00"], 5 * DAY),
        local(5 * DAY + 120..5 * DAY + 130)
    );
    // The 52 hours alone are 31 objects.
    assert!(bucket.lock().downloads < 28);
}

#[test]
fn a_cold_object_fails_only_a_window_that_is_near() {
    let (rig, bucket) = archive(&log(0..6 * DAY), true, 0);
    let key = bucket.lock().objects.keys().last().cloned().unwrap();
    bucket.lock().cold.insert(key.clone());
    for (until, code, expected) in [(10, 0, log(0..10)), (6 * DAY, 69, String::new())] {
        let output = rig.run(&["cat", "--until", &at(until).to_string()]);
        assert_eq!(output.status.code(), Some(code));
        assert!(errors(&output).contains(&key), "{output:?}");
        assert_eq!(output.stdout, expected.as_bytes());
    }
}

#[test]
fn a_copied_archive_gives_the_lines_of_the_original() {
    let text = "INFO:root:booked\n".repeat(500);
    let copied = Timestamp::now().duration_since(at(0)).as_mins() + 9 * DAY;
    let (rig, _) = archive(&text, false, copied);
    let now = (Timestamp::now() + SignedDuration::from_secs(1)).to_string();
    for times in ["auto", "upload"] {
        assert_eq!(
            printed(
                &rig,
                &["cat", "--times", times, "--since", "1h", "--until", &now]
            ),
            text
        );
        assert_eq!(window(&rig, &["cat", "--times", times], copied), "");
    }
}

#[test]
fn a_line_that_is_ahead_of_its_upload_is_found() {
    let (rig, bucket) = archive(&log(0..DAY), false, 0);
    for (_, uploaded) in bucket.lock().objects.values_mut() {
        *uploaded -= SignedDuration::from_hours(5);
    }
    assert_eq!(window(&rig, &["cat"], 600), log(600..610));
}

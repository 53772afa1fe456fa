//! Tests the ring buffer, log filters, the expiry of temporary levels, and log rotation.

use super::ring::Next;
use super::*;

fn logging(filter: &str, ring_bytes: usize) -> Logging {
    // `tracing` keeps one highest level for the process. While it knows only one logger, it takes that level from the
    // thread that changes a filter, which may have no logger. That would switch off the events of tests beside it.
    static SECOND_LOGGER: OnceLock<Dispatch> = OnceLock::new();
    SECOND_LOGGER.get_or_init(|| Dispatch::new(Registry::default()));

    let options = Options {
        level: filter,
        format: LogFormat::Plain,
        no_color: false,
        ring_bytes,
        has_foreign_lines: false,
    };
    // The log goes to `/dev/null`, so that it does not clutter the output of the test.
    let logging = Logging::new(&options, parse_filter(filter).unwrap()).unwrap();
    logging.to_file(Path::new("/dev/null")).unwrap();
    logging
}

fn messages(logging: &Logging, tail: usize, filter: Option<&str>) -> Vec<String> {
    let mut cursor = logging
        .ring
        .tail(tail, filter.map(|text| text.parse().unwrap()));
    let mut all = Vec::new();
    while let Next::Line(line) = logging.ring.next(&mut cursor) {
        let line: serde_json::Value = serde_json::from_str(&line).unwrap();
        all.push(line["message"].as_str().unwrap().to_owned());
    }
    all
}

#[test]
fn the_ring_is_read_by_tail_and_filter() {
    let logging = logging("debug", 1 << 20);
    tracing::dispatcher::with_default(&logging.dispatch(), || {
        tracing::info!(target: "a", "one");
        tracing::debug!(target: "b", "two");
        tracing::warn!(target: "a", "three");
        tracing::trace!(target: "a", "never");
    });
    assert_eq!(messages(&logging, 9, None), ["one", "two", "three"]);
    assert_eq!(messages(&logging, 2, None), ["two", "three"]);
    assert_eq!(messages(&logging, 0, None), [""; 0]);
    assert_eq!(messages(&logging, 2, Some("info")), ["one", "three"]);
    assert_eq!(messages(&logging, 9, Some("b=debug")), ["two"]);
    assert_eq!(logging.ring.events()[1], ("warn", 1));
}

#[test]
fn a_slow_reader_gets_the_number_of_dropped_lines() {
    let logging = logging("info", 4096);
    let mut cursor = logging.ring.tail(0, None);
    let mut written = 0;
    let mut read = 0;
    let mut lost = 0;
    tracing::dispatcher::with_default(&logging.dispatch(), || {
        for number in 0..1000 {
            tracing::info!(number, "line");
            written += 1;
        }
        tracing::info!(padding = "x".repeat(5000), "too long");
        written += 1;
    });
    loop {
        match logging.ring.next(&mut cursor) {
            Next::Line(line) => {
                assert!(line.len() < 1024);
                read += 1;
            }
            Next::Dropped(count) => lost += count,
            Next::Idle => break,
        }
    }
    assert!(lost > 900, "{lost}");
    assert_eq!(read + lost, written);
}

#[test]
fn stepping_changes_only_the_general_level() {
    let cases = [
        ("info", 1, "debug"),
        ("info,hyper=warn", -1, "warn,hyper=warn"),
        ("trace", 1, "trace"),
        ("off", -1, "off"),
        ("hyper=warn", 1, "warn,hyper=warn"),
    ];
    for (from, step, to) in cases {
        assert_eq!(stepped(from, step), to, "{from} {step}");
        assert!(parse_filter(to).is_ok(), "{to}");
    }
}

#[test]
fn empty_filters_and_unknown_levels_are_refused() {
    for good in ["info", "INFO", "info,hyper=warn", "a::b=trace", "off"] {
        assert!(parse_filter(good).is_ok(), "{good}");
    }
    for bad in ["", "loud", "info,loud", "hyper=loud", "info,"] {
        assert!(parse_filter(bad).is_err(), "{bad}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_temporary_log_level_expires() {
    let logging = logging("info", 4096);
    let expiry = async {
        logging
            .set_level("debug", Some(Duration::from_mins(10)))
            .unwrap();
        tokio::time::sleep(Duration::from_secs(599)).await;
        assert_eq!(
            logging.level(),
            ("debug".to_owned(), Some(Duration::from_secs(1)))
        );
        logging
            .set_level("trace", Some(Duration::from_mins(1)))
            .unwrap();
        tokio::time::sleep(Duration::from_secs(59)).await;
        assert_eq!(
            logging.level().0,
            "trace",
            "a new time replaces the old one"
        );
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(logging.level(), ("info".to_owned(), None));
        assert!(
            logging
                .set_level("debug", Some(Duration::from_hours(25)))
                .is_err()
        );
        assert!(logging.set_level("nonsense", None).is_err());
        assert_eq!(logging.level().0, "info");
    };
    tokio::select! {
        () = logging.expire() => {}
        () = expiry => {}
    }
}

#[test]
fn a_rotated_log_file_is_reopened() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    let old = directory.path().join("log.1");
    let logging = logging("info", 4096);
    logging.to_file(&path).unwrap();
    let say = |text: &str| {
        tracing::dispatcher::with_default(&logging.dispatch(), || tracing::info!("{text}"));
    };
    say("first");
    std::fs::rename(&path, &old).unwrap();
    say("second");
    logging.reopen().unwrap();
    say("third");
    logging.output.flush(Duration::from_secs(20));
    let old = std::fs::read_to_string(&old).unwrap();
    let new = std::fs::read_to_string(&path).unwrap();
    assert!(old.contains("first") && old.contains("second") && !old.contains("third"));
    assert!(new.contains("third") && !new.contains("second"));
}

//! Reads an archive in a real store with other programs: DuckDB, `zstdcat` and `zcat`.

use std::fs::{self, File};
use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use testing::python::{self, checked};
use testing::{Rng, child, seaweed};

use crate::harness::{Rig, assert_same};

const PAGE: &str = include_str!("../../../../docs/log-sidecar/reading.md");
const READER: &str = include_str!("in_place/read.py");

const DAYS: [&str; 3] = ["2024-02-28", "2024-02-29", "2024-03-01"];
const RECORDS_PER_DAY: usize = 200;
/// Size of the buffer of a C program that writes to a file.
const BUFFER_BYTES: usize = 4096;
/// The application is quiet for several times `cut.age` while the last line of its log has no end.
const QUIET: Duration = Duration::from_millis(200);

#[test]
fn duckdb_counts_each_record_once_and_counts_the_parts_of_a_split_record() {
    let Some(programs) = python::programs(python::DUCKDB) else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let Some((_store, port)) = seaweed::start(dir.path()) else {
        return;
    };
    let endpoint = format!("http://127.0.0.1:{port}");
    thread::scope(|scope| {
        scope.spawn(|| save_and_read(&programs, &endpoint, "zstd", "zstdcat"));
        scope.spawn(|| save_and_read(&programs, &endpoint, "gzip", "zcat"));
    });
}

#[test]
fn all_queries_of_the_manual_work_with_a_probe_object_and_broken_lines() {
    let rig = Rig::new("layout: lines").with_store_prefix("dt={date}");
    fs::write(
        rig.config(),
        fs::read_to_string(rig.config()).unwrap() + "date-from: lines",
    )
    .unwrap();
    let text = "{\"id\":1}\n2026/01/31 12:00:00 [notice] a, \"b\n\"id\":2}\n{\"id\":3}\r\n";
    rig.write("app.log", text);
    rig.drain();
    // The test of the store leaves this object if the credentials may not delete it.
    fs::create_dir_all(rig.path("store/.probe")).unwrap();
    fs::write(rig.path("store/.probe/1-1"), "").unwrap();

    let queries = PAGE.split("```sql\n").skip(1).map(|block| {
        block
            .split_once("```")
            .unwrap()
            .0
            .replace("s3://my-bucket/shop/prod", "store")
    });
    let lines: Vec<_> = text.lines().map(|line| [line]).collect();
    for packages in [python::DUCKDB, "duckdb==1.5.1"] {
        let Some(programs) = python::programs(packages) else {
            return;
        };
        let mut reader = child::command(
            programs.join("python"),
            &["-c", include_str!("in_place/query.py")],
        );
        reader
            .current_dir(rig.path(""))
            .args(queries.clone())
            .arg("SELECT line FROM 'day.parquet'");
        let output = checked(&mut reader).unwrap_or_else(|error| panic!("{error}"));
        let rows: Value = serde_json::from_slice(&output.stdout).unwrap();
        let expected = json!([[["2026-01-31", 2, 2, 2]], [["2026-01-31", 4]], [[4]], lines]);
        assert_eq!(rows, expected, "{packages}");
    }
}

fn save_and_read(programs: &Path, endpoint: &str, compression: &str, decompressor: &str) {
    let keys =
        format!("layout: lines\ndate-from: lines\ncompression: {compression}\ncut: {{age: 50ms}}");
    let rig = Rig::s3(endpoint, "bucket", &keys);
    rig.configure("*.log*");
    let dir = format!("s3://bucket/{compression}");
    let config = fs::read_to_string(rig.config()).unwrap();
    let config = config.replace("s3://bucket/logs", &format!("{dir}/dt={{date}}"));
    fs::write(rig.config(), config).unwrap();
    let written = save_with_faults(&rig) + &save_split_record(&rig);

    let query = query_of_manual().replace("s3://my-bucket/shop/prod", &dir);
    let objects = rig.path("objects");
    let mut reader = child::command(programs.join("python"), &["-c", READER]);
    reader.args([endpoint, &dir, &query]).arg(&objects);
    reader.env("AWS_EC2_METADATA_DISABLED", "true");
    let output = checked(&mut reader).unwrap_or_else(|error| panic!("{error}"));
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_counts(&found["rows"]);
    let has_seal = found["keys"].to_string().contains("/seal");
    assert!(has_seal, "the readers have met no seal: {found:#}");

    let mut decompress = testing::needs::command(decompressor);
    let output = checked(decompress.stdin(File::open(objects).unwrap())).unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_same(&sorted(&text), &sorted(&written), decompressor);
}

/// Checks the rows of the query: the day, and the numbers of records, of ids and of broken lines.
fn assert_counts(rows: &Value) {
    let rows: Vec<(String, usize, usize, usize)> = serde_json::from_value(rows.clone()).unwrap();
    let days_with_records: Vec<_> = rows
        .iter()
        .filter(|(_, records, ..)| *records > 0)
        .map(|(day, records, ids, _)| (day.as_str(), *records, *ids))
        .collect();
    let expected = [
        (DAYS[0], RECORDS_PER_DAY, RECORDS_PER_DAY),
        (DAYS[1], RECORDS_PER_DAY, RECORDS_PER_DAY),
        (DAYS[2], RECORDS_PER_DAY + 2, RECORDS_PER_DAY + 2),
    ];
    assert_eq!(days_with_records, expected);

    // The first part has no timestamp, so it may be saved under the day on which it was written.
    let broken_lines: usize = rows.iter().map(|(.., broken_lines)| broken_lines).sum();
    assert_eq!(broken_lines, 2, "{rows:?}");
}

/// Writes the records of all days through a buffer, while the log is rotated and log-sidecar is killed.
/// Returns all records.
fn save_with_faults(rig: &Rig) -> String {
    let mut rng = Rng::from_environment();
    let text = records(&mut rng);
    let mut written = 0;
    let mut process = rig.start();
    for round in 0.. {
        let Some(block) = text.get(written..written + BUFFER_BYTES) else {
            break;
        };
        rig.write("app.log", block);
        written += block.len();
        let whole_lines = text[..written].rfind('\n').unwrap() + 1;

        if round % 2 == 0 {
            rig.until_saved(whole_lines as u64);
            #[expect(clippy::disallowed_methods, reason = "the log must be quiet")]
            thread::sleep(QUIET);
        } else {
            // The kill comes before, during or after the upload of this block.
            #[expect(clippy::disallowed_methods, reason = "chooses a random moment")]
            thread::sleep(Duration::from_millis(rng.draw() % 150));
            process.kill();
            process = rig.start();
        }

        if round % 3 == 2 {
            // A rotation saves an incomplete line as it is, so the application ends its line first.
            let rest_of_line = text[written..].split_inclusive('\n').next().unwrap();
            rig.write("app.log", rest_of_line);
            written += rest_of_line.len();
            let rotated = rig.logs().join(format!("app.log.{round}"));
            fs::rename(rig.logs().join("app.log"), rotated).unwrap();
        }
    }
    rig.write("app.log", &text[written..]);
    assert_eq!(rig.stop(process), 0);
    text
}

/// Shuts log-sidecar down while the second of three records is half written. Returns the three records.
fn save_split_record(rig: &Rig) -> String {
    let record = |id: &str| json!({"id": id, "time": format!("{}T13:00:00Z", DAYS[2])});
    let text = format!(
        "{}\n{}\n{}\n",
        record("before"),
        record("split"),
        record("after")
    );

    let (first_part, second_part) = text.split_at(text.find("split").unwrap());
    for part in [first_part, second_part] {
        let process = rig.start();
        rig.write("app.log", part);
        assert_eq!(rig.stop(process), 0);
    }
    text
}

/// JSON lines of different lengths, each with its own `id`.
fn records(rng: &mut Rng) -> String {
    let mut text = String::new();
    for id in 0..DAYS.len() * RECORDS_PER_DAY {
        let time = format!("{}T12:00:00Z", DAYS[id / RECORDS_PER_DAY]);
        let record = json!({"id": id, "time": time, "text": "x".repeat(rng.below(16))});
        text += &format!("{record}\n");
    }
    text
}

fn query_of_manual() -> &'static str {
    let (_, rest) = PAGE.split_once("```sql\n").unwrap();
    rest.split_once("```").unwrap().0
}

fn sorted(text: &str) -> String {
    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    lines.sort_unstable();
    lines.concat()
}

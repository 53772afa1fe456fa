//! log-sidecar with a backlog in many files, and an S3 store.

use std::fs::{self, File};
use std::io::Write;

use anyhow::{Result, ensure};
use e2e::docker::docker;
use e2e::metrics::value_of;
use e2e::wait;
use testing::http;
use testing::rng::Rng;

use super::DONE_WITHIN;
use super::project::Project;

const LARGE_FILES: usize = 10;
/// A large file repeats its lines this often. The repetitions are too far apart to help the compression.
const REPETITIONS: usize = 10;
const REPEATED_BYTES: usize = 8_000_000;
const SMALL_FILES: usize = 1_000;
const SMALL_BYTES: usize = 4_000;

const COMPOSE: &str = r#"
services:
  pod:
    extends: {file: recipes/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::9641"]
  log-sidecar:
    extends: {file: recipes/sidecars/log-sidecar.yml, service: log-sidecar}
    environment: {AWS_ACCESS_KEY_ID: any, AWS_SECRET_ACCESS_KEY: any}
    volumes: [".:/etc/log-sidecar:ro", "./logs:/logs:ro", /var/lib/log-sidecar]
    depends_on: {store: {condition: service_healthy}}
  store:
    extends: {file: recipes/log-saver.yml, service: store}
volumes: {store: {}}
"#;
const CONFIG: &str = r#"
logs: [{stream: web, path: "/logs/*.log"}]
store: {url: "s3://logs/web", endpoint: "http://store:8333"}
cut: {age: 1s}
"#;

/// The usual input is one web server's log that is read at full speed, or 100 active files. Here ten such logs and
/// 1,000 small files wait at once. A large log has 80 MB instead of the benchmark's 400 MB, because `cut.raw` limits
/// an object to 64 MiB, and further bytes only take time.
#[test]
fn saves_ten_times_the_logs() -> Result<()> {
    let project = Project::new(COMPOSE, &[("log-sidecar.yml", CONFIG)])?;
    let written_bytes = write_logs(&project)? as f64;

    project.run(&["log-sidecar"], || {
        let probe = project.compose.address("pod", 9641)?;
        let saved_bytes = wait::until("all logs to be saved", DONE_WITHIN, || {
            let page = http::get(probe, "/metrics")?.text();
            Ok(value_of(&page, "log_sidecar_saved_bytes_total")
                .filter(|&bytes| bytes >= written_bytes))
        })?;
        ensure!(saved_bytes == written_bytes, "some lines were saved twice");

        let container = project.compose.container("log-sidecar")?;
        docker(&["exec", &container, "/log-sidecar", "verify"]).map(drop)
    })
}

/// Writes all logs, and returns their total size.
fn write_logs(project: &Project) -> Result<u64> {
    let mut rng = Rng::from_environment();
    let repeated_lines = access_log(&mut rng, REPEATED_BYTES);
    fs::create_dir(project.path("logs"))?;

    let mut bytes = 0;
    for number in 0..LARGE_FILES + SMALL_FILES {
        let mut file = File::create(project.path(format!("logs/{number}.log")))?;
        // Files that begin alike would count as copies of one log.
        file.write_all(access_log(&mut rng, SMALL_BYTES).as_bytes())?;
        if number < LARGE_FILES {
            file.write_all(repeated_lines.repeat(REPETITIONS).as_bytes())?;
        }
        bytes += file.metadata()?.len();
    }
    Ok(bytes)
}

/// Random lines in the format of a web server, with at least this many bytes.
fn access_log(rng: &mut Rng, bytes: usize) -> String {
    let mut lines = String::new();
    while lines.len() < bytes {
        let host = rng.below(256);
        let item = rng.below(1 << 30);
        let size = rng.below(100_000);
        lines += &format!(
            "10.0.0.{host} - - [01/Jan/2026:00:00:00 +0000] \"GET /items/{item} HTTP/1.1\" 200 {size} \"-\" \"curl/8.5.0\"\n"
        );
    }
    lines
}

//! Keeps everything on which users of released versions rely.

use testing::offered::Offered;

const PROGRAM: &str = env!("CARGO_BIN_EXE_log-sidecar");

#[test]
fn keys_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_keys("--config", "log-sidecar.yml");
    offered.add_schema("log-sidecar");
    offered.compare("keys.txt");
}

#[test]
fn responses_offered_by_released_versions() {
    let mut offered = Offered::new(PROGRAM);
    offered.add_exit(
        "the configuration file is missing",
        &["check", "--config", "/nowhere"],
    );
    offered.add_exit(
        "no process answers the health check",
        &["healthcheck", "--probe-addr", "127.0.0.1:1"],
    );

    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    std::fs::create_dir(path("logs")).unwrap();
    std::fs::write(path("logs/app.log"), "one\ntwo\n").unwrap();
    let file = path("log-sidecar.yml");
    let text = format!(
        "logs: [{{stream: web, path: \"{}/*.log*\"}}]\nstore: {{url: \"file://{}\"}}\n",
        path("logs"),
        path("store")
    );
    std::fs::write(&file, text).unwrap();

    for command in ["drain", "probe", "status", "ls", "cat", "verify"] {
        let when = format!("{command} is content");
        let output = offered.add_exit(&when, &[command, "--json", "--config", &file]);
        offered.add_json_lines(command, &output.stdout);
    }
    let kept = ["prune", "--keep", "90d", "--json", "--config", &file];
    let output = offered.add_exit("prune is content", &kept);
    offered.add_json_lines("prune", &output.stdout);
    let other = path("restored");
    let output = offered.add_exit(
        "restore is content",
        &["restore", &other, "--json", "--config", &file],
    );
    offered.add_json_lines("restore", &output.stdout);

    let lost = std::fs::read_dir(path("store"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.is_dir())
        .unwrap();
    std::fs::remove_dir_all(lost).unwrap();
    offered.add_exit("verify misses objects", &["verify", "--config", &file]);

    std::fs::write(
        &file,
        "logs: [{stream: web, path: \"/nowhere/*.log\"}]\n\
         store: {url: \"s3://bucket\", endpoint: \"http://127.0.0.1:1\"}\n",
    )
    .unwrap();
    offered.add_exit("the store does not answer", &["ls", "--config", &file]);
    offered.compare("answers.txt");
}

//! Tests `--store`, beside the equivalent file. The tests in containers save a real `/logs`.

use std::fs;
use std::process::Output;

use testing::child;

const BINARY: &str = env!("CARGO_BIN_EXE_log-sidecar");

fn with_store(url: &str, arguments: &[&str]) -> Output {
    let mut command = child::command(BINARY, arguments);
    command.env("LOG_SIDECAR_STORE", url).output().unwrap()
}

fn printed(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_flag_reads_what_the_equivalent_file_has_saved_and_prunes_no_neighbour() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().display();
    let [prod, staging] = ["", "/staging"].map(|it| format!("file://{root}/a \"shop\" #1{it}"));
    for (name, url) in [("prod", &prod), ("staging", &staging)] {
        fs::create_dir_all(dir.path().join(name).join("web")).unwrap();
        fs::write(
            dir.path().join(name).join("web/output-a.log"),
            format!("{name}\n"),
        )
        .unwrap();
        let state = format!("--state-dir={root}/journal-{name}");
        let text = printed(with_store(url, &["check", &state]));
        let file = format!("{root}/{name}.yml");
        let text = text.replace("\"/logs/", &format!("\"{root}/{name}/")) + "cut: {idle: 1ms}\n";
        fs::write(&file, text).unwrap();
        printed(
            child::image(BINARY, &["drain", "--config", &file])
                .output()
                .unwrap(),
        );
    }

    assert_eq!(printed(with_store(&staging, &["cat"])), "staging\n");
    let keys = printed(with_store(&staging, &["ls"]));
    assert!(keys.contains("dt=") && keys.contains("/logs/"), "{keys}");

    let prune = ["prune", "--keep=1ms", "--dry-run"];
    let of_file = child::command(BINARY, &prune)
        .arg(format!("--config={root}/prod.yml"))
        .output();
    assert!(!printed(of_file.unwrap()).contains("staging"));
    assert!(!printed(with_store(&prod, &prune)).contains("staging"));
}

#[test]
fn a_date_is_added_only_if_the_url_has_none() {
    for (url, expected) in [
        ("s3://bucket", "s3://bucket/dt={date}"),
        ("s3://bucket/shop/", "s3://bucket/shop/dt={date}"),
        ("s3://bucket/{pod}", "s3://bucket/{pod}/dt={date}"),
        (
            "s3://bucket/{year}/{month}/{day}",
            "s3://bucket/{year}/{month}/{day}",
        ),
    ] {
        let text = printed(with_store(url, &["check"]));
        assert!(
            text.contains(&format!("store: {{url: \"{expected}\"}}\n")),
            "{text}"
        );
    }
}

#[test]
fn a_wrong_url_or_a_file_beside_the_flag_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, printed(with_store("s3://bucket", &["check"]))).unwrap();
    let config = format!("--config={}", file.path().display());

    for (url, arguments, expected) in [
        ("s3://bucket", &["check", &config][..], "remove one of them"),
        ("s3://bucket", &["cat", &config], "remove one of them"),
        ("/var/archive", &["check"], "s3://BUCKET/PREFIX"),
        ("s3://", &["check"], "s3://BUCKET/PREFIX"),
        ("s3://key:hunter2@bucket", &["check"], "s3://BUCKET/PREFIX"),
        ("file:///logs/archive", &["check"], "again and again"),
    ] {
        let output = with_store(url, arguments);
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{url}: {message}");
        assert!(
            message.contains("LOG_SIDECAR_STORE") && message.contains(expected),
            "{message}"
        );
        assert!(!message.contains("hunter2"), "{message}");
    }
}

//! Finds the configurations in the baseline's manual that an image rejects.

use std::fs;
use std::path::Path;

use crate::baseline::Manual;
use crate::child;

/// The certificates that the pages name. `check` reads them.
const CERTIFICATES: [&str; 4] = ["ca.crt", "tls.crt", "cert.pem", "clients.pem"];
const KEYS: [&str; 2] = ["tls.key", "key.pem"];
/// The other files that the pages name, with a valid content.
const FILES: [(&str, &str); 9] = [
    ("password", "a long enough secret"),
    ("token", "a-long-enough-secret"),
    ("peer-secret", "a long enough secret"),
    ("tokens", "admin a-long-enough-secret"),
    ("rules.yml", "rules: []"),
    ("kafka.yml", "rules: []"),
    ("scripts/map.sh", ""),
    ("ref/genome.fa", ""),
    ("stats.yml", "mappings: []"),
];
/// The directories of those files in a container.
const DIRECTORIES: [&str; 4] = [
    "/run/secrets/redis/",
    "/etc/workqueue-worker/",
    "/etc/leader-elector/",
    "/api/token",
];

/// Runs `check` for each YAML block that configures the image, and describes the failures.
pub(super) fn rejected(manual: &Manual, image: &str, program: &Path) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path());

    let mut checked = 0;
    let mut failures = Vec::new();
    for (page, text) in manual.pages() {
        for rest in text.split("```yaml\n").skip(1) {
            let (block, _) = rest.split_once("```").unwrap();
            let Some(mut file) = complete_file(image, block) else {
                continue;
            };
            for directory in DIRECTORIES {
                let (_, name) = directory.rsplit_once('/').unwrap();
                file = file.replace(directory, name);
            }
            fs::write(dir.path().join("printed.yml"), &file).unwrap();

            let mut check = child::command(program, &["--config=printed.yml", "check"]);
            let output = check
                .env("POD_NAME", "app-0")
                .env("POD_NAMESPACE", "shop")
                .current_dir(&dir)
                .output()
                .unwrap();
            checked += 1;
            if !output.status.success() {
                let error = String::from_utf8_lossy(&output.stderr);
                failures.push(format!("rejected in {page}:\n{file}{error}"));
            }
        }
    }
    assert!(checked > 0, "no block of the manual configures {image}");
    failures
}

/// Returns `None` if the block configures another program. A block that shows only some keys gets the required ones.
fn complete_file(image: &str, block: &str) -> Option<String> {
    let has = |key: &str| format!("\n{block}").contains(&format!("\n{key}:"));
    let has_any = |keys: &[&str]| keys.iter().any(|key| has(key));
    let with = |key: &str, value: &str| match has(key) {
        true => block.to_owned(),
        false => format!("{block}{key}: {value}\n"),
    };
    let file = match image {
        "ambassador-proxy" if block.contains("\n  listen:") => block.to_owned(),
        "container-init" if has("stop") => block.to_owned(),
        "leader-elector" if has_any(&["http", "mode"]) => match has("peers-dns") {
            true => block.to_owned(),
            false => with("backend", "single"),
        },
        "log-sidecar" if has("logs") => with("store", "{url: 'file:///store'}"),
        "metrics-adapter" if has_any(&["inputs", "modules", "web"]) => {
            with("inputs", "[{type: statsd, udp: ':9125'}]")
        }
        "scatter-gather" if has("routes") => block.to_owned(),
        "scatter-gather" if has("merge") => {
            let merge = block.replace('\n', "\n  ");
            format!(
                "routes:\n- path: /\n  shards: 2\n  leaf: {{url: 'http://leaf-{{shard}}/'}}\n  {merge}"
            )
        }
        "workqueue-worker" if has_any(&["stages", "notify", "blobs"]) => {
            with("stages", "{a: {run: [cat]}}")
        }
        _ => return None,
    };
    Some(file)
}

fn write_files(dir: &Path) {
    for (name, text) in FILES {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let mut openssl = child::command("openssl", &["req", "-x509", "-newkey", "ed25519", "-noenc"]);
    openssl.args([
        "-subj",
        "/CN=test",
        "-keyout",
        KEYS[0],
        "-out",
        CERTIFICATES[0],
    ]);
    crate::python::checked(openssl.current_dir(dir)).unwrap();
    for names in [&CERTIFICATES[..], &KEYS] {
        for name in &names[1..] {
            fs::copy(dir.join(names[0]), dir.join(name)).unwrap();
        }
    }
}

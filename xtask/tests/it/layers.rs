//! Which part of the tree may depend on which.

use crate::{files, images, read};

/// Cores of the images: they make decisions, and get time and random numbers as arguments.
const PURE: [&str; 25] = [
    "images/ambassador-proxy/crates/cache-pools/src",
    "images/ambassador-proxy/crates/cache-protocol/src",
    "images/workqueue-worker/crates/command-quoting/src",
    "images/scatter-gather/crates/gathering/src",
    "images/workqueue-worker/crates/queue/src",
    "images/leader-elector/crates/raft-leases/src/bootstrap",
    "images/leader-elector/crates/raft-leases/src/codec",
    "images/leader-elector/crates/raft-leases/src/election",
    "images/leader-elector/crates/raft-leases/src/membership",
    "images/leader-elector/crates/raft-leases/src/pods",
    "images/leader-elector/crates/raft-leases/src/replica",
    "images/log-sidecar/crates/redaction/src",
    "crates/retry-policy/src",
    "crates/timestamps/src",
    "images/ambassador-proxy/crates/routing/src",
    "images/metrics-adapter/crates/statsd/src/graphite",
    "images/metrics-adapter/crates/statsd/src/lib",
    "images/metrics-adapter/crates/statsd/src/mapping",
    "images/metrics-adapter/crates/statsd/src/samples",
    "images/log-sidecar/crates/tailing/src",
    "images/leader-elector/src/agent/leases",
    "images/leader-elector/src/campaign/machine",
    "images/leader-elector/src/leader_label/plan",
    "images/metrics-adapter/crates/jmx-rules/src",
    "images/metrics-adapter/crates/otlp/src",
];

/// Names that a core must not use: runtimes, clocks and sources of random numbers.
const IMPURE: [&str; 7] = [
    "tokio",
    "Instant::now",
    "SystemTime::now",
    "Boottime::now",
    "getrandom",
    "RandomState",
    "rand::",
];

/// Modules that may read the environment, beside `config`. They pass it on to a child process.
const READERS: [&str; 2] = [
    "images/container-init/src/environment.rs",
    "images/workqueue-worker/src/exec.rs",
];

/// Modules that may build a tokio runtime.
const BUILD_RUNTIMES: [&str; 1] = ["crates/resource-limits/src/blocking.rs"];

fn sources() -> impl Iterator<Item = String> {
    files().into_iter().filter(|path| path.ends_with(".rs"))
}

/// The lines of a file without comments, with their numbers.
fn code(path: &str) -> Vec<(usize, String)> {
    let text = read(path);
    text.lines()
        .enumerate()
        .filter(|(_, line)| !line.trim_start().starts_with("//"))
        .map(|(at, line)| (at + 1, line.to_owned()))
        .collect()
}

#[test]
fn nothing_depends_on_an_image() {
    let images = images();
    for path in files().iter().filter(|path| path.ends_with("/Cargo.toml")) {
        let own = path
            .strip_prefix("images/")
            .and_then(|rest| rest.split('/').next());
        if own.is_none() && !path.starts_with("crates/") && !path.starts_with("tests/testing/") {
            continue;
        }
        for image in images.iter().filter(|image| Some(image.as_str()) != own) {
            let depends = |line: &str| {
                line.strip_prefix(image.as_str())
                    .is_some_and(|rest| rest.starts_with(['.', ' ']))
            };
            assert!(
                !read(path).lines().any(depends),
                "{path} depends on {image}"
            );
        }
    }
}

#[test]
fn every_crate_has_a_description() {
    for path in files().iter().filter(|path| path.ends_with("/Cargo.toml")) {
        assert!(read(path).contains("\ndescription = \""), "{path}");
    }
}

#[test]
fn every_shared_crate_is_part_of_an_image() {
    let arguments = "tree --offline --edges=normal,build --prefix=none --format={p}";
    let mut tree = testing::needs::command(env!("CARGO"));
    tree.current_dir(crate::root())
        .args(arguments.split(' '))
        .args(images().iter().map(|image| format!("--package={image}")));
    let shipped = String::from_utf8(tree.output().unwrap().stdout).unwrap();

    for path in files().iter().filter(|path| path.starts_with("crates/")) {
        if let Some(dir) = path.strip_suffix("/Cargo.toml") {
            let is_shipped = shipped.contains(&format!("/{dir})"));
            assert!(is_shipped, "no image uses {dir}; move it to tests/");
        }
    }
}

#[test]
fn a_crate_beside_an_image_serves_only_that_image() {
    let files = files();
    let manifests = || files.iter().filter(|path| path.ends_with("/Cargo.toml"));
    for manifest in manifests() {
        let Some((image, rest)) = manifest.split_once("/crates/") else {
            continue;
        };
        let dependency = format!("\n{}", rest.replace("/Cargo.toml", ".workspace"));
        let others = manifests().filter(|path| !path.starts_with(image));
        for path in others.filter(|path| *path != "bench/Cargo.toml") {
            assert!(
                !read(path).contains(&dependency),
                "{path} depends on {manifest}; move that crate to crates/"
            );
        }
    }
}

#[test]
fn cores_have_no_runtime_no_clock_and_no_random_source() {
    for core in PURE {
        let within = |path: &String| {
            path.strip_prefix(core)
                .is_some_and(|rest| rest == ".rs" || rest.starts_with('/'))
        };
        let of_core: Vec<String> = sources().filter(within).collect();
        assert!(!of_core.is_empty(), "{core} is gone");
        let is_test = |path: &&String| path.contains("/tests") || path.contains("/simulation");
        for path in of_core.iter().filter(|path| !is_test(path)) {
            for (at, line) in code(path) {
                let found = IMPURE.iter().find(|word| line.contains(**word));
                assert_eq!(found, None, "{path}:{at}: {line}");
            }
        }
    }
}

#[test]
fn only_configuration_reads_the_environment() {
    let is_in_image =
        |path: &String| path.starts_with("images/") && path.split('/').nth(2) == Some("src");
    let of_images = sources().filter(is_in_image);
    for path in of_images.filter(|path| !path.contains("/src/config")) {
        for (at, line) in code(&path) {
            assert!(
                !line.contains("env::var") || READERS.contains(&path.as_str()),
                "{path}:{at}: {line}"
            );
        }
    }
}

#[test]
fn only_two_calls_of_glibc_are_unsafe() {
    let has_unsafe = |path: &String| {
        code(path)
            .into_iter()
            .any(|(_, line)| line.contains("unsafe_code") && !line.contains("#![forbid"))
    };
    let found: Vec<String> = sources()
        .filter(|path| path != file!())
        .filter(has_unsafe)
        .collect();
    assert_eq!(
        found,
        [
            "crates/resolver/src/sources.rs",
            "images/metrics-adapter/src/memory/arena.rs"
        ]
    );
}

#[test]
fn no_product_code_panics_when_a_thread_is_refused() {
    let is_product = |path: &String| {
        let is_test = ["test", "/simulation", "/fake"].map(|part| path.contains(part));
        let is_shipped = path.starts_with("images/") || path.starts_with("crates/");
        is_shipped && path.contains("/src/") && !is_test.contains(&true)
    };
    for path in sources().filter(is_product) {
        let lines = code(&path).into_iter();
        for (at, line) in lines.take_while(|(_, line)| line != "mod tests {") {
            let starts_thread = line.contains("thread::spawn(") || line.contains("scope.spawn(");
            let builds_runtime =
                line.contains("Builder::new_") && !BUILD_RUNTIMES.contains(&&*path);
            assert!(!starts_thread && !builds_runtime, "{path}:{at}: {line}");
        }
    }
}

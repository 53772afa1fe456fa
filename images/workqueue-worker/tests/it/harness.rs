//! Test harness: temporary directories, the binary, and a running queue.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;
use testing::{Child, child, free_address, http, wait};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_workqueue-worker");

/// Variables for an object store on this machine. No request goes to the metadata service of a cloud.
pub(crate) const CREDENTIALS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "any"),
    ("AWS_SECRET_ACCESS_KEY", "any"),
    ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1"),
];

/// A directory with one for inputs and one for outputs.
pub(crate) struct Dir(TempDir);

impl Dir {
    pub(crate) fn new() -> Self {
        let dir = Self(tempfile::tempdir().unwrap());
        fs::create_dir(dir.path("in")).unwrap();
        dir
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// All files of a directory but those of the queue.
    pub(crate) fn files(&self, name: &str) -> BTreeMap<String, String> {
        let (root, mut files) = (self.path(name), BTreeMap::new());
        read_all(&root, &root, &mut files);
        files
    }

    /// `run --each in out FLAGS -- COMMAND`.
    pub(crate) fn each(&self, flags: &[&str], command: &[&str]) -> Command {
        let (input, output) = (self.path("in"), self.path("out"));
        let places = [input.to_str().unwrap(), output.to_str().unwrap()];
        let args = [&["run", "--each"], &places[..], flags, &["--"], command].concat();
        let mut program = program(&args);
        program.env("PATH", "/usr/bin:/bin");
        program
    }
}

fn read_all(root: &Path, dir: &Path, files: &mut BTreeMap<String, String>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            if entry.file_name() != ".workqueue" {
                read_all(root, &path, files);
            }
            continue;
        }
        let name = path
            .strip_prefix(root)
            .unwrap()
            .to_string_lossy()
            .into_owned();
        let content = match fs::read(&path) {
            // Tests poll directories in which files are renamed and deleted.
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => continue,
            other => other.unwrap(),
        };
        files.insert(name, String::from_utf8_lossy(&content).into_owned());
    }
}

/// A command for the binary, with free management ports.
pub(crate) fn program(args: &[&str]) -> Command {
    program_at(Path::new(PROGRAM), args)
}

/// Like [`program`], for another build of the binary.
pub(crate) fn program_at(binary: &Path, args: &[&str]) -> Command {
    let [probe, admin] = [free_address(), free_address()].map(|address| address.to_string());
    let ports = [
        "--probe-addr",
        &probe,
        "--admin-addr",
        &admin,
        "--log-format",
        "json",
    ];
    child::command(binary, &[&ports, args].concat())
}

/// Sends a signed request to an S3 server. `path` begins with the bucket.
pub(crate) fn call_store(store: SocketAddr, method: &str, path: &str, text: &str) {
    let output = testing::needs::command("curl")
        .args(["--silent", "--fail-with-body", "--noproxy", "*"])
        .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "any:any"])
        .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
        .args(["--header", "content-type: text/plain"])
        .args(["--request", method, "--data-binary", text])
        .arg(format!("http://{store}/{path}"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// The last line of what was printed, and the exit code.
pub(crate) fn summary(output: &Output) -> (String, Option<i32>) {
    let text = String::from_utf8_lossy(&output.stdout);
    (
        text.lines().last().unwrap_or_default().to_owned(),
        output.status.code(),
    )
}

/// Checks that standard error has a text.
#[track_caller]
pub(crate) fn assert_says(output: &Output, text: &str) {
    assert!(
        String::from_utf8_lossy(&output.stderr).contains(text),
        "{output:?}"
    );
}

/// A queue with a pipeline.
pub(crate) struct Served {
    pub(crate) dir: Dir,
    pub(crate) env: Vec<(&'static str, &'static str)>,
    pub(crate) at: SocketAddr,
}

impl Served {
    pub(crate) fn new(pipeline: &str) -> Self {
        let dir = Dir::new();
        dir.write("pipeline.yaml", pipeline);
        Self {
            dir,
            env: Vec::new(),
            at: free_address(),
        }
    }

    /// Starts `run`, `serve` or `work`, with a state of its own if it has a name.
    pub(crate) fn start(&self, role: &str, state: &str, flags: &[&str]) -> Child {
        let [config, state] = ["pipeline.yaml", state].map(|it| self.dir.path(it));
        let (listen, url) = (self.at.to_string(), self.url());
        let [config, state] = [&config, &state].map(|path| path.to_str().unwrap());
        let mut args = vec![role, "--state", state];
        match role {
            "work" => args.extend(["--url", &url]),
            _ => args.extend(["--config", config, "--listen", &listen]),
        }
        args.extend(flags);
        let mut program = program(&args);
        program
            .env("PATH", "/usr/bin:/bin")
            .envs(self.env.iter().copied());
        let child = Child::start(program);
        if role != "work" {
            wait::until("the queue is served", || {
                http::get(self.at, "/v1/status").is_ok()
            });
        }
        child
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.at)
    }

    /// Runs `submit` for a file or directory in `dir`.
    pub(crate) fn submit(&self, name: &str, flags: &[&str]) -> Output {
        self.ask(&[&["submit", self.dir.path(name).to_str().unwrap()], flags].concat())
    }

    /// Waits until so many items of all stages are in a state.
    pub(crate) fn until_count(&self, state: &str, count: usize) {
        wait::until(&format!("{count} items are {state}"), || {
            self.items()
                .values()
                .filter(|item| item["state"] == state)
                .count()
                == count
        });
    }

    /// Runs a client command.
    pub(crate) fn ask(&self, args: &[&str]) -> Output {
        program(&[args, &["--url", &self.url()]].concat())
            .output()
            .unwrap()
    }

    /// Gets a JSON document from the queue's API.
    pub(crate) fn get(&self, name: &str) -> Value {
        let response = http::get(self.at, &format!("/v1/{name}")).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        response.json()
    }

    /// All items by their ids.
    pub(crate) fn items(&self) -> BTreeMap<String, Value> {
        let found = self.get("items")["items"].clone();
        found
            .as_array()
            .unwrap()
            .iter()
            .map(|item| (item["id"].as_str().unwrap().to_owned(), item.clone()))
            .collect()
    }
}

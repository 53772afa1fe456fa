//! Puts a marker into every URL setting of an image, and searches the image's output for the marker.
//!
//! The cases are in `images/IMAGE/tests/url-settings.txt`, and those of all images in `url_secrets/common.txt`. A case
//! is a paragraph with these lines:
//!
//! - `settings:` the flags and keys that the case covers. `no-url:` lists those that only seem to take a URL.
//! - `args:` the command line, or `flags:` to extend the image's usual one. `env:` has `NAME=VALUE` pairs. In `args:`,
//!   `%20` is a space within a word.
//! - `file:` the content of `config.yml` in the working directory `$DIR`, and `item:` that of `in/item`.
//! - `get:` a path to request from `$LISTEN`, or `then:` a command of the image that makes it use the URL.
//! - `after:` a log text that must appear before that command runs.
//! - `until:` a log text that shows the use of the URL, if no HTTP request reaches its server.
//! - `kind: webhook` if the path is a secret.
//!
//! `$URL` stands for a URL without its scheme, `$SERVER` for its bare address, and `$LISTEN` and `$ADMIN` for the
//! addresses of the image. `$BUCKET` is `$URL` with the name of a bucket as its host, and `$PROGRAM` is the binary.

mod settings;

use std::fs;
use std::net::Shutdown;
use std::path::Path;

use super::{Instance, Subject};
use crate::server::{Server, respond};
use crate::{Child, child, free_address, http, needs, wait};

const MARKER: &str = "marker7f3a";
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// One paragraph of a list of URL settings.
struct Case(String);

/// How the server behind a URL fails. Errors are the usual way for a URL to reach a log.
#[derive(Clone, Copy)]
enum Failure {
    Status,
    Disconnect,
}

/// The result of one run of an image.
struct Run {
    /// Whether the image has used the URL, instead of refusing it.
    is_accepted: bool,
    output: String,
}

/// Each flag or key whose name or description suggests a URL has a case.
///
/// # Panics
/// A setting is not listed.
pub fn every_url_setting_is_listed(subject: &Subject) {
    let mut missing = settings::with_urls(&subject.program, &Path::new(ROOT).join("schemas"));
    assert!(missing.contains("--replicate"), "{missing:?}");
    for case in cases(subject) {
        for name in case.words("settings").chain(case.words("no-url")) {
            missing.remove(name);
        }
    }
    assert!(
        missing.is_empty(),
        "add these to the image's tests/url-settings.txt: {missing:?}"
    );
}

/// No log line, error, endpoint or support bundle shows the user information or a query value of a URL, or the path of
/// a webhook.
///
/// # Panics
/// The marker is shown, or a case does not work even without a secret.
pub fn secrets_in_urls_are_not_shown(subject: &Subject) {
    let mut problems = Vec::new();
    for case in cases(subject) {
        let Some(settings) = case.value("settings") else {
            continue;
        };
        let path = if case.value("kind") == Some("webhook") {
            MARKER
        } else {
            ""
        };
        let urls = [
            format!("{MARKER}:{MARKER}@$SERVER/{path}"),
            format!("$SERVER/{path}?v={MARKER}"),
        ];
        let runs = case.run_all(subject, &urls);
        let is_working = runs.iter().any(|run| run.is_accepted)
            || case.run(subject, "$SERVER", Failure::Status).is_accepted;
        if !is_working {
            problems.push(format!("{settings} is never used: {}", runs[0].output));
        }
        for run in &runs {
            let leak = run.output.lines().find(|line| line.contains(MARKER));
            problems.extend(leak.map(|line| format!("{settings} is shown: {line}")));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

fn cases(subject: &Subject) -> Vec<Case> {
    let image = subject.program.file_name().unwrap().display();
    let common = fs::read_to_string(format!(
        "{ROOT}/tests/testing/src/conformance/url_secrets/common.txt"
    ));
    let own = fs::read_to_string(format!("{ROOT}/images/{image}/tests/url-settings.txt"));
    let all = format!("{}\n{}", common.unwrap(), own.unwrap_or_default());
    all.split("\n\n").map(|it| Case(it.to_owned())).collect()
}

// === impl Case ===

impl Case {
    fn value(&self, name: &str) -> Option<&str> {
        self.0
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn words(&self, name: &str) -> impl Iterator<Item = &str> {
        self.value(name).unwrap_or_default().split_whitespace()
    }

    /// Tries each URL with each failure. The runs are concurrent, because a support bundle waits for a profile.
    fn run_all(&self, subject: &Subject, urls: &[String]) -> Vec<Run> {
        std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for url in urls {
                for failure in [Failure::Status, Failure::Disconnect] {
                    threads.push(scope.spawn(move || self.run(subject, url, failure)));
                }
            }
            threads.into_iter().map(|it| it.join().unwrap()).collect()
        })
    }

    fn run(&self, subject: &Subject, url: &str, failure: Failure) -> Run {
        let server = Server::streaming(move |_, stream| match failure {
            Failure::Status => respond(stream, 403, "", ""),
            Failure::Disconnect => stream.shutdown(Shutdown::Both),
        });
        let instance = subject.instance();
        let listen = free_address();
        // The URL of a bucket has no query: a `?` is part of the objects' names.
        let bucket = url.split('?').next().unwrap().replace("$SERVER", "bucket");
        let text = self
            .0
            .replace("$URL", url)
            .replace("$BUCKET", &bucket)
            .replace("$PROGRAM", instance.program.to_str().unwrap())
            .replace("$DIR", instance.dir.path().to_str().unwrap())
            .replace("$SERVER", &server.address.to_string())
            .replace("$LISTEN", &listen.to_string())
            .replace("$ADMIN", &instance.admin.to_string());
        let case = Self(text);
        let mut child = case.start(&instance);

        let mut output = String::new();
        let has_logged = |child: &Child, text| child.log().iter().any(|line| line.contains(text));
        let is_used = |child: &Child| {
            server.requests() > 0 || case.value("until").is_some_and(|it| has_logged(child, it))
        };
        wait::until(&format!("the image uses or refuses {}", case.0), || {
            if let Some(path) = case.value("get")
                && let Ok(response) = http::get(listen, path)
            {
                output += &response.text();
            }
            if let Some(words) = case.value("then")
                && case.value("after").is_none_or(|it| has_logged(&child, it))
            {
                output += &run_command(&instance, words);
            }
            is_used(&child) || !child.is_running()
        });
        let is_accepted = is_used(&child);

        output += &management_output(&instance);
        if child.is_running() {
            child.kill();
        }
        output += &child.log().join("\n");
        Run {
            is_accepted,
            output,
        }
    }

    fn start(&self, instance: &Instance) -> Child {
        let dir = instance.dir.path();
        fs::write(
            dir.join("config.yml"),
            self.value("file").unwrap_or_default(),
        )
        .unwrap();
        fs::create_dir(dir.join("in")).unwrap();
        fs::write(
            dir.join("in/item"),
            format!("{}\n", self.value("item").unwrap_or("text")),
        )
        .unwrap();

        let mut command = match self.value("args") {
            Some(_) => {
                let words = self.words("args").map(|word| word.replace("%20", " "));
                child::command(&instance.program, &words.collect::<Vec<_>>())
            }
            None => instance.command_with(&self.words("flags").collect::<Vec<_>>()),
        };
        let image = instance.program.file_name().unwrap().to_string_lossy();
        let prefix = image.to_uppercase().replace('-', "_");
        command
            .current_dir(dir)
            .env(format!("{prefix}_LOG"), "trace")
            .env(format!("{prefix}_PROBE_ADDR"), instance.probe.to_string())
            .env(format!("{prefix}_ADMIN_ADDR"), instance.admin.to_string())
            .envs(self.words("env").filter_map(|pair| pair.split_once('=')));
        Child::start(command)
    }
}

fn run_command(instance: &Instance, words: &str) -> String {
    let words: Vec<&str> = words.split_whitespace().collect();
    let output = child::command(&instance.program, &words)
        .current_dir(&instance.dir)
        .output()
        .unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// The unpacked support bundle and the responses of all other endpoints, as long as the process runs.
fn management_output(instance: &Instance) -> String {
    let mut output = run_command(
        instance,
        &format!(
            "ctl support-bundle -o bundle.tgz --url http://{}",
            instance.admin
        ),
    );
    let bundle = needs::command("tar")
        .args(["-xzOf", "bundle.tgz"])
        .current_dir(&instance.dir)
        .output()
        .unwrap();
    output += &String::from_utf8_lossy(&bundle.stdout);

    let Ok(index) = http::get(instance.admin, "/mgmt/v1") else {
        return output;
    };
    assert!(output.contains("build_info{"), "{output}");
    for endpoint in index.json()["endpoints"].as_array().unwrap() {
        let path = endpoint["path"].as_str().unwrap();
        // The bundle has the slow endpoints, and the overview would query the processes of other tests.
        let is_skipped = ["/pod", "/profile", "/threads"]
            .iter()
            .any(|it| path.contains(it));
        if !is_skipped && let Ok(response) = http::get(instance.admin, &format!("{path}?verbose")) {
            output += &String::from_utf8_lossy(&response.body);
            output.push('\n');
        }
    }
    output
}

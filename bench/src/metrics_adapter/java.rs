//! Starts a JVM with beans, and the JDK's own client that reads them as a scrape does. Both are
//! compiled for each run, from the sources that the image's tests use.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;
use testing::Child;

use crate::machine::{find, list};
use crate::{Bench, child, root, until};

/// Time limit from the start of the JVM until all beans are registered.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// A running JVM with generated beans. Each bean has 8 attributes.
pub(super) struct Beans {
    pub(super) child: Child,
    /// Port of the JVM's RMI registry.
    pub(super) port: u16,
    classes: PathBuf,
}

// === impl Beans ===

impl Beans {
    /// Compiles the sources, starts a JVM and waits until all beans are registered.
    pub(super) fn start(bench: &Bench, count: usize) -> Result<Self> {
        let classes = bench.dir().join("classes");
        let sources = root().join("images/metrics-adapter/tests/java");
        let mut javac = Command::new(find("javac")?);
        javac.arg("-nowarn").arg("-d").arg(&classes);
        child::run(javac.args(["Beans.java", "Client.java"].map(|name| sources.join(name))))?;
        let arguments = format!("-cp {} Beans --port 0 --beans {count}", classes.display());
        let rest = &bench.layout.rest;
        let mut child = child::start(&find("java")?, &arguments, rest, bench.dir());
        let port = until("the JVM to register its beans", READY_WITHIN, || {
            child::ensure_running(&mut child)?;
            let log = child.log();
            Ok(log
                .iter()
                .find_map(|line| line.strip_prefix("ready ")?.parse().ok()))
        })?;

        Ok(Self {
            child,
            port,
            classes,
        })
    }

    /// Runs the JDK's client for some rounds, on the cores of the program under test. Returns an
    /// object for each round, with `ms`, `since_start_ms`, `cpu_ms`, `rss_kib` and `attributes`.
    /// The client requests the list of a bean's attributes only once, as metrics-adapter does.
    pub(super) fn client(&self, bench: &Bench, rounds: usize) -> Result<Vec<Value>> {
        let mut client = Command::new("setpriv");
        client
            .args([
                "--pdeathsig",
                "KILL",
                "taskset",
                "-c",
                &list(&bench.layout.tested),
            ])
            .arg(find("java")?)
            .arg("-cp")
            .arg(&self.classes)
            .args(["Client", &format!("127.0.0.1:{}", self.port)])
            .args(["--rounds", &rounds.to_string()])
            .arg("--cache-infos");
        let text = child::run(&mut client)?;
        text.lines()
            .map(serde_json::from_str)
            .collect::<Result<_, _>>()
            .with_context(|| {
                format!("the JDK's client must print lines of JSON, but printed: {text}")
            })
    }
}

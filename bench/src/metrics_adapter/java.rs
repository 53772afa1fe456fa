//! Starts a Java application whose beans are exported by metrics-adapter or by the agent of
//! `jmx_exporter`. The application is compiled from the source that the image's tests use.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use testing::{Child, free_port};

use super::programs::{ANY_PORTS, count, scrape};
use crate::machine::find;
use crate::usage::Memory;
use crate::{Bench, Program, child, root, until, usage, write_file};

/// Number of attributes of each bean.
pub(super) const ATTRIBUTES: usize = 8;
/// Time limit from the start of the JVM until all beans are registered.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// The rules of both exporters: one series for each attribute of the generated beans.
const RULES: &str = r#"includeObjectNames: ["load:*"]
rules:
- pattern: load<type=Generated, name=bean-(\d+)><>(\w+)
  name: bench_value
  labels: {bean: "$1", attr: "$2"}
  type: GAUGE
"#;

/// A running JVM with generated beans, and their exporter.
pub(super) struct Application {
    jvm: Child,
    /// metrics-adapter; `None` if the agent runs inside the JVM.
    sidecar: Option<Child>,
    /// Port of `/metrics`.
    port: u16,
    beans: usize,
}

// === impl Application ===

impl Application {
    /// Compiles the application, for all later starts.
    pub(super) fn compile(bench: &Bench) -> Result<()> {
        let mut javac = Command::new(find("javac")?);
        javac.args(["-nowarn", "-d", "classes"]);
        javac.arg(root().join("images/metrics-adapter/tests/java/Beans.java"));
        child::run(javac.current_dir(bench.dir())).map(drop)
    }

    /// Starts a JVM and its exporter: a binary of the image, or the agent's jar.
    pub(super) fn start(bench: &Bench, exporter: &Program, beans: usize) -> Result<Self> {
        let port = free_port();
        let rules = bench.dir().join("rules.yml");
        if !exporter.is_image {
            write_file(&rules, RULES)?;
            let jar = exporter.path.display();
            let agent = format!("-javaagent:{jar}=127.0.0.1:{port}:rules.yml");
            let jvm = start_jvm(bench, &[agent], beans)?;
            return Ok(Self {
                jvm,
                sidecar: None,
                port,
                beans,
            });
        }

        let jmx_port = free_port();
        let jvm = start_jvm(bench, &remote_options(jmx_port), beans)?;
        write_file(&rules, format!("hostPort: 127.0.0.1:{jmx_port}\n{RULES}"))?;
        let arguments = format!("{ANY_PORTS} jmx_exporter 127.0.0.1:{port} rules.yml");
        let mut sidecar = child::start(&exporter.path, &arguments, &bench.layout.all, bench.dir());
        child::await_listening(&mut sidecar, port)?;
        Ok(Self {
            jvm,
            sidecar: Some(sidecar),
            port,
            beans,
        })
    }

    /// Requests `/metrics`, and checks that the response has every attribute.
    pub(super) fn scrape(&self) -> Result<()> {
        let page = scrape(self.port, self.sidecar.as_ref().unwrap_or(&self.jvm))?;
        let found = count(&page, "bench_value{");
        let attributes = self.beans * ATTRIBUTES;
        ensure!(
            found == attributes,
            "/metrics has {found} of the JVM's {attributes} attributes"
        );
        Ok(())
    }

    /// CPU time of the JVM and the sidecar so far. It includes compiler threads that have exited.
    pub(super) fn cpu(&self) -> Result<Duration> {
        self.pids().map(usage::cpu_since_start).sum()
    }

    /// Peak memory of the JVM plus that of the sidecar.
    pub(super) fn peak_memory(&self) -> Result<Memory> {
        self.pids().map(Memory::peak_of).sum()
    }

    fn pids(&self) -> impl Iterator<Item = i32> {
        let processes = self.sidecar.iter().chain([&self.jvm]);
        processes.map(|process| process.pid().as_raw())
    }
}

/// The options with which a JVM serves JMX on a loopback port.
fn remote_options(port: u16) -> [String; 6] {
    const PREFIX: &str = "-Dcom.sun.management.jmxremote";
    [
        format!("{PREFIX}.port={port}"),
        format!("{PREFIX}.rmi.port={port}"),
        format!("{PREFIX}.host=127.0.0.1"),
        format!("{PREFIX}.authenticate=false"),
        format!("{PREFIX}.ssl=false"),
        "-Djava.rmi.server.hostname=127.0.0.1".to_owned(),
    ]
}

/// Starts a JVM, and waits until all beans are registered.
fn start_jvm(bench: &Bench, options: &[String], beans: usize) -> Result<Child> {
    let cores = &bench.layout.all;
    let mut command = child::command(&find("java")?, "-Xmx512m -cp classes", cores, bench.dir());
    command.args(options);
    command.args(["Beans", "--beans", &beans.to_string()]);

    let mut jvm = Child::start(command);
    until("the JVM to register its beans", READY_WITHIN, || {
        child::ensure_running(&mut jvm)?;
        let is_ready = jvm.log().iter().any(|line| line.starts_with("ready "));
        Ok(is_ready.then_some(()))
    })?;
    Ok(jvm)
}

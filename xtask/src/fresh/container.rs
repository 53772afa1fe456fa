//! An unprivileged container of Debian 13 that has only Rust, a C compiler and a clone of this repository.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::docker::{docker, has_image};

use crate::process::{command, output_of, run_quietly};
use crate::{setup, stand_ins};

const IMAGE: &str = "stand-in/fresh:trixie";
const PACKAGES: [&str; 4] = ["apt", "ca-certificates", "gcc", "libc6-dev"];
/// A volume with the clone and cargo's downloads. `/tmp` stays on the container's own file system.
const HOME: &str = "/home/user";
const CLONE: &str = "/home/user/clone";
/// The container trusts the CAs of this machine, because a proxy may lie between them and the registries.
const CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// After this time the container removes itself, even if a command hangs or xtask was interrupted.
const LIFETIME: Duration = Duration::from_secs(3 * 3600);

/// The container is removed when this value is dropped.
pub(super) struct Container {
    id: String,
}

#[derive(Clone, Copy)]
pub(super) enum User {
    Ordinary,
    Root,
}

impl User {
    fn ids(self) -> &'static str {
        match self {
            Self::Ordinary => "1000:1000",
            Self::Root => "0:0",
        }
    }
}

impl Container {
    pub(super) fn start() -> Result<Self> {
        setup::for_docker()?;
        if !has_image(IMAGE) {
            setup::for_stand_ins()?;
            stand_ins::import(IMAGE, "trixie", &PACKAGES, &[], &[])?;
        }

        let toolchain = output_of("rustc", &["--print", "sysroot"])?;
        let mut options = vec![
            format!("--volume={toolchain}:/opt/rust:ro"),
            format!("--volume={HOME}"),
            format!("--workdir={CLONE}"),
            format!("--env=HOME={HOME}"),
            "--env=PATH=/opt/rust/bin:/usr/local/bin:/usr/sbin:/usr/bin".to_owned(),
        ];
        if Path::new(CA_BUNDLE).exists() {
            options.push(format!("--volume={CA_BUNDLE}:/opt/ca.crt:ro"));
            options.extend(
                ["CARGO_HTTP_CAINFO", "PIP_CERT"].map(|name| format!("--env={name}=/opt/ca.crt")),
            );
        }
        let seconds = LIFETIME.as_secs().to_string();
        let mut arguments = vec!["run", "--detach", "--rm"];
        arguments.extend(options.iter().map(String::as_str));
        // `sleep` as PID 1 reaps no orphans, which is common in development containers.
        arguments.extend([IMAGE, "sleep", &seconds]);
        let container = Self {
            id: docker(&arguments)?,
        };

        let staging = tempfile::tempdir()?;
        let clone = staging.path().join("clone");
        run_quietly(command("git", &["clone", "."]).arg(&clone))?;
        container.copy(&clone, HOME)?;
        container.give_home_to(User::Ordinary)?;
        Ok(container)
    }

    /// Lets root go on with the ordinary user's build. This machine's nextest saves the time to compile one.
    pub(super) fn prepare_for_root(&self) -> Result<()> {
        if let Some(nextest) = testing::needs::find("cargo-nextest") {
            self.copy(&nextest.canonicalize()?, "/usr/local/bin/")?;
        }
        self.give_home_to(User::Root)
    }

    /// Runs a shell command in the clone. Prints and returns the lines of its standard output.
    pub(super) fn run(&self, user: User, script: &str) -> Result<Vec<String>> {
        let mut exec = command("docker", &["exec", "--user", user.ids(), &self.id]);
        exec.args(["sh", "-c", script]).stdout(Stdio::piped());
        let mut child = exec.spawn().context("cannot start `docker exec`")?;

        let mut lines = Vec::new();
        for line in BufReader::new(child.stdout.take().expect("piped above")).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            println!("{line}");
            lines.push(line);
        }
        let status = child.wait()?;
        ensure!(status.success(), "`{script}` failed: {status}");
        Ok(lines)
    }

    fn copy(&self, from: &Path, to: &str) -> Result<()> {
        docker(&["cp", &from.to_string_lossy(), &format!("{}:{to}", self.id)]).map(drop)
    }

    fn give_home_to(&self, user: User) -> Result<()> {
        self.run(User::Root, &format!("chown -R {} {HOME}", user.ids()))
            .map(drop)
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if let Err(error) = docker(&["rm", "--force", "--volumes", &self.id]) {
            println!("the container could not be removed: {error:#}");
        }
    }
}

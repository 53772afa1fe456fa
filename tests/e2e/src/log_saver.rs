//! The recipe `log-saver`: starts it, lets the web server write logs, and reads what was saved.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testing::http;

use crate::compose::Compose;
use crate::docker::docker;
use crate::wait;

/// Longest wait until a line of a log is saved.
const SAVED_WITHIN: Duration = Duration::from_secs(60);

/// The running recipe.
pub struct LogSaver {
    /// The containers. They are removed when the value is dropped.
    pub compose: Compose,
    web: SocketAddr,
}

// === impl LogSaver ===

impl LogSaver {
    /// Starts the recipe and waits until all containers are healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start() -> Result<Self> {
        let compose = Compose::start("log-saver")?;
        let web = compose.address("web", 8080)?;
        Ok(Self { compose, web })
    }

    /// Address of the web server on the host.
    #[must_use]
    pub fn web(&self) -> SocketAddr {
        self.web
    }

    /// Address on the host of the sidecar's probes and metrics.
    ///
    /// # Errors
    /// The sidecar is not running.
    pub fn probe(&self) -> Result<SocketAddr> {
        self.compose.address("log-sidecar", 9641)
    }

    /// Sends this many requests to the web server, which logs a line for each of them.
    ///
    /// # Errors
    /// A request fails.
    pub fn request_pages(&self, count: u32) -> Result<()> {
        for number in 0..count {
            let response = http::get(self.web, &format!("/page/{number}"))?;
            ensure!(
                response.status == 200,
                "GET /page/{number} to the web server returned status {}",
                response.status
            );
        }
        Ok(())
    }

    /// Everything that the web server has written to its access log, including rotated files.
    ///
    /// # Errors
    /// The web server is not running.
    pub fn written(&self) -> Result<String> {
        // The command fails if the log is rotated meanwhile, because its output would lack a file.
        const ALL: &str = r#"cd /logs && names=$(ls) &&
            cat $(ls access.log.* | sort -t. -k3 -n) access.log && [ "$names" = "$(ls)" ]"#;
        let web = self.compose.container("web")?;
        wait::until("a read between two rotations", SAVED_WITHIN, || {
            Ok(docker(&["exec", &web, "sh", "-c", ALL]).ok())
        })
    }

    /// Runs a command of log-sidecar in its container, and returns what it prints.
    ///
    /// # Errors
    /// The sidecar is not running, or the command fails.
    pub fn command(&self, words: &[&str]) -> Result<String> {
        let container = self.compose.container("log-sidecar")?;
        docker(&[&["exec", &container, "/log-sidecar"], words].concat())
    }

    /// Waits until everything is saved that was written before the call. Returns the result of
    /// `verify --deep`.
    ///
    /// # Errors
    /// Something is missing or saved twice.
    pub fn all_is_saved(&self) -> Result<String> {
        let written = self.written()?;
        wait::until("everything to be saved", SAVED_WITHIN, || {
            // The command fails while the sidecar is starting.
            let saved = self
                .command(&["cat", "--stream", "access"])
                .unwrap_or_default();
            // Lines may have been added since, and the first lines of a new file may be saved
            // before the last ones of the file before it.
            Ok(saved.starts_with(&written).then_some(()))
        })?;

        let verified = self.command(&["verify", "--deep"])?;
        Ok(verified
            .lines()
            .last()
            .context("`log-sidecar verify --deep` printed nothing")?
            .to_owned())
    }

    /// The access log after `restore`, as one text.
    ///
    /// # Errors
    /// The log cannot be restored.
    pub fn restored(&self) -> Result<String> {
        let dir = format!("/logs/.restored-{}", self.written()?.len());
        self.command(&["restore", "--stream", "access", &dir])?;
        let read = format!("cat {dir}/access/*");
        docker(&["exec", &self.compose.container("web")?, "sh", "-c", &read])
            .with_context(|| format!("cannot read the logs that were restored to {dir}"))
    }
}

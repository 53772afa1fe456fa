//! Compares the status of one of our processes with what its application gets.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::retry::{eventually, sample_during, within};
use super::{NOTICED_WITHIN, Reader};

/// Much shorter than the life of a finding, so that a false alarm cannot expire during the wait.
const SETTLED_WITHIN: Duration = Duration::from_secs(15);

pub(super) struct Status<'r> {
    pub(super) reader: &'r Reader,
    /// The container, and the path of the binary in it.
    pub(super) process: &'r str,
}

#[derive(Deserialize)]
struct Report {
    service: Service,
}

#[derive(Deserialize)]
struct Service {
    findings: Vec<Finding>,
}

#[derive(Deserialize)]
struct Finding {
    level: String,
    name: String,
    cause: String,
    remedy: String,
}

// === impl Status ===

impl Status<'_> {
    /// One line for each finding, as in `trouble: NAME: CAUSE; REMEDY`.
    fn findings(&self) -> Result<String> {
        let command = format!("docker exec {} ctl status --json || true", self.process);
        let json = self.reader.run(&command)?;
        let report: Report = serde_json::from_str(&json).context(json)?;
        let lines: Vec<String> = report
            .service
            .findings
            .iter()
            // The small volumes of these tests are in memory.
            .filter(|it| !it.cause.contains("is on a tmpfs"))
            .map(|it| format!("{}: {}: {}; {}", it.level, it.name, it.cause, it.remedy))
            .collect();
        Ok(lines.join("\n"))
    }

    /// Expects a finding that matches `pattern`, in which `...` stands for any text.
    pub(super) fn shows(&self, pattern: &str) -> Result<()> {
        let findings = within(NOTICED_WITHIN, || {
            let findings = self.findings()?;
            let is_found = e2e::guide::has_lines(&findings, &[format!("...{pattern}...")]);
            ensure!(
                is_found,
                "the status of {} lacks `{pattern}`:\n{findings}",
                self.process
            );
            Ok(findings)
        })?;
        println!("{findings}");
        Ok(())
    }

    /// Expects that no finding has `text` during `operation` or at its end. A single sighting is a failure.
    ///
    /// The operation must not pause this container: Docker can hang if it freezes a `docker exec` that is starting.
    pub(super) fn never_shows(
        &self,
        text: &str,
        operation: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let mut readings = sample_during(|| self.findings(), operation)?;
        readings.push(self.findings());
        for reading in readings {
            let findings = reading?;
            ensure!(
                !findings.contains(text),
                "the status of {} has shown `{text}`:\n{findings}",
                self.process
            );
        }
        Ok(())
    }

    /// Waits until no finding has `text`. Findings about past events may remain.
    pub(super) fn clears(&self, text: &str) -> Result<()> {
        within(NOTICED_WITHIN, || {
            let findings = self.findings()?;
            ensure!(
                !findings.contains(text),
                "the status of {} still has `{text}`:\n{findings}",
                self.process
            );
            Ok(())
        })
    }

    pub(super) fn is_ok(&self) -> Result<()> {
        within(SETTLED_WITHIN, || self.expect_no_finding())
    }

    /// Waits for the end of a start.
    pub(super) fn becomes_ok(&self) -> Result<()> {
        eventually(|| self.expect_no_finding())
    }

    fn expect_no_finding(&self) -> Result<()> {
        let findings = self.findings()?;
        ensure!(
            findings.is_empty(),
            "the status of {} is not ok:\n{findings}",
            self.process
        );
        Ok(())
    }
}

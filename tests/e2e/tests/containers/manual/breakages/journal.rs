//! Reads what the clients in `applications/routine` got.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::retry::eventually;

/// The results of all clients, from some moment on.
pub(super) struct Journal {
    path: PathBuf,
    skipped: usize,
}

#[derive(Debug)]
pub(super) struct Entry {
    is_ok: bool,
    /// The ID of the client's container.
    pub(super) host: String,
    /// The result or the error.
    pub(super) detail: String,
}

// === impl Journal ===

impl Journal {
    pub(super) fn whole(path: PathBuf) -> Self {
        Self { path, skipped: 0 }
    }

    /// The part that is not written yet.
    pub(super) fn rest(&self) -> Result<Self> {
        Ok(Self {
            path: self.path.clone(),
            skipped: self.skipped + self.entries()?.len(),
        })
    }

    /// Fails if a client has ever got a wrong result.
    fn entries(&self) -> Result<Vec<Entry>> {
        let text = fs::read_to_string(&self.path)?;
        let (complete, _) = text.rsplit_once('\n').unwrap_or_default();
        let mut entries = Vec::new();
        for line in complete.lines() {
            let (outcome, rest) = line.split_once(' ').context("an outcome")?;
            let (host, detail) = rest.split_once(' ').context("a host")?;
            ensure!(outcome != "wrong", "a client got a wrong result: {detail}");
            entries.push(Entry {
                is_ok: outcome == "ok",
                host: host.to_owned(),
                detail: detail.to_owned(),
            });
        }
        Ok(entries.split_off(self.skipped))
    }

    pub(super) fn successes(&self) -> Result<Vec<Entry>> {
        Ok(self.entries()?.into_iter().filter(|it| it.is_ok).collect())
    }

    pub(super) fn failures(&self) -> Result<Vec<Entry>> {
        Ok(self.entries()?.into_iter().filter(|it| !it.is_ok).collect())
    }

    /// The different results of the successful requests.
    pub(super) fn results(&self) -> Result<BTreeSet<String>> {
        Ok(self.successes()?.into_iter().map(|it| it.detail).collect())
    }

    pub(super) fn expect_no_failure(&self) -> Result<()> {
        let failures = self.failures()?;
        ensure!(failures.is_empty(), "requests have failed: {failures:?}");
        Ok(())
    }

    pub(super) fn wait_for_failure(&self, text: &str) -> Result<()> {
        eventually(|| {
            let failures = self.failures()?;
            let is_found = failures.iter().any(|it| it.detail.contains(text));
            ensure!(
                is_found,
                "no failure has `{text}`; the last is {:?}",
                failures.last()
            );
            Ok(())
        })
    }

    /// Waits until this many containers have had a success.
    pub(super) fn wait_for_hosts(&self, count: usize) -> Result<()> {
        eventually(|| {
            let hosts: BTreeSet<_> = self.successes()?.into_iter().map(|it| it.host).collect();
            ensure!(hosts.len() >= count, "only {hosts:?} have worked");
            Ok(())
        })
    }

    /// Waits for 16 new successes in a row, which is one for each key of a client, and returns the last.
    pub(super) fn wait_for_work(&self) -> Result<Entry> {
        let rest = self.rest()?;
        eventually(|| {
            let mut entries = rest.entries()?;
            let in_a_row = entries.iter().rev().take_while(|it| it.is_ok).count();
            ensure!(
                in_a_row >= 16,
                "the application does not work: {:?}",
                rest.failures()?.last()
            );
            entries.pop().context("an entry")
        })
    }
}

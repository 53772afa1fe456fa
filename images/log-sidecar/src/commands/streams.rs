//! Refuses the names of streams that do not exist, which are mostly misspelt.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use anyhow::Result;
use management::ConfigError;
use management::settings::{Location, one_of};
use tailing::disk::Disk;

use super::StoreCommand;
use crate::config::Config;
use crate::disk::local::Local;
use crate::journal::StateDir;

/// How many known names an error lists.
const NAMED_MAX: usize = 20;

impl StoreCommand<'_> {
    /// Refuses each stream that `--stream` names, unless it is `stored` or this machine saves it.
    pub(super) fn require_streams(&self, stored: &BTreeSet<String>) -> Result<()> {
        for stream in self
            .streams
            .iter()
            .filter(|stream| !stored.contains(*stream))
        {
            require_one_of(stream, &(&local_streams(self.config) | stored))?;
        }
        Ok(())
    }
}

/// The streams that this machine saves, or has saved.
pub(super) fn local_streams(config: &Config) -> BTreeSet<String> {
    let configured_streams = config.logs.iter().filter_map(|logs| logs.only_stream());
    let (files, _) = Local::new(config.logs.clone()).find();
    let file_streams = files.iter().map(|file| &*file.stream);
    // Only the machine that saves the logs has a journal.
    let journal = StateDir::read(&config.state).unwrap_or_default();
    let journal_streams = journal
        .generations
        .values()
        .map(|generation| &*generation.stream);
    configured_streams
        .chain(file_streams)
        .chain(journal_streams)
        .map(str::to_owned)
        .collect()
}

pub(super) fn require_one_of(stream: &str, streams: &BTreeSet<String>) -> Result<()> {
    if streams.contains(stream) {
        return Ok(());
    }
    let place = Location::Flag("stream".to_owned());
    if streams.is_empty() {
        let message = format!("there is no stream {stream}, because nothing was saved yet");
        return Err(ConfigError::message(place, message).into());
    }

    let expected = one_of_nearest(stream, streams);
    Err(ConfigError::new(place, None, stream, expected).into())
}

/// Lists the known names for an error about an unknown one. Of many names, those that begin like `found` are listed.
pub(super) fn one_of_nearest(found: &str, known: &BTreeSet<String>) -> String {
    let mut names: Vec<&str> = known.iter().map(String::as_str).collect();
    let more = names.len().saturating_sub(NAMED_MAX);
    if more > 0 {
        names.sort_by_key(|name| Reverse(shared_beginning(name, found)));
        names.truncate(NAMED_MAX);
    }

    let mut expected = one_of(found, &names);
    if more > 0 {
        expected.push_str(&format!(" ({more} more are not named here)"));
    }
    expected
}

fn shared_beginning(left: &str, right: &str) -> usize {
    left.bytes()
        .zip(right.bytes())
        .take_while(|(left, right)| left == right)
        .count()
}

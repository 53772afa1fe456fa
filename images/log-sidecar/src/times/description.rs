//! Finds the `zone` and the `time-format` that the user has given for a log.
//!
//! An object records the stream and the file name of its log, so these choose the entry of `logs`.

use std::cmp::Reverse;

use jiff::tz::TimeZone;
use tailing::generation::unescaped;
use tailing::key_template::KeyTemplate;
use tailing::timeline::LogName;

use super::LineFormat;
use crate::pattern::Pattern;

/// The keys of a `logs` entry about timestamps. Anything that is missing is detected or assumed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Description {
    pub(crate) zone: Option<TimeZone>,
    pub(crate) format: Option<LineFormat>,
}

static UNDESCRIBED: Description = Description {
    zone: None,
    format: None,
};

/// The descriptions of all entries.
#[derive(Debug, Default)]
pub(crate) struct Descriptions(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    template: KeyTemplate,
    path: Pattern,
    description: Description,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "an earlier entry has the same stream and file names, but another `zone` or `time-format`; give this one its own stream"
)]
pub(crate) struct Ambiguous;

impl Descriptions {
    pub(crate) fn add(
        &mut self,
        stream: &str,
        path: &Pattern,
        description: Description,
    ) -> Result<(), Ambiguous> {
        let template = KeyTemplate::new(stream);
        let is_twin = |other: &&Entry| {
            other.template.literals().eq(template.literals()) && other.path.has_file_names_of(path)
        };
        if self
            .0
            .iter()
            .filter(is_twin)
            .any(|twin| twin.description != description)
        {
            return Err(Ambiguous);
        }
        self.0.push(Entry {
            template,
            path: path.clone(),
            description,
        });
        Ok(())
    }

    /// Among the entries that can have made the stream, the one that spells most of it wins, and then one that matches the file.
    pub(crate) fn of(&self, log: LogName<'_>) -> &Description {
        let file = unescaped(log.file);
        self.0
            .iter()
            .filter(|entry| !entry.template.matches(log.stream).is_empty())
            .min_by_key(|entry| {
                (
                    Reverse(entry.template.literals().map(str::len).sum::<usize>()),
                    !entry.path.matches_file_name(&file),
                )
            })
            .map_or(&UNDESCRIBED, |entry| &entry.description)
    }
}

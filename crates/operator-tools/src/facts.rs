//! The facts that an image reports about its own service, such as its servers and their health.
//!
//! `/mgmt/v1/status` returns the facts as `service`. `ctl status` and the web UI show them in the same way for all
//! images. The texts are human-readable and may change with each version; scripts can rely on the levels.

pub(crate) mod growth;

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use settings::secret::redact_text;

/// The name of the finding about a start that takes long. While an image reports it as a [`Level::Warning`], failing
/// health checks are warnings too.
pub const START_FINDING: &str = "start";

/// Most rows of a table.
const ROWS_MAX: usize = 50;
/// Most characters of a text.
const CHARS_MAX: usize = 400;
/// How many of them come from the end of a longer text.
const END_CHARS: usize = 100;

/// How much attention a fact needs. The most urgent level sorts first.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Work fails or is lost.
    Trouble,
    /// The service works, but an operator should have a look.
    Warning,
    /// Nothing needs to be done.
    #[default]
    Ok,
}

/// Everything that an image reports about its service.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Facts {
    /// The name that distinguishes this service from others of the same image, such as the name of a program. May be
    /// empty.
    pub subject: String,
    /// The most urgent level of all findings and rows.
    pub level: Level,
    /// The problems that need attention, with the most urgent ones first.
    pub findings: Vec<Finding>,
    /// Single facts, in the order in which they are shown.
    pub facts: Vec<Fact>,
    /// Tables, which are shown after the single facts.
    pub tables: Vec<Table>,
    /// Shared by all facts of a process.
    #[serde(skip)]
    pub(crate) growth: Arc<growth::Growth>,
}

/// Declares a counter of lost or folded data. Any increase is a finding for [`event_lifetime`].
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    /// The name of the finding.
    pub name: &'static str,
    /// The level of the finding.
    pub level: Level,
    /// The text after the count, as in `3 spans were lost`.
    pub what: &'static str,
    /// The action that prevents further losses.
    pub remedy: &'static str,
}

impl Loss {
    /// A loss that is a [`Level::Warning`].
    #[must_use]
    pub const fn warning(name: &'static str, what: &'static str, remedy: &'static str) -> Self {
        Self {
            name,
            level: Level::Warning,
            what,
            remedy,
        }
    }

    /// A loss that is [`Level::Trouble`].
    #[must_use]
    pub const fn trouble(name: &'static str, what: &'static str, remedy: &'static str) -> Self {
        Self {
            name,
            level: Level::Trouble,
            what,
            remedy,
        }
    }
}

/// A problem of the service, and what an operator can do about it.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Finding {
    /// Never [`Level::Ok`].
    pub level: Level,
    /// The part that has the problem, in a few words in lower case.
    pub name: String,
    /// What is wrong.
    pub cause: String,
    /// What to do.
    pub remedy: String,
}

/// A named value, such as `restarts: 3`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Fact {
    /// A few words in lower case.
    pub name: String,
    /// The value. If the level is not [`Level::Ok`], it describes the problem.
    pub value: String,
    /// How much attention the fact needs.
    pub level: Level,
}

/// A table with one row for each server, shard or similar part.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Table {
    /// The heading.
    pub title: String,
    /// The columns. The first one names the row.
    pub columns: Vec<Column>,
    /// The rows, with the most urgent ones first.
    pub rows: Vec<Row>,
    /// How many further rows were left out. None of them is more urgent than the last row.
    pub omitted: usize,
}

/// A column of a [`Table`].
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Column {
    /// The heading.
    pub title: String,
    /// Whether the cells are figures, which the web UI aligns to the right.
    pub is_number: bool,
}

/// A row of a [`Table`].
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Row {
    /// How much attention the row needs. If it needs any, a cell gives the reason.
    pub level: Level,
    /// One text for each column.
    pub cells: Vec<String>,
}

// === impl Level ===

impl Level {
    /// The name in JSON and in the log.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Trouble => "trouble",
            Self::Warning => "warning",
            Self::Ok => "ok",
        }
    }

    /// This level if the condition holds, and [`Level::Ok`] otherwise.
    #[must_use]
    pub fn when(self, condition: bool) -> Self {
        if condition { self } else { Self::Ok }
    }
}

// === impl Facts ===

impl Facts {
    /// Names the service in the heading of the web UI.
    pub fn set_subject(&mut self, subject: &str) {
        self.subject = presentable(subject);
    }

    /// Adds a fact that needs no attention.
    pub fn note(&mut self, name: &str, value: &str) {
        self.add(Level::Ok, name, value);
    }

    /// Adds a fact, which is also a finding unless its level is [`Level::Ok`].
    pub fn report(&mut self, level: Level, name: &str, cause: &str, remedy: &str) {
        self.add(level, name, cause);
        if level == Level::Ok {
            return;
        }
        let finding = Finding {
            level,
            name: name.to_owned(),
            cause: presentable(cause),
            remedy: presentable(remedy),
        };
        let position = self.findings.partition_point(|other| other.level <= level);
        self.findings.insert(position, finding);
    }

    /// Adds the total of a loss, unless it is 0.
    pub fn count(&mut self, loss: Loss, total: u64) {
        self.count_with_error(loss, total, "");
    }

    /// Like [`count`](Self::count), for a loss whose last error is known.
    pub fn count_with_error(&mut self, loss: Loss, total: u64, last_error: &str) {
        let level = loss.level.when(self.has_grown(loss.what, total));
        if total > 0 {
            let colon = if last_error.is_empty() { "" } else { ": " };
            self.report(
                level,
                loss.name,
                &format!("{total} {}{colon}{last_error}", loss.what),
                loss.remedy,
            );
        }
    }

    /// Whether a counter has increased within [`event_lifetime`]. Each status must ask, so that the time is known.
    #[must_use]
    pub fn has_grown(&self, counter: &str, total: u64) -> bool {
        self.growth
            .last(counter, total, Instant::now())
            .is_some_and(|at| at.elapsed() < event_lifetime())
    }

    /// Adds a fact. Passwords in URLs are hidden, and a long value is cut.
    fn add(&mut self, level: Level, name: &str, value: &str) {
        self.level = self.level.min(level);
        self.facts.push(Fact {
            name: name.to_owned(),
            value: presentable(value),
            level,
        });
    }

    /// Adds the most urgent rows of a table, unless it has none. Its cells are treated like the value of a fact.
    /// If a row needs attention, the caller must also [`report`](Self::report) a finding that sums up such rows.
    pub fn add_table(&mut self, mut table: Table) {
        // Three passes keep the order within a level, and need less code in each binary than a stable sort.
        let mut rows = Vec::new();
        for level in [Level::Trouble, Level::Warning, Level::Ok] {
            let of_level = table.rows.iter().filter(|row| row.level == level);
            for row in of_level.take(ROWS_MAX - rows.len()) {
                let cells = row.cells.iter().map(|cell| presentable(cell)).collect();
                rows.push(Row { level, cells });
            }
        }
        let Some(most_urgent) = rows.first() else {
            return;
        };

        self.level = self.level.min(most_urgent.level);
        table.omitted = table.rows.len() - rows.len();
        table.rows = rows;
        self.tables.push(table);
    }
}

// === impl Table ===

impl Table {
    /// Creates a table without rows. The columns with texts come before those with figures.
    #[must_use]
    pub fn new(title: &str, text_columns: &[&str], number_columns: &[&str]) -> Self {
        let mut columns = Vec::new();
        for (titles, is_number) in [(text_columns, false), (number_columns, true)] {
            for &title in titles {
                let title = title.to_owned();
                columns.push(Column { title, is_number });
            }
        }
        Self {
            title: title.to_owned(),
            columns,
            ..Self::default()
        }
    }

    /// Adds a row, with one cell for each column.
    pub fn add(&mut self, level: Level, cells: &[&dyn std::fmt::Display]) {
        debug_assert_eq!(cells.len(), self.columns.len());
        let cells = cells.iter().map(ToString::to_string).collect();
        self.rows.push(Row { level, cells });
    }

    /// The number of rows with this level.
    #[must_use]
    pub fn count(&self, level: Level) -> usize {
        self.rows.iter().filter(|row| row.level == level).count()
    }
}

/// How long a past event, such as a rejected command, stays a finding.
#[must_use]
pub fn event_lifetime() -> Duration {
    settings::for_tests::fixed_time("EVENT_LIFETIME", Duration::from_mins(5))
}

/// Hides the passwords in a text, puts it on one line and limits its length. The end stays, because an error
/// has its cause or its suggestion there.
fn presentable(text: &str) -> String {
    let text = redact_text(text).replace(['\n', '\r', '\t'], " ");
    let length = text.chars().count();
    if length <= CHARS_MAX {
        return text;
    }
    let start = text.chars().take(CHARS_MAX - END_CHARS);
    start
        .chain(['…'])
        .chain(text.chars().skip(length - END_CHARS))
        .collect()
}

/// Writes a duration in its two largest units, such as `3m20s`.
#[must_use]
pub fn rough_duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..60 => format!("{seconds}s"),
        seconds @ 60..3600 => format!("{}m{}s", seconds / 60, seconds % 60),
        seconds @ 3600..86_400 => format!("{}h{}m", seconds / 3600, seconds / 60 % 60),
        seconds => format!("{}d{}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// Writes a number of bytes in its largest unit, such as `1.5 MiB`.
#[must_use]
pub fn rough_size(bytes: u64) -> String {
    for (unit, shift) in [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)] {
        let tenths = (bytes >> (shift - 10)).saturating_mul(10) >> 10;
        if tenths >= 10 {
            return format!("{}.{} {unit}", tenths / 10, tenths % 10);
        }
    }
    format!("{bytes} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_table_keeps_its_most_urgent_rows() {
        let mut table = Table::new("Shards", &["Shard"], &[]);
        for shard in 0..5000 {
            let level = match shard {
                4000 => Level::Warning,
                4999 => Level::Trouble,
                _ => Level::Ok,
            };
            table.add(level, &[&shard]);
        }
        let mut facts = Facts::default();
        facts.add_table(table);
        facts.add(Level::Ok, "shards", "5000");

        let table = &facts.tables[0];
        let first: Vec<&str> = table.rows[..4].iter().map(|row| &*row.cells[0]).collect();
        assert_eq!(first, ["4999", "4000", "0", "1"]);
        assert_eq!(table.rows.len(), ROWS_MAX);
        assert_eq!(table.omitted, 5000 - ROWS_MAX);
        assert_eq!(facts.level, Level::Trouble);
    }

    #[test]
    fn texts_have_no_password_no_line_break_and_a_limited_length() {
        let text = format!(
            "redis://app:secret@db\nfailed {}; did you mean timeout?",
            "ä".repeat(1000)
        );
        let mut table = Table::new("Servers", &["Server"], &[]);
        table.add(Level::Ok, &[&text]);
        let mut facts = Facts::default();
        facts.add_table(table);
        facts.add(Level::Ok, "store", &text);

        for shown in [&facts.facts[0].value, &facts.tables[0].rows[0].cells[0]] {
            assert!(shown.starts_with("redis://***@db failed ää"), "{shown}");
            assert!(shown.ends_with("did you mean timeout?"), "{shown}");
            assert_eq!(shown.chars().count(), CHARS_MAX + 1);
        }
    }

    #[test]
    fn sizes_have_their_largest_unit() {
        assert_eq!(rough_size(1023), "1023 bytes");
        assert_eq!(rough_size(1536), "1.5 KiB");
        assert_eq!(rough_size(3 << 30), "3.0 GiB");
    }
}

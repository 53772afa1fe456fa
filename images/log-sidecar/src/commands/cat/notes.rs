//! Tells the user which lines could not be judged with certainty.

use std::path::Path;

use jiff::tz::TimeZone;

use crate::commands::print_note;
use crate::commands::request::Request;
use crate::times::TimeFormat;

/// How many files a note names.
const NAMES_MAX: usize = 5;

/// Files whose lines could not be filtered as the user may expect.
#[derive(Default)]
pub(in crate::commands) struct Notes {
    pub(super) without_times: Files,
    pub(super) without_zone: Files,
    pub(super) without_output: Files,
    pub(super) with_late_lines: Files,
    pub(super) with_doubtful_dates: Files,
}

/// The number of files to which a note applies, and the first names.
#[derive(Default)]
pub(super) struct Files {
    names: Vec<String>,
    count: usize,
}

// === impl Notes ===

impl Notes {
    pub(in crate::commands) fn print(&self, request: &Request<'_>) {
        if !self.without_times.is_empty() {
            let files = self.without_times.listed();
            print_note(&match request.times {
                Some(TimeFormat::Auto) => format!(
                    "{files}: lines without a timestamp of a known format were chosen by the time of their upload; \
                     if they have timestamps, set or correct `time-format`"
                ),
                _ => format!(
                    "{files}: no line has a timestamp of the format that --times names; `--times auto` recognises \
                     all usual formats"
                ),
            });
        }
        if !self.without_zone.is_empty() && request.is_zone_guessed {
            print_note(&format!(
                "{}: timestamps without a time zone were read as {}; --zone names another one",
                self.without_zone.listed(),
                zone_name(&request.zone)
            ));
        }
        if !self.with_doubtful_dates.is_empty() {
            print_note(&format!(
                "{}: dates that go back by more than a day were taken for a part of the message; if they are \
                 timestamps, set `time-format`",
                self.with_doubtful_dates.listed()
            ));
        }
        if !self.with_late_lines.is_empty() {
            print_note(&format!(
                "{}: lines that were uploaded within the time range were left out, because their timestamps are \
                 outside of it; `--times upload` chooses lines by the time of their upload",
                self.with_late_lines.listed()
            ));
        }
        if !self.without_output.is_empty() {
            print_note(&format!(
                "{}: skipped lines that are not marked as stdout or stderr",
                self.without_output.listed()
            ));
        }
    }
}

fn zone_name(zone: &TimeZone) -> &str {
    // A machine may have no zone, or an unknown one.
    if zone.is_unknown() || zone.iana_name() == Some("Etc/UTC") {
        return "UTC";
    }
    zone.iana_name().unwrap_or("local time of this machine")
}

// === impl Files ===

impl Files {
    pub(super) fn push(&mut self, file: &Path) {
        self.count += 1;
        if self.count <= NAMES_MAX {
            self.names.push(file.display().to_string());
        }
    }

    fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn listed(&self) -> String {
        let shown = self.names.join(", ");
        match self.count - self.names.len() {
            0 => shown,
            more => format!("{shown} and {more} more files"),
        }
    }
}

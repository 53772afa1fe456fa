//! Tells the user which lines could not be judged with certainty.

use std::collections::BTreeMap;
use std::path::Path;

use crate::commands::print_note;
use crate::commands::request::Request;
use crate::times::{TimeFormat, zone_name};

/// How many files a note names.
const NAMES_MAX: usize = 5;

/// Files whose lines could not be filtered as the user may expect.
#[derive(Default)]
pub(in crate::commands) struct Notes {
    pub(super) without_times: Files,
    pub(super) without_zone: Files,
    pub(super) without_output: Files,
    pub(super) with_doubtful_dates: Files,
    pub(super) with_repeated_hour: Files,
    pub(super) with_mismatch: Files,
    /// By the name of their `zone`, in which the typed times would select other lines.
    pub(super) with_other_zone: BTreeMap<String, Files>,
}

/// The number of files to which a note applies, and the first names.
#[derive(Default)]
pub(super) struct Files {
    names: Vec<String>,
    count: usize,
}

// === impl Notes ===

impl Notes {
    fn print_ambiguous_times(&self, request: &Request<'_>) {
        let used_zone = zone_name(&request.zone);
        for (flag, typed, time) in request.limits() {
            if typed.is_repeated(time, &request.zone) {
                print_note(&format!(
                    "the time of {flag} occurs twice at the end of summer time, and was read as {time}; add an offset \
                     such as +01:00 to choose"
                ));
            }
        }
        for (zone, files) in &self.with_other_zone {
            let limits: Vec<_> = request
                .limits()
                .map(|(flag, _, time)| format!("{flag} {time}"))
                .collect();
            print_note(&format!(
                "{}: the log's zone is {zone}, but the typed times were read with the zone {used_zone}, as {}; for \
                 times that are copied from this log, use `--zone {zone}` and no abbreviation",
                files.listed(),
                limits.join(" ")
            ));
        }
        if !self.with_repeated_hour.is_empty() {
            print_note(&format!(
                "{}: some lines are of the hour that occurs twice at the end of summer time; they match both of their \
                 possible times",
                self.with_repeated_hour.listed()
            ));
        }
        if !self.with_mismatch.is_empty() {
            print_note(&format!(
                "{}: `time-format` stopped matching, so later lines got the last matching timestamp; correct or \
                 remove it, or use `--times upload`",
                self.with_mismatch.listed()
            ));
        }
    }

    pub(in crate::commands) fn print(&self, request: &Request<'_>) {
        self.print_ambiguous_times(request);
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
        if !self.without_output.is_empty() {
            print_note(&format!(
                "{}: skipped lines that are not marked as stdout or stderr",
                self.without_output.listed()
            ));
        }
    }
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

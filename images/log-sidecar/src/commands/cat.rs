//! `cat`: prints saved lines. Options choose lines by time, text and output, and leave out the fields that
//! container runtimes add.

mod grep;
mod output;
mod printer;
mod sort;

use std::io;

use anyhow::Result;
use jiff::tz::TimeZone;

use super::keys::KeyPattern;
use super::read::{Part, take_objects};
use super::request::Request;
use super::window::PlannedFile;
use super::{StoreCommand, print_note};
use crate::config::args::CatArgs;
use crate::times::TimeFormat;
pub(super) use printer::Printer;

/// How many files a note names.
const NAMES_MAX: usize = 5;

/// Files whose lines could not be filtered as the user may expect.
#[derive(Default)]
pub(super) struct Notes {
    without_times: Vec<String>,
    without_zone: Vec<String>,
    without_output: Vec<String>,
    with_late_lines: Vec<String>,
    with_doubtful_dates: Vec<String>,
}

impl StoreCommand<'_> {
    pub(super) async fn cat(&self, args: &CatArgs) -> Result<bool> {
        let request = Request::for_cat(args, &self.config.descriptions)?;
        let selection = self.selection(&args.owner, Some(&request)).await?;
        let plan = self
            .plan(&request, &selection.saved, &selection.unreadable_prefixes)
            .await?;
        let mut is_incomplete = plan.is_incomplete;

        let keys = KeyPattern::new(&self.config.store.prefix);
        let out = io::BufWriter::with_capacity(128 * 1024, io::stdout().lock());
        let mut printer = Printer::new(out, &request);
        let mut notes = Notes::default();
        let mut downloads = self.download(plan.objects());
        for file in &plan.files {
            printer.begin_file(file)?;
            let print = |part: &Part<'_>| {
                let mut owner = selection.owners[part.prefix()].clone();
                if request.has_source {
                    owner.extend(keys.host(part.prefix()).map(|host| ("host", host)));
                }
                printer.print_part(part, &owner)
            };
            is_incomplete |= take_objects(&mut downloads, &file.objects, &request, print).await?;
            printer.end_file()?;
            printer.add_notes(&file.name.display().to_string(), &mut notes);
        }
        printer.finish()?;
        notes.print(&request);
        Ok(is_incomplete)
    }
}

// === impl Notes ===

impl Notes {
    /// Notes a file of which no object is downloaded.
    pub(super) fn add_skipped(&mut self, log: &PlannedFile<'_>) {
        if log.has_unjudged_lines {
            self.without_times.push(log.name.display().to_string());
        }
    }

    pub(super) fn print(&self, request: &Request<'_>) {
        if !self.without_times.is_empty() {
            let files = listed(&self.without_times);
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
                listed(&self.without_zone),
                zone_name(&request.zone)
            ));
        }
        if !self.with_doubtful_dates.is_empty() {
            print_note(&format!(
                "{}: dates that go back by more than a day were taken for a part of the message; if they are \
                 timestamps, set `time-format`",
                listed(&self.with_doubtful_dates)
            ));
        }
        if !self.with_late_lines.is_empty() {
            print_note(&format!(
                "{}: lines that were uploaded within the time range were left out, because their timestamps are \
                 outside of it; `--times upload` chooses lines by the time of their upload",
                listed(&self.with_late_lines)
            ));
        }
        if !self.without_output.is_empty() {
            print_note(&format!(
                "{}: skipped lines that are not marked as stdout or stderr",
                listed(&self.without_output)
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

fn listed(files: &[String]) -> String {
    let shown = files[..files.len().min(NAMES_MAX)].join(", ");
    match files.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more files"),
    }
}

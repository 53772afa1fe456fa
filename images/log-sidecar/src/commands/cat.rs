//! `cat`: prints saved lines. Options choose lines by time, text and output, and leave out the fields that
//! container runtimes add.

mod printer;

use std::io;

use anyhow::Result;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use management::ConfigError;
use management::settings::Location;
use regex::bytes::Regex;
use tailing::archive::{Object, by_file};

use super::read::{Part, names, objects, report_missing};
use super::select::Selection;
use super::{StoreCommand, print_note};
use crate::container::Output;
use crate::times::{LineTimes, TimeArg, TimeFormat};
use printer::Printer;

/// Tolerated skew between the clocks of an application and a store. Stores also truncate times to whole
/// seconds.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);
/// How much two time zones differ at most.
const ZONE_DIFFERENCE_MAX: SignedDuration = SignedDuration::from_hours(26);
/// How many files a note names.
const NAMES_MAX: usize = 5;

/// Which lines are printed, and how.
struct Request<'a> {
    since: Timestamp,
    until: Timestamp,
    /// The source of the times by which lines are selected; `None` if there is no time limit.
    times: Option<TimeFormat>,
    /// The time zone assumed for timestamps without one.
    zone: TimeZone,
    /// Whether the zone of timestamps is only a guess, and a different zone would select different lines.
    is_zone_guessed: bool,
    pattern: Option<&'a Regex>,
    /// Whether to print only the container's own text, without the fields that the runtime adds.
    is_message: bool,
    /// Output of the container whose lines are printed; `None` for both.
    output: Option<Output>,
    is_json: bool,
}

/// Files whose lines could not be filtered as the user may expect.
#[derive(Default)]
struct Notes {
    without_times: Vec<String>,
    without_zone: Vec<String>,
    without_output: Vec<String>,
    with_late_lines: Vec<String>,
}

impl StoreCommand<'_> {
    pub(super) async fn cat(&self) -> Result<bool> {
        let request = self.request()?;
        let Selection {
            saved,
            unreadable_prefixes,
            owners,
        } = self.selection().await?;
        let mut is_incomplete = report_missing(&saved, &unreadable_prefixes);

        let files = by_file(&saved);
        let out = io::BufWriter::with_capacity(128 * 1024, io::stdout().lock());
        let mut printer = Printer::new(out, &request);
        let mut notes = Notes::default();
        for (generations, name) in files.iter().zip(names(&files)) {
            let objects = objects(generations).collect();
            let objects = self.objects_in_time(&request, objects).await?;
            if let Some(first) = generations.first() {
                printer.begin_file(&first.seal.origin)?;
            }
            let print = |part: &Part<'_>| {
                printer.begin_part(part, &owners[part.prefix()])?;
                io::copy(&mut part.content()?, &mut printer)?;
                Ok(())
            };
            is_incomplete |= self.for_each_object(objects.into_iter(), print).await?;
            printer.end_file()?;
            printer.add_notes(&name.display().to_string(), &mut notes);
        }
        printer.finish()?;
        notes.print(&request);
        Ok(is_incomplete)
    }

    fn request(&self) -> Result<Request<'_>> {
        let matches = self.matches;
        let format = matches.get_one::<TimeFormat>("times").copied();
        let format = format.unwrap_or_default();
        let named_zone = matches.get_one::<TimeZone>("zone");
        let zone = match named_zone {
            Some(zone) => zone.clone(),
            None if format == TimeFormat::Rfc3339 => TimeZone::UTC,
            None => TimeZone::system(),
        };
        let now = Timestamp::now().to_zoned(zone.clone());

        let since = matches.get_one::<TimeArg>("since");
        let until = matches.get_one::<TimeArg>("until");
        let mut limits = since.iter().chain(&until);
        let is_zone_guessed = named_zone.is_none() && limits.any(|limit| limit.has_zone());
        let request = Request {
            since: since.map_or(Ok(Timestamp::MIN), |since| since.resolve(&now))?,
            until: until.map_or(Ok(Timestamp::MAX), |until| until.resolve(&now))?,
            times: (since.is_some() || until.is_some()).then_some(format),
            zone,
            is_zone_guessed,
            pattern: matches.get_one::<Regex>("grep"),
            is_message: matches.get_flag("message") || matches.contains_id("only"),
            output: matches.get_one::<Output>("only").copied(),
            is_json: self.json,
        };
        if request.since > request.until {
            let message = format!(
                "no line can be found, because {} is later than {}, the time of --until",
                request.since, request.until
            );
            return Err(ConfigError::message(Location::Flag("since".to_owned()), message).into());
        }
        Ok(request)
    }

    /// Leaves out the objects of a file that cannot have lines of the wanted time.
    async fn objects_in_time<'o>(
        &self,
        request: &Request<'_>,
        mut objects: Vec<&'o Object>,
    ) -> Result<Vec<&'o Object>> {
        let Some(format) = request.times else {
            return Ok(objects);
        };
        if format == TimeFormat::Upload {
            objects.retain(|object| request.contains(stored(object)));
            return Ok(objects);
        }

        // A line is uploaded after it was written, perhaps long after. So `--until` leaves out no object.
        let earliest = request.since.min(Timestamp::now());
        let first_recent = first_since(&objects, earliest, CLOCK_SKEW_MAX);
        let first_possible = first_since(&objects, earliest, ZONE_DIFFERENCE_MAX);
        if first_recent == first_possible {
            return Ok(objects.split_off(first_recent));
        }

        // A time without a zone may seem to be after the upload. One object shows whether the file has any.
        let sample = objects.get(first_recent).or(objects.last()).copied();
        let mut times = LineTimes::new(format, request.zone.clone());
        let mut has_zones = false;
        let inspect_sample = |part: &Part<'_>| {
            has_zones = times.all_have_zones(part.content()?)?;
            Ok(())
        };
        self.for_each_object(sample.into_iter(), inspect_sample)
            .await?;

        let first = if has_zones {
            first_recent
        } else {
            first_possible
        };
        Ok(objects.split_off(first))
    }
}

/// Index of the first object that was stored at or after `time` minus `before`.
fn first_since(objects: &[&Object], time: Timestamp, before: SignedDuration) -> usize {
    let earliest = time.checked_sub(before).unwrap_or(Timestamp::MIN);
    let first = objects.iter().position(|object| stored(object) >= earliest);
    first.unwrap_or(objects.len())
}

fn stored(object: &Object) -> Timestamp {
    let milliseconds = i64::try_from(object.listed.stored_ms).unwrap_or(i64::MAX);
    Timestamp::from_millisecond(milliseconds).unwrap_or(Timestamp::MAX)
}

// === impl Request ===

impl Request<'_> {
    fn contains(&self, time: Timestamp) -> bool {
        (self.since..self.until).contains(&time)
    }

    /// The format of the timestamps by which lines are chosen.
    fn line_times(&self) -> Option<TimeFormat> {
        self.times.filter(|times| *times != TimeFormat::Upload)
    }
}

// === impl Notes ===

impl Notes {
    fn print(&self, request: &Request<'_>) {
        if !self.without_times.is_empty() {
            let files = listed(&self.without_times);
            print_note(&match request.times {
                Some(TimeFormat::Auto) => format!(
                    "{files}: lines without a timestamp of a known format were chosen by the time of their upload"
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

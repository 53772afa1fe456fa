//! Reads the flags that say which saved lines a command wants, and how they are printed.

use anyhow::Result;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use management::ConfigError;
use management::settings::Location;
use regex::bytes::{Regex, RegexBuilder};
use tailing::object::COMPRESSED_BYTES_MAX;

use crate::config::Config;
use crate::config::args::{CatArgs, TimeArgs};
use crate::container::Output;
use crate::times::{Descriptions, TimeArg, TimeFormat};

/// Which lines are printed, and how.
#[expect(
    clippy::struct_excessive_bools,
    reason = "each one is an independent flag"
)]
pub(super) struct Request<'a> {
    pub(super) since: Timestamp,
    pub(super) until: Timestamp,
    /// `--since` and `--until` as they were typed.
    typed: [Option<TimeArg>; 2],
    /// When the command began.
    now: Timestamp,
    /// The source of the times by which lines are selected; `None` if times are not needed.
    pub(super) times: Option<TimeFormat>,
    /// The time zone assumed for timestamps without one.
    pub(super) zone: TimeZone,
    /// Whether the zone of timestamps is only a guess, and a different zone would select different lines.
    pub(super) is_zone_guessed: bool,
    /// Whether `--zone` has named `zone`.
    pub(super) is_zone_named: bool,
    pub(super) descriptions: &'a Descriptions,
    /// The value of `cut.raw`.
    object_bytes_max: u64,
    pub(super) pattern: Option<Regex>,
    /// Whether to print only the container's own text, without the fields that the runtime adds.
    pub(super) is_message: bool,
    /// Output of the container whose lines are printed; `None` for both.
    pub(super) output: Option<Output>,
    pub(super) is_json: bool,
    /// Whether lines are printed in the order of their times.
    pub(super) is_sorted: bool,
    /// Whether each line is printed with its stream, replica and file.
    pub(super) has_source: bool,
    /// Whether a match selects its whole record, such as a message with its stack trace.
    pub(super) is_multiline: bool,
    /// Number of lines that are printed before a match.
    pub(super) lines_before: usize,
    /// Number of lines that are printed after a match.
    pub(super) lines_after: usize,
    /// Whether timestamps are assumed to go back by at most a day within a file.
    pub(super) is_ordered: bool,
}

// === impl Request ===

impl<'a> Request<'a> {
    /// Reads the flags that select lines by time, which `cat`, `restore` and `export` share.
    pub(super) fn by_time(args: &TimeArgs, config: &'a Config) -> Result<Self> {
        let format = args.times;
        let named_zone = args.zone.as_ref();
        let zone = match named_zone {
            Some(zone) => zone.clone(),
            None if format == TimeFormat::Rfc3339 => TimeZone::UTC,
            None => TimeZone::system(),
        };
        let now = Timestamp::now().to_zoned_datetime(zone.clone());

        let since = args.since.as_ref();
        let until = args.until.as_ref();
        let mut limits = since.iter().chain(&until);
        let is_zone_guessed = named_zone.is_none() && limits.any(|limit| limit.has_zone());
        let request = Self {
            since: since.map_or(Ok(Timestamp::MIN), |since| since.resolve(&now))?,
            until: until.map_or(Ok(Timestamp::MAX), |until| until.resolve(&now))?,
            typed: [since.cloned(), until.cloned()],
            now: now.timestamp(),
            times: (since.is_some() || until.is_some()).then_some(format),
            zone,
            is_zone_guessed,
            is_zone_named: named_zone.is_some(),
            descriptions: &config.descriptions,
            object_bytes_max: config.policy.raw,
            pattern: None,
            is_message: false,
            output: None,
            is_json: false,
            is_sorted: false,
            has_source: false,
            is_multiline: false,
            lines_before: 0,
            lines_after: 0,
            is_ordered: args.ordered,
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

    /// Reads all flags of `cat`.
    pub(super) fn for_cat(args: &CatArgs, config: &'a Config) -> Result<Self> {
        let request = Self::by_time(&args.time, config)?;
        let compile = |pattern: &Regex| {
            RegexBuilder::new(pattern.as_str())
                .multi_line(true)
                .case_insensitive(args.ignore_case)
                .build()
        };
        Ok(Self {
            times: if args.sort {
                Some(args.time.times)
            } else {
                request.times
            },
            is_zone_guessed: request.is_zone_guessed || args.sort && args.time.zone.is_none(),
            pattern: args.grep.as_ref().map(compile).transpose()?,
            is_message: args.message || args.only.is_some(),
            output: args.only,
            is_json: args.common.format.json,
            is_sorted: args.sort,
            has_source: args.with_source,
            is_multiline: args.multiline,
            lines_before: args.before_context.or(args.context).unwrap_or_default(),
            lines_after: args.after_context.or(args.context).unwrap_or_default(),
            ..request
        })
    }

    /// The flags that limit the window, each with its text and its instant.
    pub(super) fn limits(&self) -> impl Iterator<Item = (&'static str, &TimeArg, Timestamp)> {
        let limits = [("--since", self.since), ("--until", self.until)];
        limits
            .into_iter()
            .zip(&self.typed)
            .filter_map(|((flag, time), typed)| Some((flag, typed.as_ref()?, time)))
    }

    /// Whether a typed time would mean another instant in a log with this zone.
    pub(super) fn differs_in(&self, zone: &TimeZone) -> bool {
        self.limits()
            .any(|(_, typed, time)| typed.in_log(zone, self.now).is_some_and(|it| it != time))
    }

    pub(super) fn contains(&self, time: Timestamp) -> bool {
        (self.since..self.until).contains(&time)
    }

    /// Whether an object with this much content may have ended before its file did. The next object can then have lines
    /// from before the upload of this one.
    pub(super) fn may_be_of_backlog(&self, content_bytes: u64) -> bool {
        content_bytes >= (self.object_bytes_max / 2).min(COMPRESSED_BYTES_MAX as u64)
    }

    /// The format of the timestamps by which lines are chosen.
    pub(super) fn line_times(&self) -> Option<TimeFormat> {
        self.times.filter(|times| *times != TimeFormat::Upload)
    }
}

//! Writes the log to standard error or a file, and keeps its latest lines in memory for the admin interface.
//!
//! A thread that logs only writes to a ring buffer, so a slow reader of the log never blocks it. A separate thread
//! writes the lines out.
//!
//! The filter is one [`Targets`] behind a reload handle. Only the filter is ever replaced, because replacing a
//! layer that has its own filter is known to panic. Standard output stays free for data.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use settings::LogFormat;
use settings::secret::redact_text;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::Dispatch;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{Registry, fmt, reload};

use output::Output;
use ring::{Ring, RingSink};
pub use stderr::{move_stderr, print_line};

mod output;
mod redact;
pub mod ring;
mod stderr;
#[cfg(test)]
mod tests;

/// Log line of a failed attempt to open the log file again after a rotation.
pub const REOPEN_FAILED: &str = "failed to reopen the log file; still writing to the old file";

/// Name of an event whose URL is not redacted, because the user needs its token to log in.
pub const LOGIN_LINK_EVENT: &str = "login link";

/// The log levels, from the quietest to the most verbose.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
/// Longest time for which a temporary log level can be set.
const EXPIRY_MAX: Duration = Duration::from_hours(24);
/// Size of the buffer for lines in the plain format that wait to be written.
const PLAIN_BYTES_MAX: usize = 256 * 1024;
/// How long an exiting process waits until its last log lines are written.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// The output of the installed log, which [`flush`] waits for.
static INSTALLED: OnceLock<Arc<Output>> = OnceLock::new();

/// How the log is written.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// The configured filter, such as `info,hyper=warn`.
    pub level: &'a str,
    /// The format of the written lines.
    pub format: LogFormat,
    /// Whether colour is unwanted, even on a terminal.
    pub no_color: bool,
    /// Size of the ring buffer that keeps the last lines.
    pub ring_bytes: usize,
    /// Whether the ring buffer also gets lines of another program, which must not be written to the output.
    pub has_foreign_lines: bool,
}

/// The log of this process: its output, its ring buffer and its level. Clones share all three.
#[derive(Clone)]
pub struct Logging {
    /// The latest lines, as JSON.
    pub ring: Arc<Ring>,
    output: Arc<Output>,
    level: Arc<Level>,
    dispatch: Dispatch,
}

/// The current log level. The admin interface, signals and [`Logging::expire`] change it.
struct Level {
    reload: reload::Handle<Targets, Registry>,
    configured: String,
    current: Mutex<Current>,
    changed: Notify,
}

#[derive(Clone)]
struct Current {
    filter: String,
    expires: Option<Instant>,
}

/// A text is neither a log level nor a list of directives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a log level (off, error, warn, info, debug, trace) or directives such as info,hyper=warn"
)]
pub struct InvalidFilter;

/// Why a level could not be set.
#[derive(Debug, thiserror::Error)]
pub enum LevelError {
    /// The filter is not valid.
    #[error("{0}")]
    Filter(InvalidFilter),
    /// The level would stay for too long.
    #[error("`for` is too long: a log level can be changed for at most 24h")]
    TooLong,
    /// The process is exiting.
    #[error("the log level cannot be changed because the process is exiting")]
    Gone,
}

// === impl Logging ===

impl Logging {
    /// Creates the log. It receives the events of the process only after [`Logging::install`].
    /// `filter` is the parsed form of [`Options::level`].
    ///
    /// # Errors
    /// The thread that writes the log cannot be started.
    pub fn new(options: &Options<'_>, filter: Targets) -> io::Result<Self> {
        let (filter, reload) = reload::Layer::new(filter);
        let ring = Arc::new(Ring::new(options.ring_bytes));
        // This ring always holds JSON, so that clients can follow the log whatever `--log-format` is. If that format
        // is JSON too, the output is written from the same ring, unless that also gets lines of another program.
        let json = fmt::layer().json().flatten_event(true).with_ansi(false);
        let json = json.with_writer(RingSink(Arc::clone(&ring)));
        let lines = match options.format {
            LogFormat::Json if options.has_foreign_lines => Arc::new(Ring::new(options.ring_bytes)),
            LogFormat::Json => Arc::clone(&ring),
            LogFormat::Plain => Arc::new(Ring::new(PLAIN_BYTES_MAX)),
        };
        let plain = (options.format == LogFormat::Plain).then(|| {
            let colour = io::stderr().is_terminal() && !options.no_color;
            fmt::layer()
                .with_ansi(colour)
                .with_writer(RingSink(Arc::clone(&lines)))
        });
        let json_output =
            (options.format == LogFormat::Json && options.has_foreign_lines).then(|| {
                let layer = fmt::layer().json().flatten_event(true).with_ansi(false);
                layer.with_writer(RingSink(Arc::clone(&lines)))
            });
        let layers = Registry::default()
            .with(filter)
            .with(plain)
            .with(json_output);
        let dispatch = Dispatch::new(layers.with(json));
        let output = Output::start(lines)?;
        let current = Current {
            filter: options.level.to_owned(),
            expires: None,
        };
        let level = Level {
            reload,
            configured: options.level.to_owned(),
            current: Mutex::new(current),
            changed: Notify::new(),
        };
        Ok(Self {
            ring,
            output,
            level: Arc::new(level),
            dispatch,
        })
    }

    /// Makes this the log of the process, and sends panics to it. Has no effect if the process has a log already.
    pub fn install(&self) {
        if tracing::dispatcher::set_global_default(self.dispatch.clone()).is_err() {
            tracing::debug!(target: "management::logging", "the process has a log already; this second one stays unused");
            return;
        }
        let _ = INSTALLED.set(Arc::clone(&self.output));
        // The default hook writes to standard error directly, and would block if that is not being read.
        std::panic::set_hook(Box::new(|panic| {
            let trace = Backtrace::capture();
            let trace = (trace.status() == BacktraceStatus::Captured).then(|| trace.to_string());
            tracing::error!(target: "management", %panic, backtrace = trace, "a thread panicked");
            flush();
        }));
    }

    /// The logger, for threads that do not use the installed one.
    pub fn dispatch(&self) -> Dispatch {
        self.dispatch.clone()
    }

    /// Sends lines to a file from now on.
    pub fn to_file(&self, path: &Path) -> io::Result<()> {
        self.output.to_file(path)
    }

    /// Opens the log file again after a rotation. Does nothing if the log goes to standard error.
    pub fn reopen(&self) -> io::Result<()> {
        self.output.reopen()
    }

    /// Number of lines that were lost, because the log was read too slowly or the disk was full.
    pub fn lost(&self) -> u64 {
        self.output.lost()
    }

    /// Returns the current filter and, if it is temporary, the time until it expires.
    pub fn level(&self) -> (String, Option<Duration>) {
        let current = self.level.current.lock().clone();
        let left = |at: Instant| at.saturating_duration_since(Instant::now());
        (current.filter, current.expires.map(left))
    }

    /// The filter from the configuration.
    pub fn configured_level(&self) -> &str {
        &self.level.configured
    }

    /// Sets the filter. With a duration, the configured filter returns after that time.
    pub fn set_level(&self, filter: &str, lifetime: Option<Duration>) -> Result<(), LevelError> {
        if lifetime.is_some_and(|lifetime| lifetime > EXPIRY_MAX) {
            return Err(LevelError::TooLong);
        }
        let parsed = parse_filter(filter).map_err(LevelError::Filter)?;
        self.level
            .reload
            .reload(parsed)
            .map_err(|_| LevelError::Gone)?;
        let expires = lifetime.map(|lifetime| Instant::now() + lifetime);
        *self.level.current.lock() = Current {
            filter: filter.to_owned(),
            expires,
        };
        self.level.changed.notify_one();
        Ok(())
    }

    /// Restores the configured filter.
    pub fn reset_level(&self) -> Result<(), LevelError> {
        self.set_level(self.configured_level(), None)
    }

    /// Makes the log `step` levels more verbose, or quieter if `step` is negative. Targets with a directive of their
    /// own keep their level.
    pub fn step_level(&self, step: i8) -> Result<(), LevelError> {
        let (filter, _) = self.level();
        self.set_level(&stepped(&filter, step), None)
    }

    /// Restores the configured filter whenever a temporary one expires. Runs as long as the log exists.
    pub async fn expire(&self) {
        loop {
            let expires = self.level.current.lock().expires;
            match expires {
                None => self.level.changed.notified().await,
                Some(at) if Instant::now() >= at => match self.reset_level() {
                    Ok(()) => {
                        let filter = self.configured_level();
                        tracing::info!(
                            target: "management",
                            filter,
                            "log level reset to the configured value"
                        );
                    }
                    // This fails only if the log is closed, so there is no level left to restore.
                    Err(_) => return,
                },
                Some(at) => tokio::select! {
                    () = tokio::time::sleep_until(at) => {}
                    () = self.level.changed.notified() => {}
                },
            }
        }
    }
}

/// Parses a log filter such as `info,hyper=warn`.
///
/// The library's `EnvFilter` is not used: it would take a misspelled level for a target, and its regular expressions
/// would add half a megabyte to each image.
pub fn parse_filter(text: &str) -> Result<Targets, InvalidFilter> {
    text.split(',')
        .map(str::trim)
        .try_fold(Targets::new(), add_directive)
        .ok_or(InvalidFilter)
}

/// Returns `None` if the directive is invalid.
fn add_directive(filter: Targets, directive: &str) -> Option<Targets> {
    if let Some((_, span)) = directive.split_once('[') {
        // `RUST_LOG` can select spans in this way. No image has spans, so the directive has no effect.
        return span.contains(']').then_some(filter);
    }
    let Some((target, level)) = directive.split_once('=') else {
        let level: LevelFilter = LEVELS[named_level(directive)?].parse().ok()?;
        return Some(filter.with_default(level));
    };

    let is_allowed = |character: char| character.is_alphanumeric() || "_-:.".contains(character);
    let level = match level {
        "" => LevelFilter::TRACE,
        level => level.parse().ok()?,
    };
    let is_target = !target.is_empty() && target.chars().all(is_allowed);
    is_target.then(|| filter.with_target(target, level))
}

/// Waits until all lines are written, but at most for half a second. Call it before the process exits.
pub fn flush() {
    if let Some(output) = INSTALLED.get() {
        output.flush(FLUSH_TIMEOUT);
    }
}

/// Reports a fatal error: in the log if one is installed, and otherwise on standard error.
pub fn log_fatal_error(image: &str, error: &anyhow::Error) {
    if tracing::dispatcher::has_been_set() {
        tracing::error!(
            target: "management",
            error = format!("{error:#}"),
            "exiting because of an error"
        );
    } else {
        print_line(&redact_text(&format!("{image}: {error:#}\n")));
    }
}

/// Returns the index of a level in [`LEVELS`]. Unlike `tracing`, accepts neither a number nor an empty text.
fn named_level(part: &str) -> Option<usize> {
    LEVELS
        .iter()
        .position(|level| part.eq_ignore_ascii_case(level))
}

/// Moves the general level of a filter by `step` places in [`LEVELS`], and keeps its other directives.
fn stepped(filter: &str, step: i8) -> String {
    let mut parts: Vec<&str> = filter.split(',').map(str::trim).collect();
    let index = parts
        .iter()
        .position(|part| named_level(part).is_some())
        .unwrap_or_else(|| {
            // A filter without a general level is treated as if that level were `error`.
            parts.insert(0, "error");
            0
        });
    let current = named_level(parts[index]).unwrap_or_default();
    let next = current.saturating_add_signed(isize::from(step));
    parts[index] = LEVELS[next.min(LEVELS.len() - 1)];
    parts.join(",")
}

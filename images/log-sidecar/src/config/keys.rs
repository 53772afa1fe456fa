//! The keys of the configuration file, with their defaults and their help.

use std::path::Path;

use jiff::tz::TimeZone;
use management::settings::values::{Bytes, Deferred, Entries, FilePath, Number, Texts, Time};
use management::settings::{Expected, scalar, schema, words};
use object_storage::StoreKeys;
use schemars::{JsonSchema, json_schema};
use serde::Deserialize;
use tailing::generation::Compression;
use tailing::seal::Layout;

use super::DateFrom;
use crate::pattern::Pattern;
use crate::times::{LineFormat, parse_zone};

pub(super) const NAME: &str =
    "a name of letters, digits, '.', '_' and '-', or a name in braces from the path, such as {app}";
const BYTES_MAX: u64 = 1 << 40;

/// The configuration file of log-sidecar.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct FileKeys {
    /// Log files to tail, and their streams.
    #[schemars(length(min = 1))]
    pub(super) logs: Deferred<Vec<LogKeys>>,
    /// Directory for the journal. Defaults to `.log-sidecar` in the first log directory.
    pub(super) state: Option<Deferred<FilePath>>,
    /// Destination of the logs.
    pub(super) store: Deferred<LogStoreKeys>,
    /// Thresholds for uploading and sealing.
    #[serde(default)]
    pub(super) cut: CutKeys,
    /// `1d` starts a new generation daily, as does a date in `store.url`.
    #[serde(default)]
    pub(super) roll: Daily,
    /// `zstd` or `gzip`.
    #[serde(default)]
    pub(super) compression: CompressionWord,
    /// `lines` makes [an unfinished line](#partial-lines) wait for its end. `classic` writes [seals](#seals) as JSON,
    /// which query engines must skip.
    pub(super) layout: Option<LayoutWord>,
    /// Source of `{date}` and `{hour}` in `store.url`: the `upload` time, or timestamps in the `lines`.
    #[serde(default)]
    pub(super) date_from: DateFromWord,
    /// Rules that mask secrets before upload.
    pub(super) redact: Option<Deferred<Vec<RedactValue>>>,
    /// Skip unknown files last written longer ago than this.
    pub(super) ignore_older: Option<Time>,
    /// Delete rotated, fully uploaded files this long after their last line. Off by default.
    pub(super) delete_after: Option<Time>,
    /// Maximum disk space for deleted files that are held open. Beyond it, the oldest are closed, even with unsaved
    /// lines. Unlimited by default.
    pub(super) max_pinned: Option<Bytes<0, BYTES_MAX>>,
    /// Resource limits that protect the application.
    pub(super) spare: Option<SpareKeys>,
}

/// An object store bucket or a local directory. Credentials come from the environment.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct LogStoreKeys {
    // `StoreConfig::read` reads the keys that all images share.
    #[serde(skip)]
    #[schemars(!skip, flatten, with = "StoreKeys")]
    _shared: (),
    /// Never list or read objects, so `s3:PutObject` is enough.
    #[serde(default)]
    pub(super) write_only: bool,
}

/// Files that are saved in the same way. An entry needs `path` and `stream`, or a `preset`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct LogKeys {
    /// Glob pattern with `*`, `**`, `?`, `[a-z]`, `{log,txt}` and placeholders such as `{app}`. Escape a literal
    /// bracket as `\[`.
    pub(super) path: Option<Files>,
    /// Stream name, which may use placeholders from `path`.
    pub(super) stream: Option<StreamName>,
    /// `kubernetes` or `docker` sets `path` and `stream` for all container logs on a host.
    pub(super) preset: Option<Preset>,
    /// Patterns to exclude, or a mapping with keys such as `files` and `namespaces`.
    pub(super) exclude: Option<Deferred<ExcludeValue>>,
    /// Follow symlinks that point outside the pattern's directory.
    #[serde(default)]
    pub(super) follow_links: bool,
    /// Skip files that are not text after decompression, unless their names contain `.log`.
    #[serde(default)]
    pub(super) skip_binary: bool,
    /// Time zone of timestamps that name none, such as `Europe/Berlin`.
    pub(super) zone: Option<Zone>,
    /// [How each record begins](reading.md#describe-a-log), such as `"%y/%m/%d %H:%M:%S"`. Detected by default.
    pub(super) time_format: Option<Format>,
}

#[derive(Clone, Copy, Deserialize, JsonSchema, PartialEq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Preset {
    Kubernetes,
    Docker,
}

/// Stands for the value of `exclude` in the schema. The keys of its mapping depend on the names in the path.
pub(super) enum ExcludeValue {}

schema!(ExcludeValue, |generator| json_schema!({"anyOf": [
    generator.subschema_for::<Texts>(),
    generator.subschema_for::<Entries<Option<Texts>>>(),
]}));

#[derive(Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct CutKeys {
    /// Upload when this many uncompressed bytes are pending.
    pub(super) raw: Bytes<1024, BYTES_MAX>,
    /// Upload when the oldest pending line is this old.
    pub(super) age: Time,
    /// Seal a log after this long without new lines.
    pub(super) idle: Time,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
pub(super) enum RedactValue {
    /// A built-in rule, such as `token` or `email`.
    Text(SecretKind),
    Mapping(RedactKeys),
}

/// A custom redaction rule.
#[derive(Deserialize, JsonSchema)]
pub(super) struct RedactKeys {
    /// Name of the rule. `[NAME]` replaces each match.
    pub(super) name: String,
    /// Regular expression that matches the secret.
    pub(super) pattern: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct SpareKeys {
    /// Maximum bytes read per second. Unlimited by default.
    pub(super) rate: Option<Bytes<1024, BYTES_MAX>>,
    /// When uploads are overdue by this much, ignore `rate`.
    pub(super) max_lag: Time,
    /// Number of concurrent uploads.
    pub(super) uploads: Number<1, 64>,
}

scalar!(pub(super) Zone(TimeZone), "a time zone such as Europe/Berlin, UTC or +05:30", zone);
scalar!(pub(super) Format(LineFormat), |text| LineFormat::new(text).map_err(|error| Expected(error.to_string())));
scalar!(pub(super) Files(Pattern), files);
scalar!(pub(super) StreamName(String), NAME, stream_name);
// `Redaction::add` knows the kinds, and lists them in its error.
scalar!(pub(super) SecretKind(String), |text| Ok(text.to_owned()));
words!(#[derive(Default)] pub(super) Daily(bool), [("1d", true), ("never", false)]);
words!(
    #[derive(Default)]
    pub(super) CompressionWord(Compression),
    [("zstd", Compression::Zstd), ("gzip", Compression::Gzip)]
);
words!(
    pub(super) LayoutWord(Layout),
    [("classic", Layout::Classic), ("lines", Layout::Lines)]
);
words!(
    #[derive(Default)]
    pub(super) DateFromWord(DateFrom),
    [("upload", DateFrom::Upload), ("lines", DateFrom::Lines)]
);

impl Default for CutKeys {
    fn default() -> Self {
        Self {
            raw: Bytes::mib::<64>(),
            age: Time::seconds::<60>(),
            idle: Time::seconds::<{ 24 * 3600 }>(),
        }
    }
}

impl Default for SpareKeys {
    fn default() -> Self {
        Self {
            rate: None,
            max_lag: Time::seconds::<300>(),
            uploads: Number(2),
        }
    }
}

impl Preset {
    pub(super) fn path(self) -> &'static str {
        match self {
            Self::Kubernetes => "/var/log/pods/{namespace}_{pod}_{uid}/{container}/*.log*",
            Self::Docker => "/var/lib/docker/containers/{id}/*-json.log*",
        }
    }

    pub(super) fn stream(self) -> &'static str {
        match self {
            Self::Kubernetes => "{container}",
            Self::Docker => "{id}",
        }
    }
}

/// POSIX reads `UTC+2` as two hours west of Greenwich, which is the opposite of what people mean.
fn zone(text: &str) -> Option<TimeZone> {
    let is_posix_offset = text.split_once(['+', '-']).is_some_and(|(name, _)| {
        name.eq_ignore_ascii_case("UTC") || name.eq_ignore_ascii_case("GMT")
    });
    parse_zone(text).ok().filter(|_| !is_posix_offset)
}

fn files(path: &str) -> Result<Pattern, Expected> {
    let pattern = Pattern::new(path).map_err(|expected| Expected(expected.to_string()))?;
    if Path::new(path).is_dir() {
        Err(Expected(format!(
            "a pattern for the files in this directory, such as {path}/*.log*"
        )))
    } else {
        Ok(pattern)
    }
}

fn stream_name(text: &str) -> Option<String> {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "._-{}".contains(character);
    let is_valid = !text.is_empty() && !text.starts_with('.') && text.chars().all(is_allowed);
    is_valid.then(|| text.to_owned())
}

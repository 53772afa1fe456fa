//! The keys of the configuration file, with their defaults and their help.

use std::path::Path;

use management::settings::values::{Bytes, Deferred, Entries, FilePath, Number, Texts, Time};
use management::settings::{scalar, schema, words};
use object_storage::StoreKeys;
use schemars::{JsonSchema, json_schema};
use serde::Deserialize;
use serde::de::IgnoredAny;
use tailing::generation::Compression;
use tailing::seal::Layout;

use super::DateFrom;
use crate::pattern::Pattern;

pub(super) const NAME: &str =
    "a name of letters, digits, '.', '_' and '-', or a name in braces from the path, such as {app}";
const BYTES_MAX: u64 = 1 << 40;

/// The configuration file of log-sidecar.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct FileKeys {
    /// Files to save, with the name of their stream.
    #[schemars(length(min = 1))]
    pub(super) logs: Deferred<Vec<LogKeys>>,
    /// Folder of the journal, which says what is saved. The default is `.log-sidecar` beside the first logs. The flag
    /// `--state-dir` replaces this key.
    pub(super) state: Option<Deferred<FilePath>>,
    /// Where logs are saved.
    pub(super) store: Deferred<StoreKeys>,
    /// When an object is written, and when a log is sealed.
    #[serde(default)]
    pub(super) cut: CutKeys,
    /// `1d` begins a new folder in the store each day. A date in the URL of the store has the same effect.
    #[serde(default)]
    pub(super) roll: Daily,
    /// `zstd` or `gzip`.
    #[serde(default)]
    pub(super) compression: CompressionWord,
    /// `lines` makes each object a compressed file with nothing but log lines, so that query engines can read whole
    /// folders. With `classic`, a JSON object named `seal` lies among them.
    #[serde(default)]
    pub(super) layout: LayoutWord,
    /// Which time fills `{date}` and `{hour}` in the URL of the store: that of the `upload`, or the timestamps in the
    /// `lines`.
    #[serde(default)]
    pub(super) date_from: DateFromWord,
    /// Secrets to replace before upload.
    pub(super) redact: Option<Deferred<Vec<RedactValue>>>,
    /// Delete rotated files that are saved, this long after their last line. Without this key, no file is deleted.
    pub(super) delete_after: Option<Time>,
    /// Give up the oldest deleted files that wait for the store or for an unknown writer, if they take more space than
    /// this. Without this key, there is no limit.
    pub(super) max_pinned: Option<Bytes<0, BYTES_MAX>>,
    /// Limits for the use of the machine, so that log-sidecar does not slow the application down.
    #[schemars(with = "Option<SpareKeys>")]
    pub(super) spare: Option<SpareValue>,
}

/// Files that are saved in the same way. An entry needs `path` and `stream`, or a `preset`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct LogKeys {
    /// Pattern of the files. `*`, `?`, `[a-z]` and `{log,txt}` work as in a shell; `**` stands for any number of
    /// folders. Write `\[` for a bracket in a name.
    pub(super) path: Option<Files>,
    /// Name of the stream, or a name in braces from the path, such as `{app}`.
    pub(super) stream: Option<StreamName>,
    /// `kubernetes` or `docker` sets `path` and `stream` for the logs of all containers on a machine.
    pub(super) preset: Option<Preset>,
    /// Files to leave out: patterns, or a mapping with `files` and with names of owners, such as `namespaces`.
    pub(super) exclude: Option<Deferred<ExcludeValue>>,
    /// Follow links that lead out of the folder of the pattern. Such links are refused otherwise.
    #[serde(default)]
    pub(super) follow_links: bool,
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
    /// Write an object when this much is new.
    pub(super) raw: Bytes<1024, BYTES_MAX>,
    /// Write an object when the oldest new line is this old.
    pub(super) age: Time,
    /// Seal a log when nothing was added for this long.
    pub(super) idle: Time,
    /// The same as `roll` at the top of the file.
    pub(super) roll: Daily,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
pub(super) enum RedactValue {
    /// A kind of secret that log-sidecar knows, such as `token` or `email`.
    Text(SecretKind),
    Mapping(RedactKeys),
}

/// A rule for your own kind of secret.
#[derive(Deserialize, JsonSchema)]
pub(super) struct RedactKeys {
    /// Name of the rule. `[NAME]` replaces each match.
    pub(super) name: String,
    /// Regular expression that matches the secret.
    pub(super) pattern: String,
}

#[derive(Deserialize)]
pub(super) enum SpareValue {
    Mapping(SpareKeys),
    /// Released versions ignore a value such as `off`.
    Text(IgnoredAny),
}

#[derive(Deserialize, JsonSchema)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct SpareKeys {
    /// Most bytes to read per second. Without this key, there is no limit.
    pub(super) rate: Option<Bytes<1024, BYTES_MAX>>,
    /// When lines have waited this much longer than `cut.age`, upload at normal priority and ignore `rate`.
    pub(super) max_lag: Time,
    /// Uploads at the same time.
    pub(super) uploads: Number<1, 64>,
}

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
    #[derive(Default)]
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
            roll: Daily(false),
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

fn files(path: &str) -> Result<Pattern, String> {
    let pattern = Pattern::new(path)?;
    if Path::new(path).is_dir() {
        Err(format!(
            "a pattern for the files in this folder, such as {path}/*.log*"
        ))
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

//! The configuration file.

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use management::duration::millis;
use management::settings::yaml::{Node, Value, read_file};
use management::settings::{Field, FileSettings, yaml_settings_beside};
use management::{ConfigError, Environment, Location};
use regex::Regex;

use super::{Config, Logs, Spare, StoreConfig, names, place_of_process};
use crate::generation::{Compression, PLACE_NAMES};
use crate::pattern::{Exclude, Pattern};
use crate::redaction::Redaction;
use crate::tail::Policy;

/// Keys of the file that have no flag.
const SECTIONS: [&str; 10] = [
    "logs",
    "state",
    "store",
    "cut",
    "compression",
    "redact",
    "roll",
    "delete-after",
    "max-pinned",
    "spare",
];
/// Common folders of logs, by the names that `preset` takes: name, path and stream.
const PRESETS: [(&str, &str, &str); 2] = [
    (
        "kubernetes",
        "/var/log/pods/{namespace}_{pod}_{uid}/{container}/*.log*",
        "{container}",
    ),
    (
        "docker",
        "/var/lib/docker/containers/{id}/*-json.log*",
        "{id}",
    ),
];
/// Default folder of the journal, on the volume of the logs.
const STATE: &str = ".log-sidecar";
const MAX: u64 = 1 << 40;
/// Dates and variables in the notations of Fluent Bit, Fluentd, Vector and shells. A percent sign with two digits
/// is a character in a URL.
static FOREIGN: LazyLock<Regex> = LazyLock::new(|| {
    let date = "(?P<date>%(?:[YymHMSjsTZzIpuGVU]|[FBbdeAa](?:$|[^0-9A-Fa-f])))";
    let variable = r"\$\{[^}]*\}|\$\([^)]*\)|\$[A-Z_][A-Z0-9_]*|%\{[^}]*\}|\{\{[^}]*\}\}";
    Regex::new(&format!("{date}|{variable}")).expect("a constant pattern, which the tests use")
});

/// The flags of a file, for `management`.
///
/// # Errors
/// The file cannot be read, or is not a configuration of log-sidecar.
pub fn read_settings(path: &Path) -> Result<FileSettings, ConfigError> {
    yaml_settings_beside(path, &SECTIONS)
}

pub(super) fn load(path: Option<&Path>, env: &dyn Environment) -> Result<Config, ConfigError> {
    let Some(path) = path else {
        let expected = "name a configuration file with `logs` and `store`: --config FILE";
        return Err(ConfigError::message(
            Location::Start,
            format!("no configuration: {expected}"),
        ));
    };
    let root = Node::parse(path, &read_file(path)?)?;
    let top = Field::top(path, &root);
    let store = top.required(
        "store",
        "the place to save to, such as {url: \"s3://bucket/logs\"}",
        |field| {
            for key in ["url", "endpoint"] {
                field.read(key, refuse_foreign_notation)?;
            }
            for key in ["tags", "metadata"] {
                for (_, value) in field.read(key, Field::entries)?.unwrap_or_default() {
                    refuse_foreign_notation(&value)?;
                }
            }
            StoreConfig::read(&field.map()?, env)
        },
    )?;
    let logs = top.required("logs", "a list of logs", |field| {
        field
            .items()?
            .iter()
            .map(|item| logs(item, &store, env))
            .collect::<Result<Vec<_>, _>>()
    })?;
    let Some(first) = logs.first() else {
        return Err(top.error(
            "logs: the list is empty; add an entry such as {stream: web, path: \"/logs/*.log*\"}",
        ));
    };
    top.read("state", refuse_foreign_notation)?;
    let state = top
        .read("state", folder)?
        .unwrap_or_else(|| first.path.base().join(STATE));
    let compression = top.read("compression", |field| {
        field.choice(&[("zstd", Compression::Zstd), ("gzip", Compression::Gzip)])
    })?;
    let redaction = top.read("redact", redaction)?.unwrap_or_default();
    let policy = Policy {
        whole_lines: !redaction.is_none(),
        ..policy(&top, &store)?
    };
    Ok(Config {
        logs,
        state,
        store,
        policy,
        compression: compression.unwrap_or_default(),
        redaction: Arc::new(redaction),
        spare: top.read("spare", spare)?.unwrap_or_default(),
    })
}

fn logs(item: &Field<'_>, store: &StoreConfig, env: &dyn Environment) -> Result<Logs, ConfigError> {
    let item = item.map()?;
    for key in ["path", "stream"] {
        item.read(key, refuse_foreign_notation)?;
    }
    let preset = item.read("preset", |field| {
        field.choice(&PRESETS.map(|(name, path, stream)| (name, (path, stream))))
    })?;
    let path = match (preset, item.read("path", |field| field.parse(files))?) {
        (_, Some(path)) => path,
        (Some((path, _)), None) => Pattern::new(path).map_err(|error| item.error(error))?,
        (None, None) => {
            return Err(item.error("path: missing; expected a pattern such as /logs/*.log*"));
        }
    };
    let stream = match (
        preset,
        item.read("stream", |field| field.value(NAME, name))?,
    ) {
        (_, Some(stream)) => stream,
        (Some((_, stream)), None) => stream.to_owned(),
        (None, None) => return Err(item.error(format!("stream: expected {NAME}"))),
    };
    if store.scheme == "file" && path.is_deep() && Path::new(&store.place).starts_with(path.base())
    {
        return Err(item.error("path: the pattern also matches files of the store, which would be saved again and again"));
    }

    let is_docker = item
        .get("preset")
        .is_some_and(|preset| preset.written() == Some("docker"));
    let exclude = item.read("exclude", |field| exclude(field, &path, is_docker))?;
    let path = path.without(exclude.unwrap_or_default());
    let follow_links = item.read("follow-links", Field::boolean)?.unwrap_or(false);
    item.finish()?;
    let mut place = store.prefix.clone();
    for named in names(&format!("{stream}/{place}"))
        .map(str::to_owned)
        .collect::<Vec<_>>()
    {
        let is_filled_later = PLACE_NAMES.contains(&named.as_str());
        if is_filled_later || path.names().any(|known| known == named) {
            continue;
        }
        if !["namespace", "pod", "host"].contains(&named.as_str()) {
            return Err(item.error(format!(
                "store: {{{named}}} has no value, because the path of these logs has no {{{named}}}"
            )));
        }
        // Commands that only read the store may run on another machine, where this folder does not exist.
        let value = place_of_process(&named, env).unwrap_or_else(|| format!("no-{named}"));
        place = place.replace(&format!("{{{named}}}"), &value);
    }
    if names(&stream).any(|named| path.names().all(|known| known != named)) {
        return Err(item.error("stream: a name in braces has no value, because the path of these logs does not have it"));
    }

    let place = format!("{place}/{stream}").trim_start_matches('/').into();
    Ok(Logs {
        path,
        follow_links,
        stream: stream.into(),
        place,
    })
}

/// Refuses dates and variables in the notations of other programs, which would otherwise be taken literally.
fn refuse_foreign_notation(field: &Field<'_>) -> Result<(), ConfigError> {
    let Some(text) = field.written() else {
        return Ok(());
    };
    let Some(found) = FOREIGN.captures(text) else {
        return Ok(());
    };

    let is_date = found.name("date").is_some();
    let is_place = field.key().ends_with("url");
    let is_path = field.key().ends_with("path");
    let expected = if is_date && is_place {
        "names in braces, such as {date}, or {year}/{month}/{day}/{hour}"
    } else if is_date && is_path {
        "`*` for what changes in a name"
    } else if is_date {
        "a text without a date, because dates are not filled in here"
    } else if is_place {
        "a value, or {namespace}, {pod} and {host}, which come from the path of a log or from the environment"
    } else {
        "a value, because variables are not replaced here"
    };
    let found = format!("`{}`", found[0].trim_end_matches('/'));
    Err(field.odd(found, expected))
}

/// Reads `exclude`: patterns of files, or names of owners such as pods.
fn exclude(field: &Field<'_>, path: &Pattern, is_docker: bool) -> Result<Exclude, ConfigError> {
    let mut exclude = if is_docker {
        Exclude::of_docker()
    } else {
        Exclude::default()
    };
    let mut add_files = |field: &Field<'_>| -> Result<(), ConfigError> {
        for (text, place) in texts(field)? {
            exclude
                .add_files(&text, path.base())
                .map_err(|expected| place.wrong(expected))?;
        }
        Ok(())
    };
    let Value::Map(_) = &field.node().value else {
        add_files(field)?;
        return Ok(exclude);
    };

    if let Some(files) = field.get("files").or(field.get("file")) {
        add_files(&files)?;
    }
    let owners: Vec<&str> = if is_docker {
        vec!["namespace", "pod", "container", "service", "image", "id"]
    } else {
        path.names().collect()
    };
    for owner in owners {
        let Some(names) = field.get(&format!("{owner}s")).or(field.get(owner)) else {
            continue;
        };
        for (text, place) in texts(&names)? {
            exclude
                .add_owner(owner, &text)
                .map_err(|expected| place.wrong(expected))?;
        }
    }
    field.finish()?;
    Ok(exclude)
}

/// Reads one string or a list of strings, each with its field for error messages. Commas also separate strings,
/// as in Fluent Bit.
fn texts<'f>(field: &Field<'f>) -> Result<Vec<(String, Field<'f>)>, ConfigError> {
    let fields = match &field.node().value {
        Value::List(_) => field.items()?,
        _ => vec![field.clone()],
    };
    let mut texts = Vec::new();
    for field in fields {
        let text = field.text()?;
        let parts = if text.contains('{') {
            vec![&text[..]]
        } else {
            text.split(',').map(str::trim).collect()
        };
        texts.extend(
            parts
                .into_iter()
                .map(|part| (part.to_owned(), field.clone())),
        );
    }
    Ok(texts)
}

fn folder(field: &Field<'_>) -> Result<PathBuf, ConfigError> {
    let expected = "a folder, such as /logs/.log-sidecar";
    field.value(expected, |text| (!text.is_empty()).then_some(()))?;
    field.path()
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

const NAME: &str =
    "a name of letters, digits, '.', '_' and '-', or a name in braces from the path, such as {app}";

fn name(text: &str) -> Option<String> {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "._-{}".contains(character);
    let is_valid = !text.is_empty() && !text.starts_with('.') && text.chars().all(is_allowed);
    is_valid.then(|| text.to_owned())
}

fn policy(top: &Field<'_>, store: &StoreConfig) -> Result<Policy, ConfigError> {
    let day = Duration::from_hours(24);
    let mut policy = Policy {
        raw: 64 << 20,
        age_ms: 60_000,
        idle_ms: millis(day),
        daily: names(&store.prefix).any(|name| PLACE_NAMES.contains(&name) && name != "file"),
        delete_ms: top.read("delete-after", Field::duration)?.map(millis),
        pinned_max: top.read("max-pinned", |field| field.bytes(0..=MAX))?,
        whole_lines: false,
    };
    let daily = |field: &Field<'_>| field.choice(&[("1d", true), ("never", false)]);
    if let Some(cut) = top.read("cut", Field::map)? {
        policy.raw = cut
            .read("raw", |field| field.bytes(1024..=MAX))?
            .unwrap_or(policy.raw);
        policy.age_ms = cut
            .read("age", Field::duration)?
            .map_or(policy.age_ms, millis);
        policy.idle_ms = cut
            .read("idle", Field::duration)?
            .map_or(policy.idle_ms, millis);
        policy.daily |= cut.read("roll", daily)?.unwrap_or(false);
        cut.finish()?;
    }
    policy.daily |= top.read("roll", daily)?.unwrap_or(false);
    Ok(policy)
}

fn redaction(field: &Field<'_>) -> Result<Redaction, ConfigError> {
    let mut redaction = Redaction::default();
    for item in field.items()? {
        let (name, pattern) = match item.written() {
            Some(preset) => (preset.to_owned(), None),
            None => {
                let name = item.required(
                    "name",
                    "a name for this rule; [NAME] replaces each match",
                    Field::text,
                )?;
                (
                    name,
                    Some(item.required("pattern", "a regular expression", Field::text)?),
                )
            }
        };
        item.finish()?;
        redaction
            .add(&name, pattern.as_deref())
            .map_err(|expected| item.wrong(expected))?;
    }
    Ok(redaction)
}

fn spare(field: &Field<'_>) -> Result<Spare, ConfigError> {
    let default = Spare::default();
    let spare = Spare {
        rate: field.read("rate", |field| field.bytes(1024..=MAX))?,
        max_lag: field
            .read("max-lag", Field::duration)?
            .unwrap_or(default.max_lag),
        uploads: field
            .read("uploads", |field| field.number(1..=64))?
            .unwrap_or(default.uploads),
    };
    field.finish()?;
    Ok(spare)
}

impl Default for Spare {
    fn default() -> Self {
        Self {
            rate: None,
            max_lag: Duration::from_mins(5),
            uploads: 2,
        }
    }
}

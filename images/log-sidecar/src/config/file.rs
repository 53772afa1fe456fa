//! Turns the keys of the configuration file into a [`Config`], and checks that they fit together.

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use management::settings::values::{Deferred, Time};
use management::settings::yaml::{Node, Value, read_file};
use management::settings::{Field, FileSettings, key_names, yaml_settings_beside};
use management::{ConfigError, Environment, Location};
use redaction::Redaction;
use regex::Regex;
use tailing::generation::PLACE_NAMES;
use tailing::seal::Layout;
use tailing::tail::{PartialLine, Policy};

use super::keys::{FileKeys, LogKeys, LogStoreKeys, NAME, Preset, RedactValue};
use super::{Config, DateFrom, Logs, PROCESS_NAMES, Spare, StoreConfig, names, placeholder_value};
use crate::pattern::{Exclude, Pattern};
use crate::times::{Description, Descriptions};

/// Default directory of the journal, on the volume of the logs.
const STATE: &str = ".log-sidecar";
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
pub(crate) fn read_settings(path: &Path) -> Result<FileSettings, ConfigError> {
    yaml_settings_beside(path, key_names::<FileKeys>())
}

pub(super) fn load(path: Option<&Path>, env: &dyn Environment) -> Result<Config, ConfigError> {
    let Some(path) = path else {
        let message = "no configuration: name a configuration file with `logs` and `store`: --config FILE, or mount it at /etc/log-sidecar/log-sidecar.yml; or save the logs below /logs with --store URL";
        return Err(ConfigError::message(Location::Start, message));
    };
    parse(path, &read_file(path)?, env)
}

/// Reads the text of a file. `path` is only used in messages.
pub(super) fn parse(path: &Path, text: &str, env: &dyn Environment) -> Result<Config, ConfigError> {
    let root = Node::parse(path, text)?;
    let top = Field::top(path, &root);
    top.require(
        "store",
        "the place to save to, such as {url: \"s3://bucket/logs\"}",
    )?;
    top.require("logs", "a list of logs")?;
    let keys: FileKeys = top.deserialize()?;

    let mut warnings = Vec::new();
    let store_field = keys.store.field(&top);
    StoreConfig::require_mapping(&store_field)?;
    let store_keys: LogStoreKeys = store_field.deserialize_keys(&["write-only"])?;
    let store = store(&store_field, env, &mut warnings)?;
    let mut all_logs = Vec::new();
    let mut descriptions = Descriptions::default();
    for item in keys.logs.field(&top).items()? {
        all_logs.push(logs(&item, &store, env, &mut descriptions, &mut warnings)?);
    }
    let Some(first) = all_logs.first() else {
        return Err(top.error(
            "logs: the list is empty; add an entry such as {stream: web, path: \"/logs/*.log*\"}",
        ));
    };

    warn_of_foreign_notations(&top, &["state"], &mut warnings);
    let state = match keys.state {
        Some(state) => {
            let dir = state.field(&top);
            let expected = "a directory, such as /logs/.log-sidecar";
            dir.value(expected, |text| (!text.is_empty()).then_some(()))?;
            state.read(&top)?.0
        }
        None => first.path.base().join(STATE),
    };
    let redaction = redaction(keys.redact, &top)?;
    for section in ["cut", "spare"].iter().filter_map(|name| top.get(name)) {
        section.finish()?;
    }

    let has_date = names(&store.prefix).any(|name| PLACE_NAMES.contains(&name) && name != "file");
    let date_from = keys.date_from.0;
    if let Some(field) = top.get("date-from")
        && date_from == DateFrom::Lines
        && !has_date
    {
        return Err(field.error("store.url has no date that the lines could fill; add one, as in s3://bucket/logs/dt={date}"));
    }
    if store_keys.write_only && keys.delete_after.is_some() {
        let message = "a file is deleted only after its seal was read from the store; remove this key or store.write-only";
        return Err(top.at("delete-after").error(message));
    }
    let ignore_older = keys.ignore_older.map(|age| age.0);
    if ignore_older.is_some_and(|age| age.is_zero()) {
        let expected = "an age above zero, such as 7d; remove the key to save all files";
        return Err(top.at("ignore-older").invalid_value(expected));
    }
    let has_daily_prefixes = has_date || keys.roll.0;
    let layout = keys.layout.map(|word| word.0);
    let policy = Policy {
        raw: keys.cut.raw.0,
        age: whole_millis(keys.cut.age),
        idle: whole_millis(keys.cut.idle),
        daily: has_daily_prefixes && date_from == DateFrom::Upload,
        ignore_older,
        delete_after: keys.delete_after.map(whole_millis),
        pinned_max: keys.max_pinned.map(|bytes| bytes.0),
        // A user who sets the size or the age of objects gets no smaller ones.
        uploads_early: top
            .get("cut")
            .is_none_or(|cut| cut.get("age").or(cut.get("raw")).is_none()),
        partial_line: match layout {
            _ if !redaction.is_none() => PartialLine::AfterIdle,
            Some(Layout::Lines) => PartialLine::AtEndOfLog,
            Some(Layout::Classic) | None => PartialLine::AfterAge,
        },
    };
    let spare = keys.spare.unwrap_or_default();
    Ok(Config {
        logs: all_logs,
        descriptions,
        state,
        store,
        is_write_only: store_keys.write_only,
        policy,
        compression: keys.compression.0,
        layout: layout.unwrap_or(Layout::Lines),
        date_from,
        redaction: Arc::new(redaction),
        spare: Spare {
            rate: spare.rate.map(|bytes| bytes.0),
            max_lag: spare.max_lag.0,
            uploads: spare.uploads.0,
        },
        warnings,
    })
}

fn store(
    field: &Field<'_>,
    env: &dyn Environment,
    warnings: &mut Vec<String>,
) -> Result<StoreConfig, ConfigError> {
    warn_of_foreign_notations(field, &["url", "endpoint"], warnings);
    for texts in ["tags", "metadata"].iter().filter_map(|key| field.get(key)) {
        for (_, value) in texts.entries()? {
            refuse_foreign_notation(&value)?;
        }
    }
    StoreConfig::read(field, env)
}

fn logs(
    item: &Field<'_>,
    store: &StoreConfig,
    env: &dyn Environment,
    descriptions: &mut Descriptions,
    warnings: &mut Vec<String>,
) -> Result<Logs, ConfigError> {
    warn_of_foreign_notations(item, &["path"], warnings);
    if let Some(stream) = item.get("stream") {
        refuse_foreign_notation(&stream)?;
    }
    let keys: LogKeys = item.deserialize()?;
    let path = match (keys.path, keys.preset) {
        (Some(path), _) => path.0,
        (None, Some(preset)) => Pattern::new(preset.path()).map_err(|error| item.error(error))?,
        (None, None) => {
            return Err(item.error("path: missing; expected a pattern such as /logs/*.log*"));
        }
    };
    let stream = match (keys.stream, keys.preset) {
        (Some(stream), _) => stream.0,
        (None, Some(preset)) => preset.stream().to_owned(),
        (None, None) => return Err(item.error(format!("stream: expected {NAME}"))),
    };
    if store.scheme == "file" && path.is_deep() && Path::new(&store.place).starts_with(path.base())
    {
        return Err(item.error("path: the pattern also matches files of the store, which would be saved again and again"));
    }

    let is_docker = keys.preset == Some(Preset::Docker);
    let exclude = match keys.exclude {
        Some(value) => exclude(&value.field(item), &path, keys.preset)?,
        None => Exclude::default(),
    };
    let path = path.without(exclude);
    item.finish()?;
    let mut place = store.prefix.clone();
    // The logs that the presets find belong to a machine, and do not move from pod to pod.
    let pod_parent = pod_parent(&place, &path, env).filter(|_| keys.preset.is_none());
    for named in names(&format!("{stream}/{}", store.prefix)) {
        let is_filled_later = PLACE_NAMES.contains(&named);
        if is_filled_later || path.names().any(|known| known == named) {
            continue;
        }
        if !PROCESS_NAMES.contains(&named) {
            if is_variable(named, &store.prefix) {
                continue;
            }
            return Err(item.error(format!(
                "store: {{{named}}} has no value, because the path of these logs has no {{{named}}}; other names are \
                 {{date}}, {{namespace}}, {{pod}} and {{host}}"
            )));
        }
        // Commands that only read the store may run on another machine, where this directory does not exist.
        let value = placeholder_value(named, env).unwrap_or_else(|| format!("no-{named}"));
        place = place.replace(&format!("{{{named}}}"), &value);
    }
    if names(&stream).any(|named| path.names().all(|known| known != named)) {
        return Err(item.error("stream: a name in braces has no value, because the path of these logs does not have it"));
    }

    let description = Description {
        zone: keys.zone.map(|zone| zone.0),
        format: keys.time_format.map(|format| format.0),
    };
    descriptions
        .add(&stream, &path, description)
        .map_err(|error| item.error(error))?;

    let place = format!("{place}/{stream}").trim_start_matches('/').into();
    Ok(Logs {
        path,
        follow_links: keys.follow_links,
        skips_binary: keys.skip_binary,
        pod_parent,
        stream: stream.into(),
        place,
        is_docker,
    })
}

/// Returns the common parent of all pods' key prefixes. `None` if all pods save these files under one prefix.
fn pod_parent(prefix: &str, path: &Pattern, env: &dyn Environment) -> Option<Arc<str>> {
    let is_of_process = |name: &str| path.names().all(|known| known != name);
    let depends_on_pod = |name: &str| ["pod", "host"].contains(&name) && is_of_process(name);
    if !names(prefix).any(depends_on_pod) {
        return None;
    }

    // A volume stays in its namespace.
    let namespace = placeholder_value("namespace", env).filter(|_| is_of_process("namespace"));
    let prefix = match namespace {
        Some(namespace) => prefix.replace("{namespace}", &namespace),
        None => prefix.to_owned(),
    };
    let (fixed_part, _) = prefix.split_once('{')?;
    let (parent, _) = fixed_part.rsplit_once('/').unwrap_or_default();
    Some(parent.into())
}

/// Whether a name in braces is always written as a variable of a shell in this text, as in `${POD_NAME}`.
fn is_variable(name: &str, text: &str) -> bool {
    let in_braces = format!("{{{name}}}");
    let mut places = text.match_indices(&in_braces);
    text.contains(&in_braces) && places.all(|(start, _)| text[..start].ends_with('$'))
}

/// Adds a warning for each of these keys that has a date or a variable in the notation of another program. Such
/// values are not refused, because released versions have saved logs under them.
fn warn_of_foreign_notations(parent: &Field<'_>, keys: &[&str], warnings: &mut Vec<String>) {
    for field in keys.iter().filter_map(|key| parent.get(key)) {
        if let Err(error) = refuse_foreign_notation(&field) {
            warnings.push(format!("{error}; the text is used as it is written"));
        }
    }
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
    Err(field.unexpected(found, expected))
}

/// Rounds a setting to the resolution of the clocks.
fn whole_millis(time: Time) -> Duration {
    Duration::from_millis(time.millis())
}

/// Reads `exclude`: patterns of files, or names of owners such as pods.
fn exclude(
    field: &Field<'_>,
    path: &Pattern,
    preset: Option<Preset>,
) -> Result<Exclude, ConfigError> {
    let is_docker = preset == Some(Preset::Docker);
    let mut exclude = if is_docker {
        Exclude::for_docker()
    } else {
        Exclude::default()
    };
    let files = if field.is_mapping() {
        field.get("files").or(field.get("file"))
    } else {
        Some(field.clone())
    };
    if let Some(files) = files {
        for (text, place) in texts(&files)? {
            exclude
                .add_files(&text, path.base())
                .map_err(|expected| place.invalid_value(expected.to_string()))?;
        }
    }
    if !field.is_mapping() {
        return Ok(exclude);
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
                .map_err(|expected| place.invalid_value(expected.to_string()))?;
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
        for part in parts {
            texts.push((part.to_owned(), field.clone()));
        }
    }
    Ok(texts)
}

fn redaction(
    rules: Option<Deferred<Vec<RedactValue>>>,
    top: &Field<'_>,
) -> Result<Redaction, ConfigError> {
    let mut redaction = Redaction::default();
    let Some(rules) = rules else {
        return Ok(redaction);
    };
    for item in rules.field(top).items()? {
        if item.is_mapping() {
            item.require("name", "a name for this rule; [NAME] replaces each match")?;
            item.require("pattern", "a regular expression")?;
        }
        let added = match item.deserialize()? {
            RedactValue::Text(name) => redaction.add(&name.0, None),
            RedactValue::Mapping(rule) => redaction.add(&rule.name, Some(&rule.pattern)),
        };
        item.finish()?;
        added.map_err(|expected| item.invalid_value(expected.to_string()))?;
    }
    Ok(redaction)
}

//! The section `notify` of the configuration file, and the flag `--notify`.

use anyhow::bail;
use management::ConfigError;
use management::settings::{Field, scalar};
use queue::notify::{Notify, Target};
use reqwest::Url;
use schemars::JsonSchema;
use serde::Deserialize;

const EXPECTED: &str =
    "a program with its arguments, such as [notify-send, done], or the URL of a webhook";

/// Each key has a program with its arguments, or the URL of a webhook.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct NotifyKeys {
    /// Command or webhook for each submission that has ended.
    submission: Option<TargetValue>,
    /// Command or webhook for each item that was dead-lettered.
    dead: Option<TargetValue>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(untagged)]
enum TargetValue {
    List(#[schemars(length(min = 1))] Vec<String>),
    Text(Webhook),
}

scalar!(Webhook(Url), EXPECTED, |text| {
    let url: Url = text.parse().ok()?;
    ["http", "https"].contains(&url.scheme()).then_some(url)
});

/// Reads the section `notify` of the configuration file.
///
/// # Errors
/// A key or a value is wrong.
pub(crate) fn read(section: &Field<'_>) -> Result<Notify, ConfigError> {
    let keys: NotifyKeys = section.deserialize()?;
    let notify = Notify {
        submission: target(keys.submission, &section.at("submission"))?,
        dead: target(keys.dead, &section.at("dead"))?,
    };
    section.finish()?;
    Ok(notify)
}

/// Reads the value of the flag `--notify`: the URL of a webhook, or a command for a shell.
///
/// # Errors
/// The value is empty or a damaged URL.
pub(crate) fn read_flag(text: &str) -> anyhow::Result<Target> {
    if text.trim().is_empty() {
        bail!("expected the URL of a webhook, or a command");
    }
    let is_url = text.starts_with("http://") || text.starts_with("https://");
    if is_url {
        let url: Url = text.parse()?;
        return Ok(Target::Webhook(url.into()));
    }
    let command = ["sh", "-c", text].map(str::to_owned);
    Ok(Target::Command(command.into()))
}

fn target(value: Option<TargetValue>, field: &Field<'_>) -> Result<Option<Target>, ConfigError> {
    match value {
        None => Ok(None),
        Some(TargetValue::Text(url)) => Ok(Some(Target::Webhook(url.0.into()))),
        Some(TargetValue::List(command)) if command.is_empty() => {
            Err(field.invalid_value(EXPECTED))
        }
        Some(TargetValue::List(command)) => Ok(Some(Target::Command(command))),
    }
}

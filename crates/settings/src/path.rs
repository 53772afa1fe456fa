//! Reads paths as users write them in flags, variables and configuration files.
//!
//! No shell expands these texts. Without this module, `~/results` would be in a directory named `~`, and `s3://bucket`
//! in a directory named `s3:`. Earlier versions took every path as it was written, and the data that they stored under
//! such names must still be found.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::Expected;

/// The warnings about paths, each with whether it was shown. A path is read several times, and its warning is shown
/// once.
static WARNINGS: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());

/// A path that was read, with a warning if it may not be what the user meant.
#[derive(Debug, PartialEq, Eq)]
struct Reading {
    path: PathBuf,
    warning: Option<String>,
}

/// Reads a path in which `~/` stands for the home directory `home`. Relative paths begin in the directory `base`.
/// A path that begins with `./`, or has `/./` in it, is taken as written.
///
/// # Errors
/// The text is a URL or a path of Windows, or two directories with data fit it. The error describes the expected value.
pub(crate) fn parse(text: &str, home: Option<&str>, base: &Path) -> Result<PathBuf, Expected> {
    let reading = read(text, home, &|path| holds_data(&base.join(path)))?;
    if let Some(warning) = reading.warning {
        warn(warning);
    }
    Ok(reading.path)
}

/// Logs the warning, or keeps it for [`take_warnings`] while the process has no log.
fn warn(warning: String) {
    let mut warnings = WARNINGS.lock();
    if warnings.contains_key(&warning) {
        return;
    }
    let has_log = tracing::dispatcher::has_been_set();
    if has_log {
        tracing::warn!(target: "management", warning, "check the configuration");
    }
    warnings.insert(warning, has_log);
}

/// The warnings about paths that have not been shown yet.
pub fn take_warnings() -> Vec<String> {
    let mut new = Vec::new();
    for (warning, is_shown) in WARNINGS.lock().iter_mut() {
        if !*is_shown {
            new.push(warning.clone());
        }
        *is_shown = true;
    }
    new
}

/// Whether the path is a file, or a directory that is not known to be empty.
fn holds_data(path: &Path) -> bool {
    match path.read_dir() {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => path.exists(),
    }
}

fn read(
    text: &str,
    home: Option<&str>,
    holds_data: &dyn Fn(&Path) -> bool,
) -> Result<Reading, Expected> {
    if text.starts_with("./") || text.contains("/./") {
        return Ok(Reading::plain(text));
    }
    if text == "~" || text.starts_with("~/") {
        return read_in_home(text, home, holds_data);
    }

    let first = text.split('/').next().unwrap_or_default();
    if first.starts_with('~') && text.contains('/') {
        let reason = "only ~/ stands for a home directory";
        return Ok(Reading::as_written(text, reason));
    }
    if text.split('/').any(is_variable) {
        let reason = "variables in paths are not replaced";
        return Ok(Reading::as_written(text, reason));
    }
    match expected_in_place_of(text) {
        None => Ok(Reading::plain(text)),
        Some(_) if holds_data(Path::new(text)) => {
            let reason = "a local directory of this name holds data";
            Ok(Reading::as_written(text, reason))
        }
        Some(expected) => Err(Expected(expected)),
    }
}

/// Reads a path that begins with `~`. A directory named `~` is used only if it holds data.
fn read_in_home(
    text: &str,
    home: Option<&str>,
    holds_data: &dyn Fn(&Path) -> bool,
) -> Result<Reading, Expected> {
    let Some(home) = home.filter(|home| !home.is_empty()) else {
        return Ok(Reading::as_written(text, "the variable HOME is not set"));
    };
    let in_home = format!("{home}{}", &text[1..]);
    if !holds_data(Path::new(text)) {
        return Ok(Reading::plain(&in_home));
    }
    if holds_data(Path::new(&in_home)) {
        return Err(Expected(format!(
            "either ./{text} or {in_home}, because both hold data; write the one that you mean"
        )));
    }
    let reason = "the directory named ~ holds data, and the home directory does not";
    Ok(Reading::as_written(text, reason))
}

/// The form that is expected in place of a URL or a path of Windows. `None` for any other text.
fn expected_in_place_of(text: &str) -> Option<String> {
    if let Some((scheme, path)) = text.split_once("://")
        && !scheme.is_empty()
        && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric())
    {
        return Some(match scheme {
            "file" => format!("a path without file://, such as {path}"),
            _ => "a path on this machine instead of a URL".to_owned(),
        });
    }
    if let [drive, b':', b'\\' | b'/', ..] = text.as_bytes()
        && drive.is_ascii_alphabetic()
    {
        let drive = char::from(*drive).to_ascii_lowercase();
        return Some(format!(
            "a path of Linux; in WSL, this drive of Windows is /mnt/{drive}"
        ));
    }
    None
}

impl Reading {
    fn plain(text: &str) -> Self {
        Self {
            path: PathBuf::from(text),
            warning: None,
        }
    }

    fn as_written(text: &str, reason: &str) -> Self {
        let explicit = if text.starts_with('/') {
            format!("/.{text}")
        } else {
            format!("./{text}")
        };
        Self {
            path: PathBuf::from(text),
            warning: Some(format!(
                "the path {text} is used as it is written, because {reason}; write {explicit} if you mean that"
            )),
        }
    }
}

/// Whether the text has the form `$NAME` or `${NAME}`, which a shell would replace.
fn is_variable(text: &str) -> bool {
    let Some(name) = text.strip_prefix('$') else {
        return false;
    };
    let name = match name.strip_prefix('{') {
        Some(name) => name.strip_suffix('}').unwrap_or_default(),
        None => name,
    };
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    !name.is_empty() && name.chars().all(is_part)
}

#[cfg(test)]
mod tests;

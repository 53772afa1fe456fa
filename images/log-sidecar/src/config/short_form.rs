//! Turns `--store` into the configuration file that means the same, which is then read like any file.

use std::path::Path;

use management::settings::ProcessEnvironment;
use management::{ConfigError, Loaded, Location};

use super::{Args, Config, USUAL_FILE, file, names};

/// The image has this directory, and users mount a volume there.
const STATE: &str = "/var/lib/log-sidecar/journal";

/// The text of the equivalent file, if the call has `--store`.
pub(crate) fn equivalent_file(args: &Args) -> Option<String> {
    let mut url = args.store.as_deref()?.to_owned();
    if !names(&url).any(|name| name == "date" || name == "day") {
        url = format!("{}/dt={{date}}", url.trim_end_matches('/'));
    }
    let state = args.state_dir.as_deref().unwrap_or(Path::new(STATE));

    // A JSON string is also a YAML string.
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    // The journal is text too, and changes with each upload.
    let exclude = match state.strip_prefix("/logs") {
        Ok(_) => format!(", exclude: [{}]", quoted(&state.to_string_lossy())),
        Err(_) => String::new(),
    };
    Some(format!(
        "logs: [{{stream: logs, path: \"/logs/**/*\", skip-binary: true{exclude}}}]\n\
         store: {{url: {}}}\n\
         state: {}\n\
         layout: lines\n",
        quoted(&url),
        quoted(&state.to_string_lossy())
    ))
}

/// Reads the equivalent file. Errors name the flag or its variable, because the user has not written that file.
pub(super) fn load(loaded: &Loaded<Args>, text: &str) -> Result<Config, ConfigError> {
    let location = loaded.effective.location("store");
    let mounted = USUAL_FILE.may_exist().then_some(Path::new(USUAL_FILE.0));
    if let Some(path) = loaded.shared.config.as_deref().or(mounted) {
        let message = format!(
            "this setting replaces the configuration file, but there is also {}; remove one of them",
            path.display()
        );
        return Err(ConfigError::message(location, message));
    }

    let label = location.to_string();
    file::parse(Path::new(&label), text, &ProcessEnvironment).map_err(|error| {
        match error.location() {
            Location::File(..) => error.moved_to(location),
            _ => error,
        }
    })
}

//! Turns URLs on the command line into the configuration file that means the same.
//!
//! The process then reads that text like any file. So a user who saves the output of `check` moves no keys.

use std::path::Path;

use management::settings::{EffectiveValue, Source};
use management::{ConfigError, Loaded, Location, Subcommand, duration};
use serde_json::Value;

use super::{Args, OwnCommand, Target};

/// Stands for the path of a file in messages.
pub(super) const ARGUMENTS: &str = "(arguments)";
/// The flags that stand for keys of the route.
const ROUTE_FLAGS: [&str; 3] = ["merge", "table-header", "timeout"];

/// Collects the URLs before and after a subcommand, and applies the default address for them.
pub(super) fn complete(loaded: &mut Loaded<Args>) {
    let args = &mut loaded.args;
    match &loaded.subcommand {
        Subcommand::Check(matches) => {
            let urls = matches.get_many("urls").into_iter().flatten();
            args.urls.extend(urls.cloned());
        }
        Subcommand::Own(OwnCommand::Run { urls }) => args.urls.extend_from_slice(urls),
        _ => {}
    }

    if !loaded.args.urls.is_empty() && !is_set(loaded, "listen") {
        loaded.args.listen = loaded.args.listen_without_file;
        let value = EffectiveValue::new(loaded.args.listen.to_string().into(), Source::Default);
        loaded.effective.insert("listen", value);
    }
}

/// The text of the file for the URLs of a call. `None` if the call has no URLs.
///
/// # Errors
/// An argument is invalid, the call also has a file, or it has a flag for URLs without any URL.
pub(crate) fn equivalent_file(loaded: &Loaded<Args>) -> Result<Option<String>, ConfigError> {
    let args = &loaded.args;
    if args.urls.is_empty() {
        return match ROUTE_FLAGS.into_iter().find(|flag| is_set(loaded, flag)) {
            None => Ok(None),
            Some(flag) => Err(ConfigError::message(
                loaded.effective.location(flag),
                format!(
                    "this setting needs URLs as arguments; in a file, each route has its own `{flag}`"
                ),
            )),
        };
    }
    check_urls(&args.urls)?;
    if let Some(path) = &loaded.shared.config {
        let message = "URLs are also given as arguments; remove either them or this file";
        return Err(ConfigError::message(
            Location::File(path.clone(), None),
            message,
        ));
    }

    let listen = args.listen;
    let mut text = format!("listen: \"{listen}\"\nroutes:\n- path: /\n  leaf:\n    shard-urls:\n");
    for url in &args.urls {
        text += &format!("    - {}\n", Value::from(url.as_str()));
    }

    // Further lines of the merger are indented, so that they cannot become keys of the route.
    let merge_lines: Vec<&str> = args.merge.trim().split(['\n', '\r']).collect();
    let values = [
        Some(merge_lines.join("\n    ")),
        args.table_header.map(|has_header| has_header.to_string()),
        Some(duration::format(args.timeout)),
    ];
    for (flag, value) in ROUTE_FLAGS.into_iter().zip(values) {
        let Some(value) = value else {
            continue;
        };
        text += &format!("  {flag}: {value}\n");
        // The text was valid so far, so an error concerns this flag.
        super::read(Path::new(ARGUMENTS), &text)
            .map_err(|error| error.moved_to(loaded.effective.location(flag)))?;
    }
    Ok(Some(text))
}

fn is_set(loaded: &Loaded<Args>, flag: &str) -> bool {
    let value = loaded.effective.get(flag);
    value.is_some_and(|value| value.source != Source::Default)
}

fn check_urls(urls: &[String]) -> Result<(), ConfigError> {
    let mut shards = Vec::with_capacity(urls.len());
    for url in urls {
        let invalid = |expected: &str| ConfigError::new(Location::Start, None, url, expected);
        if url.parse::<bool>().is_ok() {
            return Err(invalid(&format!(
                "a URL; write --table-header={url} with `=`"
            )));
        }
        if !url.contains("://") {
            return Err(invalid(
                "a URL such as http://leaf:8000, or a command; see --help",
            ));
        }

        let target = Target::parse(url).map_err(|error| invalid(&error.to_string()))?;
        let shard = Target {
            authority: target.authority.to_ascii_lowercase(),
            path: target.path.trim_end_matches('/').to_owned(),
            ..target
        };
        if shards.contains(&shard) {
            return Err(invalid(
                "each URL only once, because its data would count twice",
            ));
        }
        shards.push(shard);
    }
    Ok(())
}

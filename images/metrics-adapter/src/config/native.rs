//! Reads the configuration file of metrics-adapter.

use std::path::Path;

use management::settings::yaml::{Node, read_file};
use management::settings::{Field, FileSettings, key_names};
use management::{ConfigError, Environment};

use super::inputs;
use super::keys::inputs::Source;
use super::keys::{FileKeys, WebKeys};
use super::pushed::{self, ParsedInputs};
use super::web;
use super::{Args, Config, Mode, invalid_flag, is_listen};

/// Flags that may stand under `limits`.
pub(super) const LIMITS: [&str; 11] = [
    "series-max",
    "family-series-max",
    "series-bytes-max",
    "label-bytes-max",
    "overflow",
    "connections-max",
    "stale-max",
    "body-bytes-max",
    "pulled-series-max",
    "target-sessions-max",
    "target-scrapes-max",
];

/// Reads the flags in a configuration file.
///
/// # Errors
/// The file cannot be read or is invalid.
pub fn read_settings(path: &Path) -> Result<FileSettings, ConfigError> {
    settings(&Field::top(path, &Node::parse(path, &read_file(path)?)?))
}

fn settings(top: &Field<'_>) -> Result<FileSettings, ConfigError> {
    let mut settings = FileSettings {
        path: top.file().to_owned(),
        sections: key_names::<FileKeys>()
            .iter()
            .map(ToString::to_string)
            .collect(),
        ..FileSettings::default()
    };
    for (key, field) in top.entries()? {
        match key.text.as_str() {
            "limits" if field.node().is_null() => {}
            "limits" => limits(&field, &mut settings)?,
            name if key_names::<FileKeys>().contains(&name) => {}
            name => settings.insert(name, &field)?,
        }
    }
    Ok(settings)
}

/// Reads the flags under `limits`.
fn limits(section: &Field<'_>, settings: &mut FileSettings) -> Result<(), ConfigError> {
    let mut entries = section.entries()?.into_iter();
    if let Some((key, _)) = entries.find(|(key, _)| !LIMITS.contains(&key.text.as_str())) {
        return Err(section.unknown(key, &LIMITS));
    }
    for name in LIMITS {
        if let Some(limit) = section.get(name) {
            settings.insert(name, &limit)?;
        }
    }
    Ok(())
}

pub(super) fn load(
    args: &Args,
    file: Option<&Path>,
    env: &dyn Environment,
) -> Result<Config, ConfigError> {
    if !is_listen(&args.listen) {
        return Err(invalid_flag("listen", &args.listen, "[HOST]:PORT"));
    }
    let mut config = Config::new(Mode::Own, args, &args.listen, &args.metrics_path);
    config.web.lifecycle = args.lifecycle;
    let path = file.unwrap_or(Path::new(""));
    let text = file.map(read_file).transpose()?.unwrap_or_default();
    let root = Node::parse(path, &text)?;
    let top = Field::top(path, &root);
    let keys: FileKeys = top.deserialize()?;
    inputs(&mut config, args, &keys, &top, env)?;
    if let Some(section) = keys.web {
        let section = section.field(&top);
        let web_keys: WebKeys = section.deserialize()?;
        config.web.users = web::users(web_keys.users.0, &section, env)?;
        if let Some(tls) = web_keys.tls {
            config.web.tls = Some(web::tls(&tls.field(&section), env)?);
        }
    }
    if let Some(modules) = keys.modules {
        config.modules = inputs::modules(&modules.field(&top), args, env)?;
    }
    config.targets = keys.targets.0.into_iter().map(|target| target.0).collect();
    if !config.modules.is_empty() && config.targets.is_empty() {
        config.warnings.push(
            "modules has no effect without targets: list the hosts that /probe may read \
             under targets"
                .to_owned(),
        );
    }
    // The other keys are flags, which `management` takes.
    settings(&top)?;
    top.finish()?;
    Ok(config)
}

fn inputs(
    config: &mut Config,
    args: &Args,
    keys: &FileKeys,
    top: &Field<'_>,
    env: &dyn Environment,
) -> Result<(), ConfigError> {
    let items = top.at("inputs").items().unwrap_or_default();
    let mut plan = pushed::ingest_defaults(args);
    let mut seen = ParsedInputs::default();
    let mut pushes = false;
    for (index, input) in items.iter().enumerate() {
        match keys.inputs.0[index].r#type.0 {
            Source::Statsd => pushed::statsd(&mut plan, input, &mut seen)?,
            Source::Graphite => pushed::graphite(&mut plan, input, &mut seen)?,
            Source::Otlp => {
                pushed::otlp(&mut plan.otlp, input)?;
                continue;
            }
            Source::Pulled(source) => {
                let pulled = inputs::pulled(index, source, input, args, env)?;
                if config.pulled.iter().any(|known| known.name == pulled.name) {
                    return Err(input
                        .error("another input has the same name: give each input its own `name`"));
                }
                if pulled.kind.is_prometheus() {
                    super::prometheus::add(config, pulled)
                        .map_err(|reason| input.error(reason.to_string()))?;
                } else {
                    config.pulled.push(pulled);
                }
                continue;
            }
        }
        pushes = true;
    }
    config.expects_pushes = pushes;
    if items.is_empty() && keys.modules.is_none() {
        // Default inputs of a sidecar without a configuration.
        plan.udp.clone_from(&args.statsd_listen);
        plan.tcp.clone_from(&args.statsd_listen);
        pushes = true;
    }
    if config
        .pulled
        .iter()
        .filter(|input| !input.kind.is_prometheus())
        .count()
        > 1
    {
        for pulled in &mut config.pulled {
            if pulled.labels.is_empty() {
                pulled
                    .labels
                    .push(("input".to_owned(), pulled.name.clone()));
            }
        }
    }
    config.ingest = (pushes || !plan.otlp.listen.is_empty()).then_some(plan);
    Ok(())
}

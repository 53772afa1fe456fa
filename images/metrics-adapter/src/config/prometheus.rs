//! Checks the inputs of the type `prometheus`, and reads those of `--prometheus`.

use std::net::IpAddr;
use std::path::Path;

use exposition::source::INPUT;
use management::settings::Field;
use management::settings::yaml::Node;
use management::{ConfigError, Environment, Location};
use reqwest::Url;

use super::keys::inputs::PulledSource;
use super::{Args, Config, PulledConfig, PulledKind, inputs};

#[derive(Debug, thiserror::Error)]
pub(super) enum Unusable {
    #[error(
        "the URL leads to this metrics-adapter itself; name the port of the application or its exporter"
    )]
    OwnPage,
    #[error("the name or label `input` {0:?} is empty or taken; give each input its own name")]
    Name(String),
}

/// Adds an input with its label `input`.
pub(super) fn add(config: &mut Config, mut input: PulledConfig) -> Result<(), Unusable> {
    if matches!(&input.kind, PulledKind::Prometheus { remote, .. } if is_listener(&remote.url, &config.web.listen))
    {
        return Err(Unusable::OwnPage);
    }
    let label = input.input_label().to_owned();
    if label.is_empty()
        || config
            .pulled
            .iter()
            .any(|other| other.name == input.name || other.input_label() == label)
    {
        return Err(Unusable::Name(label));
    }
    input.labels.retain(|(name, _)| name != INPUT);
    input.labels.push((INPUT.to_owned(), label));
    config.pulled.push(input);
    Ok(())
}

/// Whether a URL certainly reaches this listen address. Other names for it are noticed at the first scrape.
fn is_listener(url: &str, listen: &str) -> bool {
    let (Ok(url), Some((host, port))) = (Url::parse(url), listen.rsplit_once(':')) else {
        return false;
    };
    let target = url.host_str().unwrap_or_default();
    let target = if target == "localhost" {
        "127.0.0.1"
    } else {
        target
    };
    let is_wildcard = matches!(host, "" | "0.0.0.0" | "[::]");
    url.port_or_known_default() == port.parse().ok()
        && (target == host
            || is_wildcard && target.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
}

/// Adds the inputs of `--prometheus`.
pub(super) fn add_flags(
    config: &mut Config,
    args: &Args,
    env: &dyn Environment,
) -> Result<(), ConfigError> {
    let error =
        |message: String| ConfigError::message(Location::Flag("prometheus".to_owned()), message);
    for (index, value) in args.prometheus.iter().enumerate() {
        let named = value
            .split_once('=')
            .filter(|(name, _)| !name.contains("://"));
        let url = named.map_or(value.as_str(), |(_, url)| url);
        if !Url::parse(url).is_ok_and(|url| {
            matches!(url.scheme(), "http" | "https") && !url.authority().contains('@')
        }) {
            return Err(error(format!(
                "value {} is not [NAME=]URL without a password, as in app=http://127.0.0.1:8000/metrics",
                index + 1
            )));
        }
        let name = named.map_or_else(
            || format!("prometheus-{}", config.pulled.len()),
            |(name, _)| name.to_owned(),
        );

        let place = Path::new("--prometheus");
        let node = Node::parse(
            place,
            &serde_json::json!({"name": name, "url": url}).to_string(),
        )?;
        let input = inputs::pulled(
            index,
            PulledSource::Prometheus,
            &Field::top(place, &node),
            args,
            env,
        )?;
        add(config, input).map_err(|reason| error(reason.to_string()))?;
    }
    Ok(())
}

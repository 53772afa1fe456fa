//! Finds the URL to which `exec` reports its runs. The URL is a secret, so no error repeats it.

use std::fmt;

use management::{ConfigError, Environment, Location, Secret};
use reqwest::{NoProxy, Proxy, Url};

use super::ExecArgs;

/// The variable that stands for `--ping`.
pub(crate) const PING_VARIABLE: &str = "LEADER_PING_URL";
/// The variables from which curl takes its proxy for HTTPS, in its order.
const PROXY_VARIABLES: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];

/// Where and what `exec` reports.
#[derive(Clone)]
pub(crate) struct PingConfig {
    pub(crate) url: Url,
    /// Whether starts and failures are left out.
    pub(crate) only_success: bool,
    pub(crate) proxy: Option<Proxy>,
}

impl PingConfig {
    pub(super) fn load(
        args: &ExecArgs,
        env: &dyn Environment,
    ) -> Result<Option<Self>, ConfigError> {
        let Some((location, text)) = source(args, env)? else {
            return Ok(None);
        };
        let url = Url::parse(text.trim()).ok();
        let Some(url) = url.filter(|url| matches!(url.scheme(), "http" | "https")) else {
            let message = "expected a URL that begins with https:// or http://";
            return Err(ConfigError::message(location, message));
        };

        let proxy = if url.scheme() == "https" {
            proxy(env)?
        } else {
            None
        };
        Ok(Some(Self {
            url,
            only_success: args.ping_only_success,
            proxy,
        }))
    }
}

impl fmt::Debug for PingConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PingConfig").finish_non_exhaustive()
    }
}

/// The text of the URL, and where it was set.
fn source(
    args: &ExecArgs,
    env: &dyn Environment,
) -> Result<Option<(Location, String)>, ConfigError> {
    if let Some(text) = &args.ping {
        return Ok(Some((Location::Flag("ping".to_owned()), text.clone())));
    }
    if let Some(path) = &args.ping_file {
        let location = Location::Flag("ping-file".to_owned());
        return match Secret::read(path) {
            Ok(secret) => Ok(Some((location, secret.expose().to_owned()))),
            Err(error) => {
                let message = format!("reading {} failed: {error}", path.display());
                Err(ConfigError::message(location, message))
            }
        };
    }
    let text = env
        .get(PING_VARIABLE)
        .filter(|text| !text.is_empty() && args.schedule.is_some());
    Ok(text.map(|text| (Location::Variable(PING_VARIABLE.to_owned()), text)))
}

fn proxy(env: &dyn Environment) -> Result<Option<Proxy>, ConfigError> {
    let value = |name: &'static str| Some((name, env.get(name).filter(|it| !it.is_empty())?));
    let Some((name, url)) = PROXY_VARIABLES.into_iter().find_map(value) else {
        return Ok(None);
    };
    match Proxy::all(url) {
        Ok(proxy) => Ok(Some(proxy.no_proxy(NoProxy::from_env()))),
        Err(_) => Err(ConfigError::message(
            Location::Variable(name.to_owned()),
            "expected a URL such as http://proxy:3128",
        )),
    }
}

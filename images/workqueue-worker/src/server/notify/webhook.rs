//! Posts an event to a webhook, directly or through a proxy.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use queue::notify::Event;
use reqwest::{Proxy, Url};

/// The HTTP proxy for webhooks. Its URL may have a password, which is sent as basic authentication.
#[derive(Clone)]
pub(crate) struct NotifyProxy(Url);

impl NotifyProxy {
    /// Reads the value of `--notify-proxy`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        match text.parse::<Url>() {
            Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(Self(url)),
            _ => bail!("expected the URL of a proxy, such as http://proxy:3128"),
        }
    }

    fn host(&self) -> &str {
        self.0.host_str().unwrap_or_default()
    }
}

impl fmt::Debug for NotifyProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NotifyProxy").field(&self.host()).finish()
    }
}

pub(super) async fn post(
    url: &str,
    event: &Event,
    proxy: Option<&NotifyProxy>,
    timeout: Duration,
) -> Result<()> {
    let url: Url = url.parse()?;
    // The path of a webhook often is its secret.
    let mut webhook = format!("the webhook at {}", url.host_str().unwrap_or_default());
    let builder = match proxy {
        Some(proxy) => {
            webhook += &format!(" (through the proxy {})", proxy.host());
            let all = Proxy::all(proxy.0.clone()).map_err(http_client::Error::from)?;
            http_client::builder(&[&url, &proxy.0]).proxy(all)
        }
        None => http_client::builder(&[&url]),
    };

    let client = http_client::build(builder.timeout(timeout))?;
    let response = client.post(url).json(event).send().await;
    let response = response
        .map_err(http_client::Error::from)
        .with_context(|| format!("{webhook} cannot be reached"))?;
    let status = response.status();
    if !status.is_success() {
        bail!("{webhook} responded with status {status}");
    }
    Ok(())
}

//! Reads the address and the credentials of the API server into settings for the `kube` crate.

use std::time::Duration;

use anyhow::Context;
use kube::Config;
use kube::config::Kubeconfig;
use management::read_text;

use super::KubernetesConfig;

const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// The API server ends a request after this time by default.
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_mins(1);
/// Maximum size of a token file. Tokens of service accounts have a few kilobytes.
const TOKEN_BYTES_MAX: u64 = 64 * 1024;

/// Longest wait for a response about a lease with this time to live. A renewal that times out can be retried once.
pub(crate) fn request_timeout(ttl: Duration) -> Duration {
    (ttl / 3).clamp(REQUEST_TIMEOUT_MIN, REQUEST_TIMEOUT_MAX)
}

/// The settings of a client, with the current credentials.
pub(crate) fn settings(config: &KubernetesConfig) -> anyhow::Result<Config> {
    tls::install_provider();
    let mut settings = match &config.kubeconfig {
        Some(path) => Kubeconfig::read_from(path)
            .and_then(Config::try_from)
            .with_context(|| format!("using the kubeconfig file {} failed", path.display()))?,
        None => {
            let mut settings = Config::new(
                config
                    .url
                    .parse()
                    .context("the URL of the Kubernetes API server is invalid")?,
            );
            if let Some(path) = &config.ca {
                // The library reads the file too, but its errors do not name the file.
                http_client::authorities(path)?;
                settings.root_cert_file = Some(path.clone());
            }
            if let Some(path) = &config.token_file {
                let text = read_text(path, TOKEN_BYTES_MAX).with_context(|| {
                    format!(
                        "reading the token of the Kubernetes API server in {} failed",
                        path.display()
                    )
                })?;
                // The library would send a line break at the end of the file.
                match text.trim() {
                    token if token == text => {
                        settings.auth_info.token_file = Some(path.display().to_string());
                    }
                    token => settings.auth_info.token = Some(token.to_owned().into()),
                }
            }
            settings
        }
    };
    let has_tls = settings.cluster_url.scheme_str() == Some("https");
    if settings.root_cert.is_none() && (settings.root_cert_file.is_some() || !has_tls) {
        // The library would load the certificates of the system, which the image does not have.
        // These certificates are not needed: only the CA file is trusted, or there is no TLS.
        settings.root_cert = Some(Vec::new());
    }
    settings.connect_timeout = Some(request_timeout(config.ttl) / 3);
    // The library must not repeat requests, because some must be sent only once.
    settings.default_retry = false;
    Ok(settings)
}

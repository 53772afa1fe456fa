//! Judges an HTTP endpoint by the rules of the kubelet.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context, Result, bail, ensure};
use http_client::check::{Certificates, CheckClient, CheckResponse};
use reqwest::Url;
use reqwest::header::{HOST, HeaderMap, HeaderValue, USER_AGENT};

/// The kubelet fails a probe whose tenth response is another redirect.
const REQUESTS_MAX: usize = 10;
/// Applications recognise probes by this prefix. The Helm chart passes the version of its cluster instead.
const DEFAULT_USER_AGENT: HeaderValue = HeaderValue::from_static("kube-probe/1.34");

/// Follows redirects to the same host name, on any port. Accepts any certificate, and a last status from 200 to 399.
/// With `pod_ip`, that address replaces the host of `url`.
pub(super) async fn check(url: &Url, mut headers: HeaderMap, pod_ip: Option<IpAddr>) -> Result<()> {
    let client = CheckClient::new(url.as_str(), Certificates::Any)?;

    headers.entry(USER_AGENT).or_insert(DEFAULT_USER_AGENT);
    for name in [HOST, USER_AGENT] {
        if headers.get(&name).is_some_and(HeaderValue::is_empty) {
            headers.remove(name);
        }
    }
    let mut url = match pod_ip {
        Some(ip) => with_host(url, ip)?,
        None => url.clone(),
    };

    for _ in 0..REQUESTS_MAX {
        let response = match pod_ip {
            Some(_) => get_in_pod(&client, &url, headers.clone()).await?,
            None => client.get(url.clone(), headers.clone()).await?,
        };
        let path = url.path();
        let Some(location) = &response.location else {
            let status = response.status;
            ensure!(
                response.is_success_or_redirection(),
                "{path} responded with status {status}"
            );
            return Ok(());
        };

        let target = url
            .join(location)
            .with_context(|| format!("{path} redirects to an invalid URL"))?;
        if target.host() != url.host() {
            return Ok(());
        }
        // The user's `Host` applies only as long as the redirects are relative.
        if Url::parse(location).is_ok() {
            headers.remove(HOST);
        }
        url = target;
    }
    bail!(
        "{} still redirects after {REQUESTS_MAX} requests; probe a path that responds itself",
        url.path()
    )
}

/// Requests a URL with the pod's address. Loopback is tried first, because a program may listen only there.
async fn get_in_pod(
    client: &CheckClient,
    url: &Url,
    mut headers: HeaderMap,
) -> Result<CheckResponse> {
    // The kubelet also names a default port.
    let host = url.host_str().unwrap_or_default();
    let port = url.port_or_known_default().unwrap_or_default();
    let authority = HeaderValue::try_from(format!("{host}:{port}"))?;
    headers.entry(HOST).or_insert(authority);

    let loopback = with_host(url, Ipv4Addr::LOCALHOST.into())?;
    match client.get(loopback, headers.clone()).await {
        Err(http_client::Error::NotSent(_)) => Ok(client.get(url.clone(), headers).await?),
        result => Ok(result?),
    }
}

fn with_host(url: &Url, ip: IpAddr) -> Result<Url> {
    let mut url = url.clone();
    url.set_ip_host(ip)
        .ok()
        .context("--url must begin with http:// or https://")?;
    Ok(url)
}

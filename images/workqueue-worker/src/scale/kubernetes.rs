//! Sets the number of replicas of a Deployment, through its subresource `scale`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use management::read_text;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder};
use serde_json::json;

use super::call;

/// Longest file of a service account.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The Deployment of the workers.
pub(super) struct Deployment {
    http: reqwest::Client,
    /// `NAMESPACE/NAME`, for messages.
    name: String,
    /// URL of the subresource.
    url: String,
    /// `None` without TLS, where others could read the token. `kubectl proxy` adds its own.
    token_file: Option<PathBuf>,
}

impl Deployment {
    pub(super) fn new(
        server: &str,
        service_account: &Path,
        namespace: Option<&str>,
        name: &str,
    ) -> Result<Self> {
        let namespace = match namespace {
            Some(namespace) => namespace.to_owned(),
            None => read(&service_account.join("namespace")).context(
                "the namespace is unknown; outside a pod, write --deployment NAMESPACE/NAME",
            )?,
        };

        let mut http = http_client::builder(&[server]);
        let mut token_file = None;
        if server.to_ascii_lowercase().starts_with("https:") {
            http = http.tls_certs_only(http_client::authorities(&service_account.join("ca.crt"))?);
            token_file = Some(service_account.join("token"));
        }

        let server = server.trim_end_matches('/');
        Ok(Self {
            http: http_client::build(http)?,
            name: format!("{namespace}/{name}"),
            url: format!("{server}/apis/apps/v1/namespaces/{namespace}/deployments/{name}/scale"),
            token_file,
        })
    }

    /// The number of replicas that the Deployment should have.
    pub(super) async fn replicas(&self) -> Result<u64> {
        let scale = call(self.request(Method::GET)?).await.with_context(|| {
            format!(
                "reading the replicas of the Deployment {} failed",
                self.name
            )
        })?;
        // Kubernetes leaves out the number 0.
        Ok(scale["spec"]["replicas"].as_u64().unwrap_or(0))
    }

    /// Sets the number of replicas, and returns it.
    pub(super) async fn set_replicas(&self, replicas: u64) -> Result<u64> {
        let request = self
            .request(Method::PATCH)?
            .header(CONTENT_TYPE, "application/merge-patch+json")
            .body(json!({"spec": {"replicas": replicas}}).to_string());
        call(request).await.with_context(|| {
            format!(
                "setting the replicas of the Deployment {} failed",
                self.name
            )
        })?;
        Ok(replicas)
    }

    fn request(&self, method: Method) -> Result<RequestBuilder> {
        let request = self.http.request(method, &self.url);
        // Kubernetes replaces the token regularly, so it is read for each request.
        match &self.token_file {
            Some(path) => Ok(request.bearer_auth(read(path)?)),
            None => Ok(request),
        }
    }
}

fn read(path: &Path) -> Result<String> {
    let text = read_text(path, FILE_BYTES_MAX)
        .with_context(|| format!("reading {} failed", path.display()))?;
    Ok(text.trim().to_owned())
}

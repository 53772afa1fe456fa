//! Sets the number of replicas of a Deployment or a `StatefulSet`, through its subresource `scale`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Method, Url};
use serde_json::{Value, json};

use crate::has_status;

/// How the API server is reached.
#[derive(Clone, Debug)]
pub struct ApiServer {
    /// URL of the server. With `http:`, as for `kubectl proxy`, no token is sent, because others could read it.
    pub url: String,
    /// Directory with the files `token`, `ca.crt` and `namespace`.
    pub service_account: PathBuf,
}

/// The kinds of objects that can be scaled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A Deployment.
    Deployment,
    /// A `StatefulSet`.
    StatefulSet,
}

/// A Deployment or a `StatefulSet`.
pub struct Workload {
    client: Client,
    /// URL of the API server, without a slash at its end.
    base: String,
    token_file: Option<PathBuf>,
    namespace: String,
    kind: Kind,
    name: String,
}

impl Kind {
    fn as_str(self) -> &'static str {
        match self {
            Self::Deployment => "Deployment",
            Self::StatefulSet => "StatefulSet",
        }
    }
}

impl Workload {
    /// Prepares requests for an object. The default namespace is that of the service account.
    ///
    /// # Errors
    /// The URL is invalid, or a file of the service account cannot be read.
    pub fn new(
        server: &ApiServer,
        namespace: Option<&str>,
        kind: Kind,
        name: &str,
    ) -> Result<Self> {
        let namespace = match namespace {
            Some(namespace) => namespace.to_owned(),
            None => read(&server.service_account.join("namespace")).context(
                "the Kubernetes namespace is unknown; outside a pod, write NAMESPACE/ before the name of the \
                 Deployment or StatefulSet",
            )?,
        };

        let base = Url::parse(&server.url).context(
            "the URL of the Kubernetes API server is invalid; check --replicate-api or --kubernetes-url, \
             or without these flags KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT",
        )?;
        let mut http = http_client::builder(&[&server.url]);
        let mut token_file = None;
        if base.scheme() == "https" {
            let authority = server.service_account.join("ca.crt");
            http = http_client::builder_trusting(http_client::authorities(&authority)?);
            token_file = Some(server.service_account.join("token"));
        }

        Ok(Self {
            client: http_client::build(http)?,
            base: server.url.trim_end_matches('/').to_owned(),
            token_file,
            namespace,
            kind,
            name: name.to_owned(),
        })
    }

    /// The number of replicas that the object should have.
    ///
    /// # Errors
    /// The API server does not respond, or refuses the request.
    pub async fn replicas(&self) -> Result<u64> {
        let scale = self
            .call(Method::GET, &self.scale_path(), None)
            .await
            .with_context(|| {
                format!("querying Kubernetes for the number of replicas of {self} failed")
            })?;
        // Kubernetes leaves out the number 0.
        Ok(scale["spec"]["replicas"].as_u64().unwrap_or(0))
    }

    /// Sets the number of replicas.
    ///
    /// # Errors
    /// The API server does not respond, or refuses the request.
    pub async fn set_replicas(&self, replicas: u64) -> Result<()> {
        let patch = json!({"spec": {"replicas": replicas}});
        let path = self.scale_path();
        self.call(Method::PATCH, &path, Some(patch))
            .await
            .with_context(|| {
                format!("changing the number of replicas of {self} in Kubernetes failed")
            })?;
        Ok(())
    }

    /// The name of the `HorizontalPodAutoscaler` that controls the object. `None` if there is no such autoscaler, or
    /// if the service account may not list autoscalers.
    ///
    /// # Errors
    /// The API server does not respond.
    pub async fn autoscaler(&self) -> Result<Option<String>> {
        let namespace = &self.namespace;
        let path = format!("/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers");
        let list = match self.call(Method::GET, &path, None).await {
            Ok(list) => list,
            Err(error) if has_status(&error, &[403, 404]) => return Ok(None),
            Err(error) => {
                return Err(error.context(format!(
                    "{self} was not scaled: querying the API server for the HorizontalPodAutoscalers in the \
                     namespace {namespace} failed"
                )));
            }
        };
        let controls_this = |autoscaler: &&Value| {
            let target = &autoscaler["spec"]["scaleTargetRef"];
            target["kind"] == self.kind.as_str() && target["name"] == self.name
        };
        Ok(list["items"]
            .as_array()
            .into_iter()
            .flatten()
            .find(controls_this)
            .map(|it| it["metadata"]["name"].as_str().unwrap_or("").to_owned()))
    }

    fn scale_path(&self) -> String {
        let resource = self.kind.as_str().to_ascii_lowercase();
        let Self {
            namespace, name, ..
        } = self;
        format!("/apis/apps/v1/namespaces/{namespace}/{resource}s/{name}/scale")
    }

    async fn call(&self, method: Method, path: &str, patch: Option<Value>) -> Result<Value> {
        let mut request = self.client.request(method, format!("{}{path}", self.base));
        // Kubernetes replaces the token regularly, so it is read for each request.
        if let Some(file) = &self.token_file {
            request = request.bearer_auth(read(file)?);
        }
        if let Some(patch) = patch {
            request = request
                .header(CONTENT_TYPE, "application/merge-patch+json")
                .body(patch.to_string());
        }
        crate::call(request).await
    }
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = self.kind.as_str();
        write!(f, "the {kind} {}/{}", self.namespace, self.name)
    }
}

fn read(path: &Path) -> Result<String> {
    let text = std::fs::read_to_string(path)
        .with_context(|| format!("reading the service account file {} failed", path.display()))?;
    Ok(text.trim().to_owned())
}

//! Sets the number of replicas of a Deployment or a `StatefulSet`, through its subresource `scale`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, Request};
use kube::{Client, Config};
use serde_json::{Value, json};

use crate::{ANSWER_WITHIN, Refused, has_status};

/// How the API server is reached.
#[derive(Clone, Debug)]
pub struct ApiServer {
    /// URL of the server. With `http:`, as for `kubectl proxy`, no token is sent, because others could read it.
    pub url: String,
    /// Folder with the files `token`, `ca.crt` and `namespace`.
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
    /// Prepares requests for an object. The default namespace is that of the service account. Must be called inside a
    /// tokio runtime.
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
                "the namespace is unknown; outside a pod, write NAMESPACE/ before the name",
            )?,
        };

        // This fails only if the process has a TLS provider already, which can be used too.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let url = server.url.parse();
        let mut config =
            Config::new(url.context("the URL of the Kubernetes API server is invalid")?);
        // The library would load the certificates of the system, which an image may not have.
        config.root_cert = Some(Vec::new());
        config.connect_timeout = Some(ANSWER_WITHIN);
        config.read_timeout = Some(ANSWER_WITHIN);
        config.default_retry = false;

        let mut token_file = None;
        if config.cluster_url.scheme_str() == Some("https") {
            let authority = server.service_account.join("ca.crt");
            // The library reads the file too, but its errors do not name the file.
            http_client::authorities(&authority)?;
            config.root_cert_file = Some(authority);
            token_file = Some(server.service_account.join("token"));
        }

        Ok(Self {
            client: Client::try_from(config)
                .context("setting up the client for the Kubernetes API server failed")?,
            token_file,
            namespace,
            kind,
            name: name.to_owned(),
        })
    }

    /// The number of replicas that the object should have.
    ///
    /// # Errors
    /// The API server does not answer, or refuses the request.
    pub async fn replicas(&self) -> Result<u64> {
        let scale = self.call(Method::GET, &self.scale_path(), None).await;
        let scale = scale.with_context(|| format!("reading the replicas of {self} failed"))?;
        // Kubernetes leaves out the number 0.
        Ok(scale["spec"]["replicas"].as_u64().unwrap_or(0))
    }

    /// Sets the number of replicas.
    ///
    /// # Errors
    /// The API server does not answer, or refuses the request.
    pub async fn set_replicas(&self, replicas: u64) -> Result<()> {
        let patch = json!({"spec": {"replicas": replicas}});
        let path = self.scale_path();
        let result = self.call(Method::PATCH, &path, Some(patch)).await;
        result.with_context(|| format!("setting the replicas of {self} failed"))?;
        Ok(())
    }

    /// The name of the `HorizontalPodAutoscaler` that controls the object. `None` if there is no such autoscaler, or
    /// if the service account may not list autoscalers.
    ///
    /// # Errors
    /// The API server does not answer.
    pub async fn autoscaler(&self) -> Result<Option<String>> {
        let namespace = &self.namespace;
        let path = format!("/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers");
        let list = match self.call(Method::GET, &path, None).await {
            Ok(list) => list,
            Err(error) if has_status(&error, &[403, 404]) => return Ok(None),
            Err(error) => return Err(error.context("listing the autoscalers failed")),
        };
        let controls_this = |autoscaler: &&Value| {
            let target = &autoscaler["spec"]["scaleTargetRef"];
            target["kind"] == self.kind.as_str() && target["name"] == self.name
        };
        let mut autoscalers = list["items"].as_array().into_iter().flatten();
        let found = autoscalers.find(controls_this);
        Ok(found.map(|it| it["metadata"]["name"].as_str().unwrap_or("").to_owned()))
    }

    fn scale_path(&self) -> String {
        let resource = self.kind.as_str().to_ascii_lowercase();
        let Self {
            namespace, name, ..
        } = self;
        format!("/apis/apps/v1/namespaces/{namespace}/{resource}s/{name}/scale")
    }

    async fn call(&self, method: Method, path: &str, patch: Option<Value>) -> Result<Value> {
        let mut request = Request::builder().method(method).uri(path);
        // Kubernetes replaces the token regularly, so it is read for each request.
        if let Some(file) = &self.token_file {
            let mut token = HeaderValue::try_from(format!("Bearer {}", read(file)?))?;
            token.set_sensitive(true);
            request = request.header(AUTHORIZATION, token);
        }
        if patch.is_some() {
            request = request.header(CONTENT_TYPE, "application/merge-patch+json");
        }
        let body = patch.map(|patch| patch.to_string()).unwrap_or_default();

        match self.client.request_text(request.body(body.into())?).await {
            Ok(text) => serde_json::from_str(&text).context("the answer is not JSON"),
            Err(kube::Error::Api(status)) => bail!(Refused {
                status: status.code,
                message: status.message,
            }),
            // The outer errors of the library only repeat that a request has failed.
            Err(error) => Err(anyhow!("{}", anyhow!(error).root_cause())),
        }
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
        .with_context(|| format!("reading {} failed", path.display()))?;
    Ok(text.trim().to_owned())
}

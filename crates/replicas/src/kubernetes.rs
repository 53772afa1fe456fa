//! Sets the number of replicas of a Deployment or a `StatefulSet`, through its subresource `scale`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, Request};
use kube::Client;
use kube::client::Body;
use reqwest::Url;
use serde_json::{Value, json};
use tower::BoxError;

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

        let base =
            Url::parse(&server.url).context("the URL of the Kubernetes API server is invalid")?;
        let mut http = http_client::builder(&[&server.url]).timeout(ANSWER_WITHIN);
        let mut token_file = None;
        if base.scheme() == "https" {
            let authority = server.service_account.join("ca.crt");
            http = http.tls_certs_only(http_client::authorities(&authority)?);
            token_file = Some(server.service_account.join("token"));
        }
        let http = http_client::build(http)?;

        // The library's own transport would add more than a megabyte to each image, for ways to log in that a pod
        // never uses.
        let base = server.url.trim_end_matches('/').to_owned();
        let transport = tower::service_fn(move |request| send(http.clone(), base.clone(), request));
        Ok(Self {
            client: Client::new(transport, namespace.clone()),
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
            Err(kube::Error::Service(error)) => Err(anyhow!("{}", anyhow!(error).root_cause())),
            // Printing all errors of the library would add its parsers of YAML and of times to each image.
            Err(_) => bail!("the answer is not text, or was cut off"),
        }
    }
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = self.kind.as_str();
        write!(f, "the {kind} {}/{}", self.namespace, self.name)
    }
}

/// Sends a request of the library with our HTTP client.
async fn send(
    http: reqwest::Client,
    base: String,
    request: Request<Body>,
) -> Result<http::Response<reqwest::Body>, BoxError> {
    let (head, body) = request.into_parts();
    let request = http.request(head.method, format!("{base}{}", head.uri));
    // The body is in memory, so reading it cannot fail.
    let body = body.collect_bytes().await.unwrap_or_default();
    let request = request.headers(head.headers).body(body);
    let answer = request.send().await.map_err(http_client::Error::from)?;
    Ok(answer.into())
}

fn read(path: &Path) -> Result<String> {
    let text = std::fs::read_to_string(path)
        .with_context(|| format!("reading {} failed", path.display()))?;
    Ok(text.trim().to_owned())
}

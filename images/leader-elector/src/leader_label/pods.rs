//! Reads and changes the leader's label on pods. Only the metadata of pods is transferred.

use anyhow::Context;
use axum::http;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::Request;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::time::timeout;
use tracing::Dispatch;
use tracing::instrument::WithSubscriber;

use super::plan::{LabelledPod, LeaseAnnotation};
use crate::backend::kubernetes::{KubernetesConfig, MissingFile, client};
use crate::config::LabelConfig;

/// The annotation that holds the [`LeaseAnnotation`] as JSON.
const ANNOTATION: &str = "container-patterns/leader-lease";

/// The pods of one namespace.
pub(super) struct Pods {
    server: KubernetesConfig,
    key: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum PodError {
    #[error("{0}; set the variable POD_NAME to the name of this pod")]
    Absent(String),
    #[error("the pod has changed since it was read")]
    Changed,
    #[error("{0}; --leader-label needs a Role with the verbs list and patch on pods")]
    Refused(String),
    #[error(
        "the Kubernetes API server rejects the token ({0}); check that its ServiceAccount exists"
    )]
    Unauthorized(String),
    #[error("the Kubernetes API server is unavailable: {0}")]
    Unavailable(String),
    #[error(transparent)]
    NoAccount(#[from] MissingFile),
}

#[derive(Deserialize)]
struct PodList {
    /// A list without items can have `null` here.
    items: Option<Vec<Pod>>,
}

#[derive(Deserialize)]
struct Pod {
    metadata: ObjectMeta,
}

// === impl Pods ===

impl Pods {
    pub(super) fn new(config: &LabelConfig) -> Self {
        Self {
            server: config.server.clone(),
            key: config.key.clone(),
        }
    }

    fn requests(&self) -> Result<Request, MissingFile> {
        let namespace = self.server.resolve_namespace()?;
        Ok(Request::new(format!("/api/v1/namespaces/{namespace}/pods")))
    }

    /// All pods that have the label.
    pub(super) async fn labelled(&self) -> Result<Vec<LabelledPod>, PodError> {
        let selection = ListParams::default().labels(&format!("{}=true", self.key));
        let list: PodList = self
            .send(self.requests()?.list_metadata(&selection))
            .await?;

        let labelled = list
            .items
            .unwrap_or_default()
            .into_iter()
            .map(|Pod { metadata }| {
                let annotations = metadata.annotations.unwrap_or_default();
                let mark = annotations.get(ANNOTATION);
                LabelledPod {
                    name: metadata.name.unwrap_or_default(),
                    version: metadata.resource_version.unwrap_or_default(),
                    mark: mark.and_then(|text| serde_json::from_str(text).ok()),
                }
            });
        Ok(labelled.collect())
    }

    pub(super) async fn label(&self, pod: &str, mark: &LeaseAnnotation) -> Result<(), PodError> {
        let metadata = json!({
            "labels": {&self.key: "true"},
            "annotations": {ANNOTATION: json!(mark).to_string()},
        });
        self.patch(pod, metadata).await
    }

    /// Removes the label. With a version, the request fails if the pod has another one.
    pub(super) async fn unlabel(&self, pod: &str, version: Option<&str>) -> Result<(), PodError> {
        let mut metadata = json!({
            "labels": {&self.key: null},
            "annotations": {ANNOTATION: null},
        });
        if let Some(version) = version {
            metadata["resourceVersion"] = version.into();
        }
        self.patch(pod, metadata).await
    }

    async fn patch(&self, pod: &str, metadata: Value) -> Result<(), PodError> {
        let patch = Patch::Merge(json!({"metadata": metadata}));
        let request = self
            .requests()?
            .patch_metadata(pod, &PatchParams::default(), &patch);
        self.send::<IgnoredAny>(request).await.map(drop)
    }

    /// Requests are rare, so each has its own connection. It then has the current token, and never waits on a
    /// connection that a firewall has forgotten.
    async fn send<T: DeserializeOwned>(
        &self,
        request: Result<http::Request<Vec<u8>>, kube::core::request::Error>,
    ) -> Result<T, PodError> {
        let request = request.map_err(|error| PodError::Absent(error.to_string()))?;
        let client =
            connect(&self.server).map_err(|error| PodError::Unavailable(format!("{error:#}")))?;

        // The library logs each failure without its cause. The caller logs the cause.
        let response = client.request(request).with_subscriber(Dispatch::none());
        match timeout(client::request_timeout(self.server.ttl), response).await {
            Ok(response) => response.map_err(PodError::from),
            Err(_) => Err(PodError::Unavailable("the request timed out".to_owned())),
        }
    }
}

fn connect(server: &KubernetesConfig) -> anyhow::Result<kube::Client> {
    let settings = client::settings(server)?;
    kube::Client::try_from(settings)
        .context("setting up the client for the Kubernetes API server failed")
}

// === impl PodError ===

impl From<kube::Error> for PodError {
    fn from(error: kube::Error) -> Self {
        let kube::Error::Api(status) = error else {
            return Self::Unavailable(format!("{:#}", anyhow::Error::from(error)));
        };
        let message = status.message.chars().take(300).collect();
        match status.code {
            404 => Self::Absent(message),
            409 => Self::Changed,
            401 => Self::Unauthorized(message),
            403 => Self::Refused(message),
            _ => Self::Unavailable(message),
        }
    }
}

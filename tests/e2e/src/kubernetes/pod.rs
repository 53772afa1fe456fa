//! A pod as the API server has described it at one moment.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use serde_json::Value;

use super::node::read_api;
use crate::response;

/// The state of a pod at the time when it was listed.
#[derive(Clone, Debug)]
pub struct Pod {
    /// Name of the pod. A later pod of a StatefulSet has the same name.
    pub name: String,
    /// The whole object of the Kubernetes API.
    pub object: Value,
}

// === impl Pod ===

impl Pod {
    /// Lists the pods that match a selector such as `app=web`, sorted by name. An empty selector matches all.
    ///
    /// # Errors
    /// The API server does not respond.
    pub fn list(namespace: &str, selector: &str) -> Result<Vec<Self>> {
        let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={selector}");
        let list = read_api(&path)?;
        let objects = list["items"].as_array().with_context(|| {
            format!("the response from Kubernetes to GET {path} has no `items`")
        })?;
        let pods = objects.iter().map(|object| Self {
            name: text(&object["metadata"]["name"]).to_owned(),
            object: object.clone(),
        });
        Ok(pods.collect())
    }

    /// The id that no other pod ever has.
    #[must_use]
    pub fn uid(&self) -> &str {
        text(&self.object["metadata"]["uid"])
    }

    /// Whether all containers are ready, and the pod is not being deleted.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let mut conditions = items(&self.object["status"]["conditions"]);
        let is_deleted = !self.object["metadata"]["deletionTimestamp"].is_null();
        !is_deleted && conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
    }

    /// The address of a port.
    ///
    /// # Errors
    /// The pod has no address yet.
    pub fn address(&self, port: u16) -> Result<SocketAddr> {
        let ip = text(&self.object["status"]["podIP"])
            .parse()
            .with_context(|| format!("the pod {} has no address", self.name))?;
        Ok(SocketAddr::new(ip, port))
    }

    /// Sends `GET path` to a port, and returns the body.
    ///
    /// # Errors
    /// The request fails, or its status is not 200.
    pub fn get(&self, port: u16, path: &str) -> Result<String> {
        let response = testing::http::get(self.address(port)?, path)?;
        response::text(&response)
            .with_context(|| format!("GET {path} at the pod {}, port {port}, failed", self.name))
    }

    /// The states of all containers. Init containers and native sidecars come first.
    pub fn containers(&self) -> impl Iterator<Item = &Value> {
        let status = &self.object["status"];
        items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"]))
    }

    /// The state of one container, with members such as `restartCount`.
    ///
    /// # Errors
    /// The kubelet has reported no container of this name.
    pub fn container(&self, name: &str) -> Result<&Value> {
        self.containers()
            .find(|it| it["name"] == name)
            .with_context(|| format!("the pod {} has no container {name}", self.name))
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

//! Derives labels and keys from the resource and the scope of a metric.

use std::net::IpAddr;

use crate::key::{Key, Role};
use crate::labels::{self, Attribute, text};
use crate::ledger::Identity;
use crate::request::{Resource, Scope};
use crate::wire::Malformed;

const SERVICE_NAMESPACE: &str = "service.namespace";
const SERVICE_NAME: &str = "service.name";
const INSTANCE_ID: &str = "service.instance.id";
const HOST: &str = "host.name";
const PID: &str = "process.pid";

/// The attributes of a resource.
pub(crate) struct Target(pub(crate) Vec<Attribute>);

/// Labels that many series have, and the part of their keys that stands for them.
#[derive(Clone, Default)]
pub(crate) struct CommonLabels {
    pub(crate) key: Key,
    pub(crate) attributes: Vec<Attribute>,
}

impl Target {
    pub(crate) fn read(resource: Resource<'_>) -> Result<Self, Malformed> {
        labels::read(resource.attributes(), "").map(Self)
    }

    fn value(&self, key: &str) -> &str {
        let attribute = self.0.iter().find(|it| it.key == key);
        attribute.map_or("", |it| &it.value)
    }

    pub(crate) fn identity(&self) -> Identity {
        let service = [SERVICE_NAMESPACE, SERVICE_NAME].map(|key| self.value(key).as_bytes());
        let service = Key::of_parts(Role::Service, &service);
        let [has_id, has_host, has_pid] =
            [INSTANCE_ID, HOST, PID].map(|key| !self.value(key).is_empty());

        // Detectors and collectors can add attributes to a process that has already reported.
        let identifies =
            |it: &&Attribute| !(has_id && has_pid) || [INSTANCE_ID, PID].contains(&&*it.key);
        let keys = self.0.iter().filter(identifies);
        let keys =
            keys.map(|it| Key::of_parts(Role::Process, &[it.key.as_bytes(), it.value.as_bytes()]));
        Identity {
            service,
            instance: has_id.then(|| Key::of(Role::Instance, self.value(INSTANCE_ID).as_bytes())),
            resource: keys.fold(service, Key::and),
            // All containers may have the pid 1.
            names_process: has_id || has_host && has_pid,
        }
    }

    /// The instance id, or else a text that leads to the process.
    pub(crate) fn instance_name(&self, peer: IpAddr) -> String {
        let host = match self.value(HOST) {
            "" => peer.to_string(),
            host => host.to_owned(),
        };
        match (self.value(INSTANCE_ID), self.value(PID)) {
            ("", "") => host,
            ("", pid) => format!("{host}:{pid}"),
            (id, _) => id.to_owned(),
        }
    }

    pub(crate) fn is_micrometer(&self) -> bool {
        self.value("telemetry.sdk.name") == "io.micrometer"
    }

    /// The labels of totals. They are not `job` and `instance`, because Prometheus sets those.
    pub(crate) fn service_labels(&self, identity: Identity) -> CommonLabels {
        let attribute = |key: &str| Attribute::new(key.to_owned(), self.value(key).to_owned());
        CommonLabels {
            key: identity.service,
            attributes: [SERVICE_NAMESPACE, SERVICE_NAME].map(attribute).into(),
        }
    }
}

impl CommonLabels {
    /// The labels of series that belong to one process.
    pub(crate) fn with_instance(mut self, name: String) -> Self {
        self.key = self.key.and(Key::of(Role::Instance, name.as_bytes()));
        self.attributes
            .push(Attribute::new(INSTANCE_ID.to_owned(), name));
        self
    }
}

pub(crate) fn scope_labels(scope: &Scope<'_>) -> Result<CommonLabels, Malformed> {
    let fields = [
        ("otel_scope_name", scope.name),
        ("otel_scope_version", scope.version),
        ("otel_scope_schema_url", scope.schema_url),
    ];
    let mut attributes = labels::read(scope.attributes(), "otel_scope_")?;
    for (label, value) in fields {
        attributes.retain(|it| !it.has_label(label));
        attributes.push(Attribute::new(label.to_owned(), text(value)));
    }

    let mut key = Key::of_parts(Role::Scope, &fields.map(|(_, value)| value));
    for attribute in scope.attributes() {
        key = key.and(Key::of(Role::ScopeAttribute, attribute?));
    }
    Ok(CommonLabels { key, attributes })
}

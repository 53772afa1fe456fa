//! Derives labels and keys from the resource and the scope of a metric.

use timestamps::WallNs;

use crate::key::{Key, Role};
use crate::labels::{self, Attribute, text};
use crate::ledger::{Identity, Sender};
use crate::request::{Resource, Scope};
use crate::wire::Malformed;

const SERVICE_NAMESPACE: &str = "service.namespace";
const SERVICE_NAME: &str = "service.name";
const INSTANCE_ID: &str = "service.instance.id";
/// With these attributes, each worker process would add a series to `target_info`.
const PER_PROCESS: [&str; 4] = [
    INSTANCE_ID,
    "process.pid",
    "process.parent_pid",
    "process.creation.time",
];

/// The attributes of a resource.
pub(crate) struct Target(Vec<Attribute>);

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
        let instance = self.value(INSTANCE_ID).as_bytes();
        Identity {
            service: Key::of_parts(Role::Service, &service),
            instance: (!instance.is_empty()).then(|| Key::of(Role::Instance, instance)),
        }
    }

    /// The labels of totals. They are not `job` and `instance`, because Prometheus sets those.
    pub(crate) fn service_labels(&self) -> CommonLabels {
        let attribute = |key: &str| Attribute::new(key.to_owned(), self.value(key).to_owned());
        CommonLabels {
            key: self.identity().service,
            attributes: [SERVICE_NAMESPACE, SERVICE_NAME].map(attribute).into(),
        }
    }

    /// The labels of series that belong to one sender.
    pub(crate) fn sender_labels(&self, sender: &Sender) -> CommonLabels {
        let instance = match self.value(INSTANCE_ID) {
            "" if sender.first_start != WallNs::ZERO => sender.first_start.ticks().to_string(),
            id => id.to_owned(),
        };
        let mut labels = self.service_labels();
        labels.key = labels.key.and(Key::of(Role::Instance, instance.as_bytes()));
        labels
            .attributes
            .push(Attribute::new(INSTANCE_ID.to_owned(), instance));
        labels
    }

    /// The labels of `target_info`.
    pub(crate) fn into_info_labels(mut self) -> Vec<Attribute> {
        self.0.retain(|it| !PER_PROCESS.contains(&it.key.as_str()));
        self.0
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

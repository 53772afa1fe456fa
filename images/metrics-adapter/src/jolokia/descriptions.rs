//! Parses the response to Jolokia's `list`, which has the type and the description of each attribute.
//!
//! The path of an attribute is: `value`, domain, properties, `attr`, name. Most of a response describes operations, and
//! thousands of beans can have the same attributes. So only `attr` is parsed, and only once for each distinct text.

use std::collections::HashMap;
use std::sync::Arc;

use jmx::{AttributeInfo, ObjectName};
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};

use crate::scrape_failure::Failure;

/// Estimated memory of an entry of a map, without its texts.
const ENTRY_BYTES: usize = 192;

/// The attributes of a bean, by name.
type Attributes = HashMap<String, AttributeInfo>;

/// The attributes of all beans of a JVM.
#[derive(Debug, Default)]
pub(super) struct Descriptions {
    /// By the canonical name of the bean.
    beans: HashMap<String, Arc<Attributes>>,
    bytes: usize,
}

impl Descriptions {
    pub(super) fn parse(body: &[u8]) -> Result<Self, Failure> {
        let wrong = |error: &dyn std::fmt::Display| {
            Failure(format!(
                "reading the list of beans from Jolokia failed: {error}"
            ))
        };
        let response: HashMap<String, &RawValue> =
            serde_json::from_slice(body).map_err(|error| wrong(&error))?;
        let domains = response
            .get("value")
            .and_then(|value| members(value))
            .ok_or_else(|| wrong(&"the response has no value"))?;

        let mut descriptions = Self::default();
        let mut distinct: HashMap<&str, Arc<Attributes>> = HashMap::new();
        for (domain, beans) in domains {
            for (properties, bean) in members(beans).unwrap_or_default() {
                let Ok(name) = ObjectName::parse(&format!("{domain}:{properties}")) else {
                    continue;
                };
                let text = members(bean)
                    .and_then(|mut bean| bean.remove("attr"))
                    .map_or("{}", RawValue::get);
                let attributes = distinct.entry(text).or_insert_with(|| {
                    let attributes = attributes(text);
                    descriptions.bytes += text.len() + attributes.len() * ENTRY_BYTES;
                    Arc::new(attributes)
                });
                let name = name.canonical();
                descriptions.bytes += name.len() + ENTRY_BYTES;
                descriptions.beans.insert(name, Arc::clone(attributes));
            }
        }
        Ok(descriptions)
    }

    pub(super) fn of(&self, bean: &ObjectName) -> Option<&Attributes> {
        self.beans.get(&bean.canonical()).map(Arc::as_ref)
    }

    /// The estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Returns `None` unless the value is an object.
fn members(value: &RawValue) -> Option<HashMap<String, &RawValue>> {
    serde_json::from_str(value.get()).ok()
}

fn attributes(text: &str) -> Attributes {
    let attributes: Map<String, Json> = serde_json::from_str(text).unwrap_or_default();
    let describe = |(name, metadata): (String, Json)| {
        let text = |key: &str| metadata[key].as_str().unwrap_or_default().to_owned();
        let info = AttributeInfo {
            name: name.clone(),
            declared: text("type"),
            description: text("desc"),
            readable: true,
        };
        (name, info)
    };
    attributes.into_iter().map(describe).collect()
}

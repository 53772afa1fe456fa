//! Turns attributes into labels.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::{Message, Oneof};
use serde_json::Value as Json;

use crate::names::label_name;
use crate::wire::{Malformed, decode};

/// Maximum number of attributes of a resource, a scope or a point. SDKs have this limit for spans.
const ATTRIBUTES_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attribute {
    label: String,
    pub(crate) key: String,
    pub(crate) value: String,
}

// Texts are bytes here, because one that is not UTF-8 should not cost the whole point.
#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(message, required, tag = "2")]
    value: AnyValue,
}

#[derive(Message)]
struct AnyValue {
    #[prost(oneof = "Value", tags = "1, 2, 3, 4, 5, 6, 7")]
    value: Option<Value>,
}

#[derive(Oneof)]
enum Value {
    #[prost(bytes = "vec", tag = "1")]
    Text(Vec<u8>),
    #[prost(bool, tag = "2")]
    Boolean(bool),
    #[prost(int64, tag = "3")]
    Integer(i64),
    #[prost(double, tag = "4")]
    Float(f64),
    #[prost(message, tag = "5")]
    List(List),
    #[prost(message, tag = "6")]
    Map(Map),
    #[prost(bytes = "vec", tag = "7")]
    Bytes(Vec<u8>),
}

#[derive(Message)]
struct List {
    #[prost(message, repeated, tag = "1")]
    values: Vec<AnyValue>,
}

#[derive(Message)]
struct Map {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<KeyValue>,
}

impl Attribute {
    pub(crate) fn new(key: String, value: String) -> Self {
        Self {
            label: label_name(&key),
            key,
            value,
        }
    }

    /// Renames the attribute if it would change one of the labels that name the sender.
    pub(crate) fn yield_to(mut self, reserved: &[Self]) -> Self {
        let differs = |it: &Self| !it.value.is_empty() && it.value != self.value;
        if reserved
            .iter()
            .any(|it| it.label == self.label && differs(it))
        {
            self.label.insert_str(0, "exported_");
        }
        self
    }

    pub(crate) fn has_label(&self, label: &str) -> bool {
        self.label == label
    }
}

/// Decodes attributes, and puts `prefix` before their keys.
pub(crate) fn read<'a>(
    encoded: impl Iterator<Item = Result<&'a [u8], Malformed>>,
    prefix: &str,
) -> Result<Vec<Attribute>, Malformed> {
    let mut attributes = Vec::new();
    for message in encoded {
        if attributes.len() == ATTRIBUTES_MAX {
            return Err(Malformed);
        }
        let KeyValue { key, value } = decode(message?)?;
        let value = match json(value) {
            Json::Null => String::new(),
            Json::String(text) => text,
            other => other.to_string(),
        };
        attributes.push(Attribute::new(format!("{prefix}{}", text(&key)), value));
    }
    Ok(attributes)
}

/// The names and values of the labels. If several keys have the same name, their different values are joined in the order of
/// the keys.
pub(crate) fn joined<'a>(
    attributes: impl Iterator<Item = &'a Attribute>,
) -> Vec<(&'a str, Cow<'a, str>)> {
    let mut sorted = Vec::from_iter(attributes.filter(|it| !it.value.is_empty()));
    sorted.sort();
    sorted.dedup_by(|next, one| (&next.label, &next.value) == (&one.label, &one.value));

    let mut labels: Vec<(&str, Cow<'_, str>)> = Vec::with_capacity(sorted.len());
    for attribute in sorted {
        match labels.last_mut() {
            Some((name, values)) if *name == attribute.label => {
                values.to_mut().extend([";", &attribute.value]);
            }
            _ => labels.push((&attribute.label, Cow::Borrowed(&attribute.value))),
        }
    }
    labels
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// `prost` limits the depth of a value.
fn json(value: AnyValue) -> Json {
    match value.value {
        None => Json::Null,
        Some(Value::Text(bytes)) => text(&bytes).into(),
        Some(Value::Boolean(value)) => value.into(),
        Some(Value::Integer(number)) => number.into(),
        Some(Value::Float(number)) if number.is_finite() => number.into(),
        Some(Value::Float(number)) => number.to_string().replace("inf", "Infinity").into(),
        Some(Value::List(list)) => list.values.into_iter().map(json).collect(),
        Some(Value::Map(map)) => {
            let entries = map.entries.into_iter();
            entries.map(|it| (text(&it.key), json(it.value))).collect()
        }
        Some(Value::Bytes(bytes)) => STANDARD.encode(bytes).into(),
    }
}

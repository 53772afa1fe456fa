//! Reads the arguments of a call from an HTTP request, and writes them for one.

use std::marker::PhantomData;

use axum::body::Bytes;
use queue::exact::quote_long_numbers;
use queue::{Outcome, Report};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Error, Map, Value, json};

use super::arguments::{Ended, Nothing, Outputs};

/// The beginning of metadata in a body.
const META_FIELD: &[u8] = b"\"meta\"";

/// The parts of an HTTP request that belong to a call.
pub(crate) struct Received {
    /// The part of the path that the braces stand for. Empty if the path has none.
    pub(crate) name: String,
    pub(crate) query: Vec<(String, String)>,
    pub(crate) body: Bytes,
}

/// The way in which the arguments of a call travel.
pub(super) trait Encoding {
    type Arguments;
    /// The type that describes the arguments in the OpenAPI document.
    type Schema: JsonSchema;

    fn read(received: &Received) -> Result<Self::Arguments, Error>;

    fn write(arguments: Self::Arguments) -> Value;
}

/// A body of JSON.
pub(super) struct Body<T>(PhantomData<T>);

/// A body of JSON that may be left out.
pub(super) struct OptionalBody<T>(PhantomData<T>);

/// The query of the URL, which is read like a JSON object. Fields that can be given more than once are lists.
pub(super) struct Query<T>(PhantomData<T>);

/// A body with reports that all have the same kind of outcome. `T` has the members that describe this outcome.
pub(super) struct Reports<T>(PhantomData<T>);

// === impl Body ===

impl<T: DeserializeOwned + JsonSchema + Serialize> Encoding for Body<T> {
    type Arguments = T;
    type Schema = T;

    fn read(received: &Received) -> Result<T, Error> {
        // Metadata may have numbers with more digits than JSON libraries keep. Workers report and ask
        // often, and rarely send any.
        let mut windows = received.body.windows(META_FIELD.len());
        if windows.any(|part| part == META_FIELD) {
            return serde_json::from_slice(&quote_long_numbers(&received.body));
        }
        serde_json::from_slice(&received.body)
    }

    fn write(arguments: T) -> Value {
        json!(arguments)
    }
}

// === impl OptionalBody ===

impl<T: Default + DeserializeOwned + JsonSchema + Serialize> Encoding for OptionalBody<T> {
    type Arguments = T;
    type Schema = T;

    fn read(received: &Received) -> Result<T, Error> {
        if received.body.is_empty() {
            return Ok(T::default());
        }
        Body::read(received)
    }

    fn write(arguments: T) -> Value {
        json!(arguments)
    }
}

// === impl Query ===

impl<T: DeserializeOwned + JsonSchema + Serialize> Encoding for Query<T> {
    type Arguments = T;
    type Schema = T;

    fn read(received: &Received) -> Result<T, Error> {
        let mut fields = Map::new();
        for (name, text) in &received.query {
            let value = match name.as_str() {
                // An invalid value stays a text, so that the error can name it.
                "limit" | "brief" | "slots" | "force" => {
                    serde_json::from_str(text).unwrap_or_else(|_| Value::from(text.as_str()))
                }
                _ => Value::from(text.as_str()),
            };
            match fields.get_mut(name) {
                Some(Value::Array(values)) => values.push(value),
                _ if name == "ids" => drop(fields.insert(name.clone(), Value::Array(vec![value]))),
                _ => drop(fields.insert(name.clone(), value)),
            }
        }
        serde_json::from_value(Value::Object(fields))
    }

    fn write(arguments: T) -> Value {
        json!(arguments)
    }
}

/// The fields of an object as parameters of a URL. A list becomes several parameters with the same name.
pub(crate) fn pairs(fields: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let mut pairs = Vec::new();
    for (name, value) in fields.as_object().into_iter().flatten() {
        match value {
            Value::Null => {}
            Value::Array(values) => {
                pairs.extend(values.iter().map(|value| (name.clone(), text(value))));
            }
            value => pairs.push((name.clone(), text(value))),
        }
    }
    pairs
}

// === impl Reports ===

impl<T: DeserializeOwned + JsonSchema + Into<Outcome>> Encoding for Reports<T> {
    type Arguments = Vec<Report>;
    type Schema = Vec<Ended<T>>;

    fn read(received: &Received) -> Result<Vec<Report>, Error> {
        // The result is read in a second step, because serde cannot refuse unknown fields of a flattened type.
        let all = Body::<Vec<Ended<Map<String, Value>>>>::read(received)?;
        let mut reports = Vec::with_capacity(all.len());
        for ended in all {
            let how: T = serde_json::from_value(Value::Object(ended.how))?;
            reports.push(Report {
                log_key: ended.log_key,
                usage: ended.usage,
                ..Report::of(ended.id, ended.epoch, how.into())
            });
        }
        Ok(reports)
    }

    fn write(reports: Vec<Report>) -> Value {
        reports.into_iter().map(report_as_json).collect()
    }
}

/// A report as an element of the body of `complete`, `fail` or `release`.
fn report_as_json(report: Report) -> Value {
    let how = match report.outcome {
        Outcome::Done(outputs) => json!(Outputs { outputs }),
        Outcome::Failed(failure) => json!(failure),
        Outcome::Released => json!(Nothing {}),
    };
    json!(Ended {
        id: report.id,
        epoch: report.epoch,
        log_key: report.log_key,
        usage: report.usage,
        how,
    })
}

//! The HTTP calls of the queue, in one table. The server and the OpenAPI document are made from it.
//! [`sent`] makes the HTTP requests of clients.

use std::num::NonZeroU64;

use axum::body::Bytes;
use management::calls::Describe;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};
use serde_json::{Error, Map, Value, json};

use super::Scope;
use crate::pipeline::Pipeline;
use crate::queue::exact::quote_long_numbers;
use crate::queue::{
    Beat, CauseList, Changed, Checked, Choice, Claim, Collected, Failure, File, Held, Item, Known,
    Leftovers, Outcome, Page, Pause, Receipt, Report, Request, Run, RunList, Scale, StageStatus,
    Status, Submission, Usage,
};

/// An HTTP call, whose handler makes the request to the queue that the call stands for.
pub(super) type Call = management::calls::Call<Scope, fn(&Received) -> Result<Request, Error>>;

/// The beginning of metadata in a body.
const META_FIELD: &[u8] = b"\"meta\"";

/// The parts of an HTTP request that belong to a call.
pub(super) struct Received {
    /// The part of the path that the braces stand for. Empty if the path has none.
    pub(super) name: String,
    pub(super) query: Vec<(String, String)>,
    pub(super) body: Bytes,
}

/// Rights of the token of a request.
#[derive(JsonSchema, Serialize)]
pub(super) struct Access {
    /// `submit`, `work` or `admin`. Queues without tokens allow everything, which is `admin`.
    pub(super) rights: String,
    /// Whether the queue belongs to `run --each`, and ends when all files were processed.
    pub(super) ends: bool,
}

/// Result of `run --each`: the number of files in each state.
#[derive(Clone, Debug, Default, JsonSchema, Serialize)]
pub(crate) struct RunOutcome {
    /// Files that are done.
    pub(crate) done: u64,
    /// Files that were given up.
    pub(crate) dead: u64,
    /// Files that were cancelled.
    pub(crate) cancelled: u64,
    /// Files that are not finished, because the run was stopped.
    pub(crate) left: u64,
}

/// Result of `run --each` with the last state of its queue, which cannot be asked any more.
#[derive(JsonSchema, Serialize)]
pub(super) struct LastState {
    #[serde(flatten)]
    pub(super) outcome: RunOutcome,
    /// The stage of the run, as in `/v1/status`.
    pub(super) stages: Vec<StageStatus>,
    /// Why files failed, as in `/v1/causes`.
    pub(super) failures: CauseList,
}

/// Result of an item that a worker had.
#[derive(Deserialize, JsonSchema, Serialize)]
struct Ended<T> {
    /// Id of the item.
    id: String,
    /// Number of the lease: the `epoch` of the item when the worker got it.
    epoch: u64,
    /// Key of a blob with the whole output of the command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log_key: Option<String>,
    /// Processor time and memory that the attempt has used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    usage: Option<Usage>,
    #[serde(flatten)]
    how: T,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
struct Outputs {
    /// Output files.
    #[serde(default)]
    outputs: Vec<File>,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

/// Pauses stages.
#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
struct Paused {
    /// Name of the stage. Without it, all stages.
    #[serde(default)]
    stage: Option<String>,
    /// Why the stage is paused. `status` shows it.
    reason: String,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
struct Named {
    /// Name of the stage. Without it, all stages.
    #[serde(default)]
    stage: Option<String>,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
struct Ids {
    /// Ids of submitted items, at most 1000.
    ids: Vec<String>,
}

/// Query of `/scale` and `/scale/{stage}`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Workers {
    /// How many items each worker processes at the same time, as `--jobs` says.
    #[serde(default = "one")]
    slots: NonZeroU64,
}

const fn one() -> NonZeroU64 {
    NonZeroU64::MIN
}

pub(super) const CALLS: [Call; 23] = {
    use Scope::{Admin, Submit, Work};
    [
        Call::get(
            "/v1/status",
            Submit,
            "Number of items in each stage and state",
            |_| Ok(Request::Status),
        )
        .gives::<Status>(),
        Call::get(
            "/scale",
            Submit,
            "How many workers the queue needs, for autoscalers such as KEDA",
            |it| {
                let Workers { slots } = it.query()?;
                Ok(Request::Scale { stage: None, slots })
            },
        )
        .takes::<Workers>()
        .gives::<Scale>(),
        Call::get(
            "/scale/{stage}",
            Submit,
            "How many workers a stage needs",
            |it| {
                let Workers { slots } = it.query()?;
                let stage = Some(it.name.clone());
                Ok(Request::Scale { stage, slots })
            },
        )
        .takes::<Workers>()
        .gives::<Scale>(),
        Call::get("/v1/pipeline", Submit, "Stages of the pipeline", |_| {
            Ok(Request::Pipeline)
        })
        .gives::<Pipeline>(),
        Call::post("/v1/items", Submit, "Submit items", |it| {
            it.body().map(Request::Submit)
        })
        .takes::<Submission>()
        .gives::<Receipt>(),
        Call::get("/v1/items", Submit, "List items", |it| {
            it.query().map(Request::List)
        })
        .takes::<Choice>()
        .gives::<Page>(),
        Call::get("/v1/items/{id}", Submit, "Get an item", |it| {
            Ok(Request::Item(it.name.clone()))
        })
        .gives::<Item>(),
        Call::get(
            "/v1/causes",
            Submit,
            "Failed items, grouped by their causes",
            |_| Ok(Request::Causes),
        )
        .gives::<CauseList>(),
        Call::get(
            "/v1/runs",
            Submit,
            "The 50 latest submissions, unfinished ones first",
            |_| Ok(Request::Runs(None)),
        )
        .gives::<RunList>(),
        Call::get(
            "/v1/runs/{run}",
            Submit,
            "Number of items of a submission in each state",
            |it| Ok(Request::Run(it.name.clone())),
        )
        .gives::<Run>(),
        Call::post(
            "/v1/known",
            Submit,
            "Progress of submitted items, with all items that came from them",
            |it| it.body().map(|Ids { ids }| Request::Known(ids)),
        )
        .takes::<Ids>()
        .gives::<Known>(),
        Call::post(
            "/v1/claim",
            Work,
            "Get items to process, each with a lease",
            |it| it.body().map(Request::Claim),
        )
        .takes::<Claim>()
        .gives::<Page>(),
        Call::post(
            "/v1/beat",
            Work,
            "Renew the leases of items that are still running",
            |it| it.body().map(Request::Beat),
        )
        .takes::<Vec<Beat>>()
        .gives::<Held>(),
        Call::post("/v1/complete", Work, "Report items that succeeded", |it| {
            it.ended(|Outputs { outputs }| Outcome::Done(outputs))
        })
        .takes::<Vec<Ended<Outputs>>>()
        .gives::<Held>(),
        Call::post("/v1/fail", Work, "Report items that failed", |it| {
            it.ended(Outcome::Failed)
        })
        .takes::<Vec<Ended<Failure>>>()
        .gives::<Held>(),
        Call::post(
            "/v1/release",
            Work,
            "Return items that were not finished; this does not count as an attempt",
            |it| it.ended(|Nothing {}| Outcome::Released),
        )
        .takes::<Vec<Ended<Nothing>>>()
        .gives::<Held>(),
        Call::post("/v1/requeue", Admin, "Try dead items again", |it| {
            it.body().map(Request::Requeue)
        })
        .takes::<Choice>()
        .gives::<Changed>(),
        Call::post("/v1/cancel", Admin, "Cancel items", |it| {
            let choice: Choice = it.body()?;
            // A forgotten field must not cancel all items.
            match choice.is_all() {
                true => Err(Error::custom(
                    "no items chosen; expected ids, stage, run, state or error",
                )),
                false => Ok(Request::Cancel(choice)),
            }
        })
        .takes::<Choice>()
        .gives::<Changed>(),
        Call::post(
            "/v1/pause",
            Admin,
            "Stop starting items, of one stage or of all",
            |it| {
                let Paused { stage, reason } = it.body()?;
                Ok(Request::Pause(Pause {
                    stage,
                    reason: Some(reason),
                }))
            },
        )
        .takes::<Paused>()
        .gives::<Changed>(),
        Call::post(
            "/v1/resume",
            Admin,
            "Start items again after a pause",
            |it| {
                let Named { stage } = it.body()?;
                Ok(Request::Pause(Pause {
                    stage,
                    reason: None,
                }))
            },
        )
        .takes::<Named>()
        .gives::<Changed>(),
        Call::post(
            "/v1/gc",
            Admin,
            "Remove items that finished longer than `retention` ago, and unneeded blobs",
            |_| Ok(Request::Forget(0)),
        )
        .gives::<Collected>(),
        Call::get(
            "/v1/gc",
            Admin,
            "List the blobs that `POST /v1/gc` would remove",
            |_| Ok(Request::Leftovers),
        )
        .gives::<Leftovers>(),
        Call::post(
            "/v1/fsck",
            Admin,
            "Check whether the data of the queue is damaged, or blobs are missing",
            |_| Ok(Request::Check),
        )
        .gives::<Checked>(),
    ]
};

// === impl Received ===

impl Received {
    fn body<T: DeserializeOwned>(&self) -> Result<T, Error> {
        // Metadata may have numbers with more digits than JSON libraries keep. Workers report and ask
        // often, and rarely send any.
        let has_metadata = self
            .body
            .windows(META_FIELD.len())
            .any(|part| part == META_FIELD);
        if has_metadata {
            return serde_json::from_slice(&quote_long_numbers(&self.body));
        }
        serde_json::from_slice(&self.body)
    }

    /// Reads the query like a JSON object. Fields that can be given more than once become lists.
    fn query<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let mut fields = Map::new();
        for (name, text) in &self.query {
            let value = match name.as_str() {
                // An invalid value stays a text, so that the error can name it.
                "limit" | "brief" | "slots" => {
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

    fn ended<T: DeserializeOwned>(&self, how: fn(T) -> Outcome) -> Result<Request, Error> {
        // The result is read in a second step, because serde cannot refuse unknown fields of a flattened type.
        let ended: Vec<Ended<Map<String, Value>>> = self.body()?;
        let report = |it: Ended<_>| {
            let Ended {
                id,
                epoch,
                log_key,
                usage,
                how: told,
            } = it;
            let outcome = how(serde_json::from_value(Value::Object(told))?);
            Ok(Report {
                log_key,
                usage,
                ..Report::of(id, epoch, outcome)
            })
        };
        ended
            .into_iter()
            .map(report)
            .collect::<Result<_, _>>()
            .map(Request::Report)
    }
}

/// Returns the method, the parts of the path, and the query or body for a request to the queue. Returns
/// `None` for requests that the API does not offer.
pub(crate) fn sent(request: Request) -> Option<(&'static str, Vec<String>, Value)> {
    let named = |kind: &str, name| vec!["v1".to_owned(), kind.to_owned(), name];
    let path = |name: &str| vec!["v1".to_owned(), name.to_owned()];
    let get = |name: &str, query| Some(("get", path(name), query));
    let post = |name: &str, body| Some(("post", path(name), body));
    match request {
        Request::Status => get("status", Value::Null),
        Request::Pipeline => get("pipeline", Value::Null),
        Request::List(choice) => get("items", json!(choice)),
        Request::Item(id) => Some(("get", named("items", id), Value::Null)),
        Request::Run(run) => Some(("get", named("runs", run), Value::Null)),
        Request::Causes => get("causes", Value::Null),
        Request::Runs(_) => get("runs", Value::Null),
        Request::Known(ids) => post("known", json!(Ids { ids })),
        Request::Submit(submission) => post("items", json!(submission)),
        Request::Claim(claim) => post("claim", json!(claim)),
        Request::Beat(beats) => post("beat", json!(beats)),
        Request::Report(reports) => {
            // Each call has reports with the same kind of outcome.
            let name = match reports.first().map(|report| &report.outcome) {
                Some(Outcome::Done(_)) => "complete",
                Some(Outcome::Failed(_)) => "fail",
                Some(Outcome::Released) | None => "release",
            };
            post(name, reports.into_iter().map(report_as_json).collect())
        }
        Request::Scale { stage, slots } => {
            let path = std::iter::once("scale".to_owned()).chain(stage).collect();
            Some(("get", path, json!({ "slots": slots })))
        }
        Request::Requeue(choice) => post("requeue", json!(choice)),
        Request::Cancel(choice) => post("cancel", json!(choice)),
        Request::Pause(pause) if pause.reason.is_some() => post("pause", json!(pause)),
        Request::Pause(Pause { stage, .. }) => post("resume", json!(Named { stage })),
        Request::Forget(_) => post("gc", Value::Null),
        Request::Leftovers => get("gc", Value::Null),
        Request::Check => post("fsck", Value::Null),
        // Only the process of the queue can ask this.
        _ => None,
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

/// Describes all calls as an OpenAPI document.
pub(super) fn description() -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    let mut generator = settings.into_generator();
    let security = json!([{"token": [Scope::Submit.as_str()]}]);
    let blob = |about: &str| {
        json!({
            "summary": about,
            "security": security,
            "parameters": [{"name": "key", "in": "path", "required": true, "schema": {"type": "string"}}],
            "responses": {"default": {"description": "Content, or an error (RFC 9457)"}},
        })
    };
    let mut json_answer = |about: &str, schema: Describe| {
        json!({
            "summary": about,
            "security": security,
            "responses": {
                "200": {"description": "Success", "content": {
                    "application/json": {"schema": schema(&mut generator)},
                }},
                "default": {"description": "Error, as problem details of RFC 9457"},
            },
        })
    };
    let text_parameter = |name: &str, about: &str| json!({"name": name, "in": "query", "required": true, "description": about, "schema": {"type": "string"}});
    let mut paths = json!({
        "/v1/access": {"get": json_answer(
            "Rights of the token of this request",
            SchemaGenerator::subschema_for::<Access>,
        )},
        "/v1/outcome": {"get": json_answer(
            "Wait until `run --each` has processed all files, and get the result",
            SchemaGenerator::subschema_for::<LastState>,
        )},
        "/v1/results": {"get": {
            "summary": "Get a result that a stage has published to a folder",
            "security": security,
            "parameters": [
                text_parameter("item", "Id of the item"),
                text_parameter("name", "Name of the output file"),
            ],
            "responses": {"default": {"description": "Content, or an error (RFC 9457)"}},
        }},
        "/v1/blobs/{key}": {
            "get": blob("Get the content of a blob"),
            "put": blob("Store a blob under a new key"),
        },
        "/v1/events": {"get": {
            "security": security,
            "summary": "Stream of server-sent events: the answer of `/v1/status` after each change",
            "responses": {"200": {"description": "A stream of type text/event-stream"}},
        }},
    });
    let content = json!({"application/octet-stream": {}});
    paths["/v1/blobs/{key}"]["put"]["requestBody"] = json!({ "content": content });
    for call in &CALLS {
        let method = call.method.to_lowercase();
        paths[call.path][method] = call.operation(call.scope.as_str(), &mut generator);
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": crate::IMAGE.name, "version": crate::IMAGE.version},
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The server reads a request as the client meant it.
    #[test]
    fn requests_come_through_as_they_were() {
        let choice = Choice {
            ids: vec!["a/b".to_owned(), "c&d".to_owned()],
            ..Choice::default()
        };
        let failure = Failure {
            cause: "exit 1".to_owned(),
            ..Failure::default()
        };
        let report = |outcome| Request::Report(vec![Report::of("x".to_owned(), 3, outcome)]);
        for request in [
            Request::List(choice.clone()),
            Request::List(Choice {
                stage: Some("s".to_owned()),
                name: Some("a&b=c".to_owned()),
                limit: Some(7),
                brief: Some(true),
                ..Choice::default()
            }),
            Request::Requeue(choice),
            Request::Item("photos/a b>c".to_owned()),
            Request::Known(vec!["photos/a b>c".to_owned()]),
            Request::Pause(Pause::default()),
            Request::Pause(Pause {
                stage: None,
                reason: Some("tired".to_owned()),
            }),
            report(Outcome::Done(vec![File::default()])),
            report(Outcome::Failed(failure)),
            report(Outcome::Released),
            Request::Report(vec![Report::of("x".to_owned(), 3, Outcome::Released); 2]),
            Request::Scale {
                stage: Some("s".to_owned()),
                slots: NonZeroU64::MAX,
            },
        ] {
            let expected = format!("{request:?}");
            let (method, path, value) = sent(request).unwrap();
            let fits = |call: &&Call| {
                let parts: Vec<_> = call.path.split('/').skip(1).collect();
                let is_same =
                    |(part, sent): (&&str, &String)| part == sent || part.starts_with('{');
                call.method.eq_ignore_ascii_case(method)
                    && parts.len() == path.len()
                    && parts.iter().zip(&path).all(is_same)
            };
            let call = CALLS.iter().find(fits).unwrap();
            let received = Received {
                name: path.last().cloned().unwrap_or_default(),
                query: if method == "get" {
                    crate::client::pairs(&value)
                } else {
                    Vec::new()
                },
                body: value.to_string().into(),
            };
            assert_eq!(
                format!("{:?}", (call.handler)(&received).unwrap()),
                expected
            );
        }
    }

    /// An item must not be finished without its outputs because of a misspelt name.
    #[test]
    fn unknown_fields_are_refused() {
        let tells = [
            ("complete", "output"),
            ("fail", "reason"),
            ("release", "outputs"),
        ];
        for (path, field) in tells {
            let call = CALLS.iter().find(|it| it.path.ends_with(path)).unwrap();
            let ended = json!([{"id": "x", "epoch": 1, field: []}]);
            let received = Received {
                name: String::new(),
                query: Vec::new(),
                body: ended.to_string().into(),
            };
            let error = (call.handler)(&received).unwrap_err().to_string();
            assert!(error.contains("unknown field"), "{path}: {error}");
        }
    }
}

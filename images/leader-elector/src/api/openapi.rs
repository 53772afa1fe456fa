//! Makes `schemas/leader-elector.openapi.json` from the table of calls and the types of bodies and responses.
//!
//! Only tests compile this module, so that the binary has no code for schemas. `cargo xtask docs` writes the file.

use std::borrow::Cow;

use management::calls::Describe;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

use super::batch::RenewalResults;
use super::call::{Call, Scope};
use super::compat::Name;
use super::exec::{FailureBody, LeaseExpiry, Received};
use super::problem::Shape;
use super::request::{AcquireBody, CheckBody, RenewBody, RenewalsBody, ResignBody};
use super::response::{
    Alive, Current, ElectionState, ElectionStates, Held, Leads, Ready, Resigned, SessionText,
};
use super::table::{Access, CALLS, Handler, Row};
use crate::IMAGE;
use crate::agent::JobReport;

const JSON: &str = "application/json";
const EVENTS: &str = "text/event-stream";

/// Collects the schemas of all types. An optional member of a body may be missing, while a response has it as `null`.
struct Schemas {
    bodies: SchemaGenerator,
    responses: SchemaGenerator,
}

impl JsonSchema for SessionText {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Session".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "pattern": "^[0-9a-f]{16}$"})
    }
}

#[test]
fn the_openapi_document_is_up_to_date() {
    let text = serde_json::to_string_pretty(&document()).unwrap() + "\n";
    expect_test::expect_file!["../../../../schemas/leader-elector.openapi.json"].assert_eq(&text);
}

fn document() -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    let mut schemas = Schemas {
        bodies: settings.clone().for_deserialize().into_generator(),
        responses: settings.for_serialize().into_generator(),
    };

    let mut paths = json!({});
    for row in CALLS {
        let place = &mut paths[row.path][row.method.to_lowercase()];
        if place.is_null() {
            *place = operation(row, &mut schemas);
        } else {
            // A second row describes the response to a client that accepts events.
            place["responses"]["200"]["content"][EVENTS] = events(row);
        }
    }

    let mut definitions = schemas.bodies.take_definitions(true);
    definitions.extend(schemas.responses.take_definitions(true));
    json!({
        "openapi": "3.1.0",
        "info": {"title": IMAGE.name, "description": IMAGE.about, "version": "1"},
        "servers": [{"url": "http://127.0.0.1:4040"}],
        "paths": paths,
        "components": {
            "schemas": definitions,
            "securitySchemes": {"token": {
                "type": "http",
                "scheme": "bearer",
                "description": "The content of `--http-token-file`, if that flag is set",
            }},
        },
    })
}

fn operation(row: &Row, schemas: &mut Schemas) -> Value {
    let call = match row.handler {
        Handler::Named(make) => make("name".into()),
        Handler::Plain(make) => make(),
    };

    let mut success = json!({});
    if let Some(describe) = response(&call) {
        success[JSON] = json!({"schema": describe(&mut schemas.responses)});
    }
    if matches!(call, Call::Watch(_) | Call::Sse) {
        success[EVENTS] = events(row);
    }
    let failure = match row.otherwise {
        "" => "An error",
        otherwise => otherwise,
    };
    let problem = schemas.responses.subschema_for::<Shape>();
    let mut operation = json!({
        "operationId": name(&call),
        "parameters": parameters(row, &call),
        "responses": {
            "200": {"description": row.success, "content": success},
            "default": {"description": failure, "content": {JSON: {"schema": problem}}},
        },
    });

    if let Some(body) = body(&call) {
        let may_be_empty = matches!(
            call,
            Call::Acquire(_) | Call::Renew(Scope::Plain) | Call::Resign(Scope::Plain)
        );
        let content = json!({JSON: {"schema": body(&mut schemas.bodies)}});
        operation["requestBody"] = json!({"required": !may_be_empty, "content": content});
    }
    if row.access == Access::Token {
        // The empty alternative is for a sidecar without a token.
        operation["security"] = json!([{"token": []}, {}]);
    }
    operation
}

fn events(row: &Row) -> Value {
    json!({"schema": {"type": "string", "description": row.success}})
}

/// The name of the function in a generated client.
fn name(call: &Call) -> &'static str {
    match call {
        Call::Acquire(Scope::Named(_)) => "acquire",
        Call::Acquire(Scope::Plain) => "becomeLeader",
        Call::Renew(Scope::Named(_)) => "renew",
        Call::Renew(Scope::Plain) => "renewLeadership",
        Call::RenewAll => "renewAll",
        Call::Resign(Scope::Named(_)) => "resign",
        Call::Resign(Scope::Plain) => "resignLeadership",
        Call::Check(_) => "checkToken",
        Call::Read(_) => "getElection",
        Call::Watch(_) => "watchElection",
        Call::IsLeader(_) => "confirmLeadership",
        Call::Expiry => "getExpiry",
        Call::ReportFailure => "reportFailure",
        Call::ReportRuns => "reportRuns",
        Call::List => "listElections",
        Call::Name => "getLeaderName",
        Call::IsLeaderCompat => "isLeader",
        Call::Sse => "watchLeaderName",
        Call::Health => "getLiveness",
        Call::Ready => "getReadiness",
    }
}

fn body(call: &Call) -> Option<Describe> {
    Some(match call {
        Call::Acquire(_) => SchemaGenerator::subschema_for::<AcquireBody>,
        Call::Renew(_) => SchemaGenerator::subschema_for::<RenewBody>,
        Call::RenewAll => SchemaGenerator::subschema_for::<RenewalsBody>,
        Call::Resign(_) => SchemaGenerator::subschema_for::<ResignBody>,
        Call::Check(_) => SchemaGenerator::subschema_for::<CheckBody>,
        Call::ReportFailure => SchemaGenerator::subschema_for::<FailureBody>,
        Call::ReportRuns => SchemaGenerator::subschema_for::<JobReport>,
        _ => return None,
    })
}

/// The type of a successful response. `None` if the call responds only with events.
fn response(call: &Call) -> Option<Describe> {
    Some(match call {
        Call::Acquire(_) | Call::Renew(_) => SchemaGenerator::subschema_for::<Held>,
        Call::RenewAll => SchemaGenerator::subschema_for::<RenewalResults>,
        Call::Resign(_) => SchemaGenerator::subschema_for::<Resigned>,
        Call::Check(_) => SchemaGenerator::subschema_for::<Current>,
        Call::Read(_) | Call::Watch(_) => SchemaGenerator::subschema_for::<ElectionState>,
        Call::IsLeader(_) => SchemaGenerator::subschema_for::<Leads>,
        Call::Expiry => SchemaGenerator::subschema_for::<LeaseExpiry>,
        Call::ReportFailure | Call::ReportRuns => SchemaGenerator::subschema_for::<Received>,
        Call::List => SchemaGenerator::subschema_for::<ElectionStates>,
        Call::Name => SchemaGenerator::subschema_for::<Name>,
        Call::IsLeaderCompat => |_| {
            json_schema!({
                "type": "object",
                "properties": {"isLeader": {"type": "boolean"}},
                "required": ["isLeader"],
            })
        },
        Call::Health => SchemaGenerator::subschema_for::<Alive>,
        Call::Ready => SchemaGenerator::subschema_for::<Ready>,
        Call::Sse => return None,
    })
}

fn parameters(row: &Row, call: &Call) -> Vec<Value> {
    let number = |place: &str, name: &str, about: &str| {
        let schema = json!({"type": "integer", "format": "uint64", "minimum": 0});
        json!({"in": place, "name": name, "description": about, "schema": schema})
    };

    let mut parameters = Vec::new();
    if matches!(row.handler, Handler::Named(_)) {
        parameters.push(json!({
            "in": "path",
            "name": "e",
            "description": "Name of the election",
            "required": true,
            "schema": {"type": "string"},
        }));
    }
    match call {
        Call::Read(_) => parameters.push(json!({
            "in": "query",
            "name": "consistency",
            "schema": {"type": "string", "enum": ["local", "linearizable"]},
        })),
        Call::Expiry => parameters.push(json!({
            "in": "query",
            "name": "election",
            "description": "The default is the first `--election`",
            "schema": {"type": "string"},
        })),
        Call::Watch(_) => parameters.extend([
            number(
                "query",
                "since",
                "The version that the client already knows",
            ),
            number(
                "query",
                "wait_ms",
                "Long poll: respond once with JSON, after a change or after this time",
            ),
            number(
                "header",
                "Last-Event-ID",
                "Overrides `since` when a client reconnects",
            ),
        ]),
        _ => {}
    }
    parameters
}

//! The OpenAPI document of the queue: the table of calls, and the paths that are served beside them.

use management::calls::Describe;
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use super::{Access, LastState};
use crate::protocol::blobs::{BlobKeys, KEEP_MARKER};
use crate::protocol::calls::{ENDPOINTS, SUBMITTED};
use crate::protocol::tokens::Scope;
use crate::server::broker::WorkerList;

/// Describes all calls as an OpenAPI document.
pub(super) fn description() -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    let mut generator = settings.into_generator();
    let security = json!([{"token": [Scope::Submit.as_str()]}]);
    let bytes =
        json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}});
    let file_response = json!({
        "200": {"description": "Content of the file", "content": bytes},
        "default": {"description": "Error, as problem details of RFC 9457"},
    });
    let blob = |about: &str| {
        json!({
            "summary": about,
            "security": security,
            "parameters": [{"name": "key", "in": "path", "required": true, "schema": {"type": "string"}}],
            "responses": file_response,
        })
    };
    let mut json_operation = |about: &str, schema: Describe| {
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
        "/v1/access": {"get": json_operation(
            "Permissions of this request's token",
            SchemaGenerator::subschema_for::<Access>,
        )},
        "/v1/workers": {"get": json_operation(
            "Workers that have items or wait for one",
            SchemaGenerator::subschema_for::<WorkerList>,
        )},
        "/v1/outcome": {"get": json_operation(
            "Wait until `run --each` has processed all files, and get the result",
            SchemaGenerator::subschema_for::<LastState>,
        )},
        "/v1/results": {"get": {
            "summary": "Get a result that a stage has published to a directory",
            "security": security,
            "parameters": [
                text_parameter("item", "Id of the item"),
                text_parameter("name", "Name of the output file"),
            ],
            "responses": file_response,
        }},
        "/v1/blobs/{key}": {
            "get": blob("Get the content of a blob"),
            "put": blob("Store a blob under a new key"),
        },
        "/v1/events": {"get": {
            "security": security,
            "summary": "Stream of server-sent events: the response of `/v1/status` after each change",
            "responses": {"200": {"description": "A stream of type text/event-stream"}},
        }},
    });
    let upload = &mut paths["/v1/blobs/{key}"]["put"];
    upload["requestBody"] = json!({"required": true, "content": bytes});
    upload["responses"] =
        json!({"201": {"description": "The blob was stored"}, "default": file_response["default"]});
    upload["description"] =
        format!("The key of a file that is to be submitted must begin with `{SUBMITTED}`. A blob that no item names is \
         removed after an hour, unless a directory above it has a younger blob whose name begins with `{KEEP_MARKER}`.").into();
    let keys = json!({"application/json": {"schema": generator.subschema_for::<BlobKeys>()}});
    paths["/v1/missing-blobs"]["post"] = json!({
        "summary": "Find out which of these blobs are missing in the store",
        "security": security,
        "requestBody": {"required": true, "content": keys},
        "responses": {"200": {"description": "The missing blobs", "content": keys}, "default": file_response["default"]},
    });
    for call in ENDPOINTS {
        let method = call.method.to_lowercase();
        paths[call.path][method] = call.operation(call.scope.as_str(), &mut generator);
    }
    name_operations(&mut paths);
    let mut schemas = generator.take_definitions(true);
    for (name, schema) in &mut schemas {
        complete_variants(name, schema);
        list_constants(schema);
    }
    name_objects_in_variants(&mut schemas);
    json!({
        "openapi": "3.1.0",
        "info": {"title": crate::IMAGE.name, "version": crate::IMAGE.version},
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

/// Gives each call an `operationId`, such as `get_items_by_id`. Generated clients name their functions after it.
fn name_operations(paths: &mut Value) {
    for (path, methods) in paths.as_object_mut().into_iter().flatten() {
        let name = path
            .trim_start_matches("/v1")
            .replace('{', "by_")
            .replace('}', "")
            .replace('/', "_");
        for (method, operation) in methods.as_object_mut().into_iter().flatten() {
            operation["operationId"] = format!("{method}{name}").into();
        }
    }
}

/// Repeats the common members of an object in each of its variants. Generators of clients make a class of each variant,
/// and ignore members that stand beside `oneOf`.
fn complete_variants(name: &str, schema: &mut Value) {
    let Some(common) = schema["properties"].as_object().cloned() else {
        return;
    };
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let variants = schema.get_mut("oneOf").and_then(Value::as_array_mut);
    for variant in variants.into_iter().flatten() {
        if let Some(member) = variant["required"][0].as_str() {
            variant["title"] = format!("{name} with {member}").into();
        }
        if let Some(names) = variant["required"].as_array_mut() {
            names.extend(required.clone());
        }
        for (name, member) in &common {
            variant["properties"][name] = member.clone();
        }
    }
}

/// Repeats constant variants as `enum`. Generated clients accept only the first of several variants with `const`.
fn list_constants(schema: &mut Value) {
    let Some(variants) = schema.get_mut("oneOf").and_then(Value::as_array_mut) else {
        return;
    };
    let constants: Option<Vec<Value>> = variants
        .iter()
        .map(|variant| variant.get("const").cloned())
        .collect();
    if let Some(constants) = constants {
        schema["enum"] = constants.into();
        return;
    }
    for variant in variants {
        if let Some(constant) = variant.get("const") {
            variant["enum"] = json!([constant]);
        }
    }
}

/// Gives the objects inside of variants schemas of their own. openapi-python-client drops a variant that has an object
/// without a name.
fn name_objects_in_variants(schemas: &mut Map<String, Value>) {
    let mut named = Map::new();
    for (schema_name, schema) in schemas.iter_mut() {
        let variants = schema.get_mut("oneOf").and_then(Value::as_array_mut);
        for variant in variants.into_iter().flatten() {
            let members = variant.get_mut("properties").and_then(Value::as_object_mut);
            for (member_name, member) in members.into_iter().flatten() {
                if member.get("type").is_some_and(|kind| kind == "object") {
                    let name = format!("{schema_name}_{member_name}");
                    named.insert(name.clone(), member.clone());
                    member["$ref"] = format!("#/components/schemas/{name}").into();
                }
            }
        }
    }
    schemas.extend(named);
}

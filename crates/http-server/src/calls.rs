//! Tables of HTTP calls. One table serves the calls, checks their scopes and documents them, so that none of the three
//! can be forgotten.

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use axum::routing::{MethodFilter, MethodRouter};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::security::{Granted, Stranger};
use crate::{Problem, Scope};

/// An HTTP call. `R` is the type of the permissions that a token can have, and `H` is the type of the handler.
#[derive(Clone, Copy, Debug)]
pub struct Call<R, H> {
    /// The method, in upper case.
    pub method: &'static str,
    /// The whole path. A name in braces stands for a part that differs between requests, such as an id.
    pub path: &'static str,
    /// The permissions that the token of a request needs.
    pub scope: R,
    /// The description of the call for users, without a full stop.
    pub about: &'static str,
    /// The code that serves the call.
    pub handler: H,
    filter: MethodFilter,
    takes: Option<Describe>,
    gives: Option<Describe>,
}

/// A call on the admin port, whose handler gets the state `S`. Write the handler as `|method| on(method, function)`,
/// with [`axum::routing::on`].
pub type AdminCall<S> = Call<Scope, fn(MethodFilter) -> MethodRouter<S>>;

/// Makes the JSON schema of a type.
pub type Describe = fn(&mut SchemaGenerator) -> Schema;

/// The description of an endpoint, as in `GET /mgmt/v1` and in generated tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The method, in upper case.
    pub method: &'static str,
    /// The whole path.
    pub path: &'static str,
    /// The scope that a token needs; `None` if the endpoint is open to everyone.
    pub scope: Option<Scope>,
    /// The description of the endpoint for users, without a full stop.
    pub about: &'static str,
}

impl<R: Copy, H: Copy> Call<R, H> {
    /// A call with the method `GET`. Such a call must not change anything.
    pub const fn get(path: &'static str, scope: R, about: &'static str, handler: H) -> Self {
        Self {
            method: "GET",
            path,
            scope,
            about,
            handler,
            filter: MethodFilter::GET,
            takes: None,
            gives: None,
        }
    }

    /// A call with the method `POST`.
    pub const fn post(path: &'static str, scope: R, about: &'static str, handler: H) -> Self {
        Self::get(path, scope, about, handler).with_method("POST", MethodFilter::POST)
    }

    /// A call with the method `PUT`.
    pub const fn put(path: &'static str, scope: R, about: &'static str, handler: H) -> Self {
        Self::get(path, scope, about, handler).with_method("PUT", MethodFilter::PUT)
    }

    /// A call with the method `DELETE`.
    pub const fn delete(path: &'static str, scope: R, about: &'static str, handler: H) -> Self {
        Self::get(path, scope, about, handler).with_method("DELETE", MethodFilter::DELETE)
    }

    const fn with_method(mut self, method: &'static str, filter: MethodFilter) -> Self {
        self.method = method;
        self.filter = filter;
        self
    }

    /// Sets the type of the body, or of the query if the method is `GET`.
    #[must_use]
    pub const fn takes<T: JsonSchema>(mut self) -> Self {
        self.takes = Some(SchemaGenerator::subschema_for::<T>);
        self
    }

    /// Sets the type of a successful response.
    #[must_use]
    pub const fn gives<T: JsonSchema>(mut self) -> Self {
        self.gives = Some(SchemaGenerator::subschema_for::<T>);
        self
    }

    /// The method, as a router takes it.
    pub const fn filter(&self) -> MethodFilter {
        self.filter
    }

    /// Describes the call as an operation of `OpenAPI`. `scope` is the name of the permissions that it needs.
    pub fn operation(&self, scope: &str, generator: &mut SchemaGenerator) -> Value {
        let mut operation = json!({
            "summary": self.about,
            "security": [{"token": [scope]}],
            "responses": {"default": {"description": "Error, as problem details of RFC 9457"}},
        });
        let mut parameters = Vec::new();
        for part in self.path.split('/') {
            if let Some(name) = part.strip_prefix('{').and_then(|it| it.strip_suffix('}')) {
                parameters.push(json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}));
            }
        }
        match self.takes {
            Some(takes) if self.method == "GET" => {
                parameters.extend(query_parameters(takes, generator))
            }
            Some(takes) => {
                let content = json!({"application/json": {"schema": takes(generator)}});
                operation["requestBody"] = json!({"required": true, "content": content});
            }
            None => {}
        }
        if !parameters.is_empty() {
            operation["parameters"] = parameters.into();
        }
        if let Some(gives) = self.gives {
            let content = json!({"application/json": {"schema": gives(generator)}});
            operation["responses"]["200"] = json!({"description": "Success", "content": content});
        }
        operation
    }
}

impl<S> AdminCall<S> {
    /// The description of this call.
    #[must_use]
    pub const fn endpoint(&self) -> Endpoint {
        Endpoint {
            method: self.method,
            path: self.path,
            scope: Some(self.scope),
            about: self.about,
        }
    }
}

/// The descriptions of all calls of a table.
#[must_use]
pub fn endpoints<S>(calls: &[AdminCall<S>]) -> Vec<Endpoint> {
    calls.iter().map(AdminCall::endpoint).collect()
}

/// Serves a table of admin calls. A request whose token has a lower scope than its call gets status 403.
pub fn router<S: Clone + Send + Sync + 'static>(calls: &[AdminCall<S>]) -> Router<S> {
    let mut router = Router::new();
    for call in calls {
        let needed = call.scope;
        let check_scope = from_fn(move |request: Request, next: Next| async move {
            let granted = request.extensions().get::<Granted>();
            if granted.is_some_and(|Granted(scope)| *scope >= needed) {
                return next.run(request).await;
            }
            if let Some(stranger) = request.extensions().get::<Stranger>() {
                let flag = format!("--{needed}-token-file");
                return stranger.refusal(&flag).into_response();
            }
            let detail = format!(
                "the token is valid, but does not allow this request; use the token of --{needed}-token-file"
            );
            Problem::new(StatusCode::FORBIDDEN, detail).into_response()
        });
        router = router.route(
            call.path,
            (call.handler)(call.filter).route_layer(check_scope),
        );
    }
    router
}

/// Each field of a type as a parameter of the query.
fn query_parameters(takes: Describe, generator: &mut SchemaGenerator) -> Vec<Value> {
    // The schema is a reference to the definition of the type.
    let schema = takes(generator);
    let name = schema
        .get("$ref")
        .and_then(Value::as_str)
        .and_then(|path| path.rsplit('/').next());
    let definition = name.and_then(|name| generator.definitions().get(name));
    let fields = definition.and_then(|definition| definition["properties"].as_object());
    let parameter = |(name, schema)| json!({"name": name, "in": "query", "schema": schema});
    fields.into_iter().flatten().map(parameter).collect()
}

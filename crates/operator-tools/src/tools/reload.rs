//! Reads the configuration again. Only images that can do that serve the call, so it is not in the list of tools.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::Method;
use axum::routing::on;
use http_server::{AdminCall, Endpoint, Problem, Scope};
use lifecycle::Reloader;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::client::{Ctl, Failure};

/// The endpoint of images that can read their configuration again.
pub const RELOAD: Endpoint = RELOAD_CALL.endpoint();

/// The call that serves [`RELOAD`].
pub const RELOAD_CALL: AdminCall<Arc<Reloader>> = AdminCall::post(
    "/mgmt/v1/reload",
    Scope::Operate,
    "Reload the configuration and the files it references. `?force=true` accepts a change that was rejected as too \
     large",
    |method| on(method, reload),
);

/// The query of `POST /mgmt/v1/reload`.
#[derive(Debug, Default, Deserialize)]
struct ReloadQuery {
    #[serde(default, deserialize_with = "flag_value")]
    force: bool,
}

fn flag_value<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    let text = String::deserialize(deserializer)?;
    settings::flag_value(&text).ok_or_else(|| D::Error::custom("expected true or false"))
}

async fn reload(
    State(reloader): State<Arc<Reloader>>,
    Query(ReloadQuery { force }): Query<ReloadQuery>,
) -> Result<Json<Value>, Problem> {
    reloader
        .reload("request", force)
        .await
        .map(Json)
        .map_err(|error| Problem::unprocessable(format!("{error:#}")))
}

/// Reload the configuration, if the image supports it
#[derive(Debug, clap::Args)]
pub(crate) struct ReloadArgs {
    /// Accept a change that was rejected as too large
    #[arg(long)]
    force: bool,
}

pub(super) async fn run_reload(ctl: &Ctl<'_>, args: ReloadArgs) -> Result<(), Failure> {
    let path = if args.force {
        "reload?force=true"
    } else {
        "reload"
    };
    match ctl.client.json(Method::POST, path, None).await {
        Ok(response) => ctl.print(response, |report: &Value| {
            format!("the configuration is reloaded: {report}")
        }),
        Err(Failure::Refused(_)) if lacks_endpoint(ctl, RELOAD.path).await => {
            Err(Failure::Refused(
                "this process cannot reload its configuration; restart it to apply a change"
                    .to_owned(),
            ))
        }
        Err(failure) => Err(failure),
    }
}

/// Whether the admin interface responds, and does not list this path.
async fn lacks_endpoint(ctl: &Ctl<'_>, path: &str) -> bool {
    let list = ctl.get("/mgmt/v1").await.unwrap_or_default();
    list["endpoints"]
        .as_array()
        .is_some_and(|all| all.iter().all(|endpoint| endpoint["path"] != path))
}

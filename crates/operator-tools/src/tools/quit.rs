//! Shuts the process down at the path that other sidecars use for that.

use axum::extract::State;
use axum::routing::on;
use http_server::Scope::Operate;
use lifecycle::{Lifecycle, Request};

use super::lifecycle::{LifecycleResponse, apply};
use super::{Call, Tool};
use crate::parts::Part;

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::post(
        "/quitquitquit",
        Operate,
        "Alias of `/mgmt/v1/lifecycle/shutdown` that needs no header. Local clients only",
        |method| on(method, quit),
    )],
    ..Tool::EMPTY
};

async fn quit(State(lifecycle): Part<Lifecycle>) -> LifecycleResponse {
    apply(&lifecycle, Request::Shutdown)
}

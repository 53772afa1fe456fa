//! Lets a user log in to the web UI with a token.

use axum::routing::on;
use http_server::Scope::Read;
use http_server::login;

use super::{Call, Tool};

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::post(
        login::PATH,
        Read,
        "Exchange a token for a web UI session cookie",
        |method| on(method, login::log_in),
    )],
    ..Tool::EMPTY
};

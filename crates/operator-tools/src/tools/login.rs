//! Lets a person log in to the page with a token.

use axum::routing::on;
use http_server::Scope::Read;
use http_server::login;

use super::{Call, Tool};

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::post(
        login::PATH,
        Read,
        "Check the token that a person has typed into the form, and give the browser a cookie",
        |method| on(method, login::log_in),
    )],
    ..Tool::EMPTY
};

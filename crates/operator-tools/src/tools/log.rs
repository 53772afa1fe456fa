//! Shows the log of the process, and changes its level.

use axum::routing::on;
use http_server::Scope::{Operate, Read};

use super::{Call, Tool};

pub(super) mod level;
pub(super) mod lines;

pub(super) const TOOL: Tool = Tool {
    calls: &[
        Call::get(
            "/mgmt/v1/log-level",
            Read,
            "Current and configured log level",
            |method| on(method, level::level),
        ),
        Call::put(
            "/mgmt/v1/log-level",
            Operate,
            "Change the log level, temporarily or until restart: \
         `{\"filter\":\"debug\",\"for\":\"10m\"}`",
            |method| on(method, level::set_level),
        ),
        Call::delete(
            "/mgmt/v1/log-level",
            Operate,
            "Reset the log level",
            |method| on(method, level::reset_level),
        ),
        Call::get(
            "/mgmt/v1/logs",
            Read,
            "Recent log lines, as JSON lines or server-sent events: `?tail=200&follow=1&filter=info`",
            |method| on(method, lines::logs),
        ),
    ],
    capabilities: &["log-level", "logs"],
    ..Tool::EMPTY
};

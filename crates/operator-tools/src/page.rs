//! Serves the web UI on the admin port.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{Redirect, Response};
use axum::routing::get;
use http_server::page::{File, SHARED};

use crate::parts::ApiParts;

const INDEX: File = File::new("index.html", include_str!("page/index.html"));
pub(crate) const POD: File = File::new("pod.html", include_str!("page/pod.html"));

const FILES: [File; 15] = [
    INDEX,
    POD,
    File::new("style.css", include_str!("page/style.css")),
    File::new("actions.js", include_str!("page/actions.js")),
    File::new("api.js", include_str!("page/api.js")),
    File::new("charts.js", include_str!("page/charts.js")),
    File::new("connection.js", include_str!("page/connection.js")),
    File::new("facts.js", include_str!("page/facts.js")),
    File::new("log-view.js", include_str!("page/log-view.js")),
    File::new("log.js", include_str!("page/log.js")),
    File::new("main.js", include_str!("page/main.js")),
    File::new("metrics.js", include_str!("page/metrics.js")),
    File::new("pod.js", include_str!("page/pod.js")),
    File::new("section.js", include_str!("page/section.js")),
    File::new("status.js", include_str!("page/status.js")),
];

/// The pages, styles and scripts of the web UI.
///
/// `sections` has the name and the text of the script of each tool. The web UI loads them through `tools.js`.
pub(crate) fn files(sections: &[(&'static str, &'static str)]) -> Vec<File> {
    let mut files = FILES.to_vec();
    files.extend(SHARED);
    let mut imports = String::new();
    for (name, script) in sections {
        files.push(File::new(name, script));
        imports.extend(["import './", name, "';\n"]);
    }
    // A file lives as long as the process, which builds these routes once.
    files.push(File::new("tools.js", imports.leak()));
    files
}

/// The styles and scripts of the web UI, and the paths that lead to it. The targets are relative, so that they also
/// work behind a proxy that adds a prefix.
pub(crate) fn routes(files: &[File]) -> Router<ApiParts> {
    file_route(files)
        .route("/", get(async || Redirect::temporary("mgmt/v1/ui/")))
        .route("/mgmt/v1/", get(async || Redirect::temporary("../v1")))
        .route("/debug/pprof", get(async || Redirect::temporary("pprof/")))
        .route("/mgmt/v1/ui", get(async || Redirect::temporary("ui/")))
}

/// Serves all files through one route, because each route needs memory for its own copy of the middleware.
pub(crate) fn file_route<S: Clone + Send + Sync + 'static>(files: &[File]) -> Router<S> {
    Router::new().route("/mgmt/v1/ui/{name}", get(file).with_state(Arc::from(files)))
}

async fn file(
    State(files): State<Arc<[File]>>,
    Path(name): Path<String>,
) -> Result<Response, StatusCode> {
    files
        .iter()
        .find(|file| file.name() == name)
        .map(File::response)
        .ok_or(StatusCode::NOT_FOUND)
}

pub(crate) async fn index() -> Response {
    INDEX.response()
}

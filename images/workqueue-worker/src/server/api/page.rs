//! Serves the web UI of the queue: its markup, style and scripts, which are embedded in the binary.

use axum::Router;
use axum::routing::get;
use management::page::{self, File};

const INDEX: File = File::new("index.html", include_str!("page/index.html"));

/// The files that the page needs beside those that all pages share.
const FILES: [File; 11] = [
    File::new("style.css", include_str!("page/style.css")),
    File::new("failures.js", include_str!("page/failures.js")),
    File::new("item.js", include_str!("page/item.js")),
    File::new("items.js", include_str!("page/items.js")),
    File::new("main.js", include_str!("page/main.js")),
    File::new("names.js", include_str!("page/names.js")),
    File::new("progress.js", include_str!("page/progress.js")),
    File::new("queue.js", include_str!("page/queue.js")),
    File::new("speed.js", include_str!("page/speed.js")),
    File::new("throughput.js", include_str!("page/throughput.js")),
    File::new("workers.js", include_str!("page/workers.js")),
];

/// The routes of all files. They need no token, because they reveal nothing about the queue.
pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    page::router("/page", &FILES).route("/", get(async || INDEX.response()))
}

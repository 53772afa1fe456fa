//! Serves the static files of the web UIs, including the styles and scripts that all of them share.

use axum::Router;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde::Serialize;

/// The browser loads scripts and data only from the page's own server. So texts of users could not do any harm, even
/// if a page used them as markup by mistake.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                                       connect-src 'self'; img-src data:; base-uri 'none'; \
                                       form-action 'none'; frame-ancestors 'none'";

/// Colours, type, buttons, tables and dialogs of all pages.
pub const BASE_STYLE: &str = include_str!("page/base.css");

/// The files that every page uses.
pub const SHARED: [File; 4] = [
    File::new("base.css", BASE_STYLE),
    File::new("elements.js", include_str!("page/elements.js")),
    File::new("format.js", include_str!("page/format.js")),
    File::new("polling.js", include_str!("page/polling.js")),
];

/// A file of a page, which is a part of the binary.
#[derive(Clone, Copy, Debug)]
pub struct File {
    name: &'static str,
    text: &'static str,
}

/// A small live chart of a metric. The chart shows the sum of all series of the metric.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Chart {
    /// The heading of the chart.
    pub title: &'static str,
    /// The name of the metric. The chart of a name that ends with `_total` shows the increase per second. The value
    /// of a name with `_bytes` is shown with a unit of size.
    pub metric: &'static str,
}

impl File {
    /// A file whose media type follows from the end of its name: `.html`, `.css` or `.js`.
    #[must_use]
    pub const fn new(name: &'static str, text: &'static str) -> Self {
        Self { name, text }
    }

    /// The name of the file, without a directory.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// The response with this file.
    #[must_use]
    pub fn response(&self) -> Response {
        let media_type = match self.name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            _ => "text/javascript; charset=utf-8",
        };
        let headers = [
            (header::CONTENT_TYPE, media_type),
            (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
            (header::REFERRER_POLICY, "no-referrer"),
            // After an update of the image, the browser must not mix old and new files.
            (header::CACHE_CONTROL, "no-cache"),
        ];
        (headers, self.text).into_response()
    }
}

impl Chart {
    /// A chart with this heading, of the metric with this name.
    #[must_use]
    pub const fn new(title: &'static str, metric: &'static str) -> Self {
        Self { title, metric }
    }
}

/// Serves the files of a page, and those of [`SHARED`], below a path such as `/page`.
pub fn router<S: Clone + Send + Sync + 'static>(dir: &str, files: &[File]) -> Router<S> {
    let mut router = Router::new();
    for &file in SHARED.iter().chain(files) {
        let path = format!("{dir}/{}", file.name);
        router = router.route(&path, get(async move || file.response()));
    }
    router
}

//! Serves the overview of the pod and the views of its processes, for a process that has no admin interface.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Json;
use axum::middleware::{from_fn_with_state, map_response};
use axum::response::Response;
use axum::routing::{get, post};
use http_server::token::Tokens;
use http_server::{Access, ManagementPort, Problem, listener, login, security};
use resource_limits::blocking;
pub use telemetry::logging::LOGIN_LINK_EVENT;
use tokio_util::task::TaskTracker;

use crate::pod::{overview, view};
use crate::{page, tools};

/// Serves the page on a thread of its own until the process exits. Returns a link that contains a new token.
///
/// # Errors
/// The address cannot be bound, or the kernel refuses a thread or random numbers.
pub fn start(address: SocketAddr) -> io::Result<String> {
    let socket = listener::bind_address(address)?;
    let mut address = socket.local_addr()?;
    let (tokens, token) = Tokens::generate_for_reading()?;
    let access = Arc::new(Access {
        image: pod_name().leak(),
        is_loopback: address.ip().is_loopback(),
        is_in_pod: false,
        tokens: Some(tokens),
    });

    let files = page::files(&tools::sections());
    let router = page::file_route(&files)
        .merge(view::routes(&files))
        .route(
            "/",
            get(async |access, uri| login::follow_link(access, &uri, "/mgmt/v1/ui/")),
        )
        .route("/mgmt/v1/ui/", get(async || page::POD.response()))
        .route(
            "/mgmt/v1/pod",
            get(async || overview::collect(None).await.map(Json)),
        )
        .route(login::PATH, post(login::log_in))
        .with_state(Arc::clone(&access))
        .layer(axum::extract::DefaultBodyLimit::max(
            crate::api::BODY_BYTES_MAX,
        ))
        .layer(from_fn_with_state(access, security::guard))
        .layer(map_response(async |response: Response| {
            Problem::wrap(response)
        }));

    let runtime = blocking::runtime(2)?;
    let entered = runtime.enter();
    let socket = tokio::net::TcpListener::from_std(socket)?;
    drop(entered);
    blocking::spawn_thread("pod-page", move || {
        runtime.block_on(async {
            ManagementPort::admin("pod page")
                .serve_tcp(socket, router, TaskTracker::new())
                .await
        });
    })?;

    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    Ok(format!("http://{address}/?token={}", token.expose()))
}

/// Names the login cookie, so that a browser can stay logged in to several pods that one host publishes.
fn pod_name() -> String {
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    format!(
        "pod-{}",
        host.replace(|it: char| !it.is_ascii_alphanumeric(), "-")
    )
}

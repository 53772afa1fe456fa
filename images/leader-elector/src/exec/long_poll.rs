//! A request that can be cancelled without losing its response.
//!
//! Closing the connection would discard a lease that is already on its way. So only the sending half is closed. The
//! sidecar then takes the candidacy back, unless it has already responded.

use std::net::Shutdown;
use std::os::fd::AsFd;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use axum::body::{Body, Bytes, to_bytes};
use hyper::client::conn::http1;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long a cancelled request waits for a sidecar that may be frozen.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 3;

/// Sends a request, and returns the status and up to `bytes_max` bytes of its response.
pub(super) async fn send(
    stream: TcpStream,
    request: Request<String>,
    bytes_max: usize,
    cancel: &CancellationToken,
) -> Result<(StatusCode, Bytes)> {
    // The sidecar may be on another machine, which can vanish without closing the connection.
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&stream, KEEPALIVE_PROBES)?;

    let socket = std::net::TcpStream::from(stream.as_fd().try_clone_to_owned()?);
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);

    let mut response = pin!(async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head.status, to_bytes(Body::new(body), bytes_max).await?))
    });
    if let Some(result) = cancel.run_until_cancelled(&mut response).await {
        return result;
    }
    // If the connection is already closed, its response can still be read.
    let _ = socket.shutdown(Shutdown::Write);
    timeout(CANCEL_TIMEOUT, response).await?
}

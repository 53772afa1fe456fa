//! Runs HTTP/1.1 on one connection, and keeps the memory that hyper needs for it small.
//!
//! hyper passes requests to the task of a connection through a queue that cycles through two blocks of 32 slots. Only
//! one slot is in use at a time, but all 20 KiB become resident, almost half the memory of a connection. So hyper's
//! state is replaced before it needs the second block. The TCP and TLS connection stays open.

use axum::body::Body;
use axum::http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1};
use hyper_util::rt::TokioIo;
use tokio::sync::oneshot;

use super::{Stream, drive};

/// Size of the buffer of a connection. It is small, because many leaves respond at the same time.
const BUFFER_BYTES: usize = 16 * 1024;
/// Number of requests after which a session is renewed. They fit into the first block of hyper's queue. More frequent
/// renewals save little memory, and cost CPU time.
const REQUESTS_MAX: u8 = 30;

/// The channel on which the task of a connection returns its stream.
type StreamSender = oneshot::Sender<Box<dyn Stream>>;

/// Sends requests on a connection. Dropping it closes the connection after the current response.
pub(super) struct Session {
    sender: http1::SendRequest<Body>,
    requests: u8,
    /// Stops the task of the connection, without closing the stream.
    stop: oneshot::Sender<StreamSender>,
}

impl Session {
    pub(super) async fn start(stream: Box<dyn Stream>) -> hyper::Result<Self> {
        let handshake = http1::Builder::new()
            .max_buf_size(BUFFER_BYTES)
            .handshake(TokioIo::new(stream));
        let (sender, mut connection) = handshake.await?;

        let (stop, stop_request) = oneshot::channel::<StreamSender>();
        drive(async move {
            // The connection comes first, so that it ends if the leaf has closed it or has sent unrequested bytes.
            tokio::select! {
                biased;
                _ = &mut connection => {}
                Ok(stream_sender) = stop_request => {
                    let parts = connection.into_parts();
                    if parts.read_buf.is_empty() {
                        // This fails if the call was cancelled, which closes the stream.
                        let _ = stream_sender.send(parts.io.into_inner());
                    }
                }
            }
        });
        Ok(Self {
            sender,
            requests: 0,
            stop,
        })
    }

    /// Whether the last request and its response are complete, and the connection can take another request.
    pub(super) fn is_ready(&self) -> bool {
        self.sender.is_ready()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    pub(super) fn needs_renewal(&self) -> bool {
        self.requests >= REQUESTS_MAX
    }

    /// Replaces a session that [is ready](Self::is_ready) by a new one on the same connection. `None` if the
    /// connection has ended.
    pub(super) async fn renew(self) -> Option<Self> {
        let (stream_sender, stream) = oneshot::channel();
        self.stop.send(stream_sender).ok()?;
        let stream = stream.await.ok()?;
        // If the sender was dropped earlier, hyper would close the stream.
        drop(self.sender);
        Self::start(stream).await.ok()
    }

    /// Sends a request, and waits for the head of the response. The error has the request if it was not sent.
    #[expect(
        clippy::result_large_err,
        reason = "hyper returns an unsent request in its error"
    )]
    pub(super) fn send(
        &mut self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<Body>>>> {
        self.requests += 1;
        self.sender.try_send_request(request)
    }
}

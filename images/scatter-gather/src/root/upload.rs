//! Reads the body of a client's request, within the memory budget of `--answers-max`.

use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use http_body_util::{BodyExt, LengthLimitError, Limited};

use super::error_response::{ErrorCode, ErrorResponse};
use crate::config::Route;
use crate::memory_budget::{RequestMemory, Reservation};

/// The buffer for a body of unknown length grows by this factor. The allocator keeps outgrown buffers for a while, so
/// few large steps take less memory than many small ones.
const GROWTH_FACTOR: usize = 4;

/// The body of a request, while the client sends it.
pub(super) struct Upload {
    body: Limited<Body>,
    bytes_max: u64,
}

impl Upload {
    pub(super) fn new(route: &Route, body: Body) -> Self {
        Self {
            body: Limited::new(body, route.request_bytes_max as usize),
            bytes_max: route.request_bytes_max,
        }
    }

    /// Reads the whole body. It counts for `memory` until its last reference is dropped.
    ///
    /// # Errors
    /// The body is too long, does not arrive in time, or does not fit into the memory budget.
    pub(super) async fn read(
        &mut self,
        memory: &Arc<RequestMemory>,
        timeout: Duration,
    ) -> Result<Bytes, ErrorResponse> {
        if self.body.is_end_stream() {
            return Ok(Bytes::new());
        }
        let reading = tokio::time::timeout(timeout, self.collect(memory));
        reading.await.unwrap_or_else(|_| {
            let detail = format!(
                "the body of the request did not arrive within {} ms",
                timeout.as_millis()
            );
            Err(ErrorResponse::new(
                StatusCode::REQUEST_TIMEOUT,
                ErrorCode::Late,
                detail,
            ))
        })
    }

    /// Reads and drops the rest of the body, for at most `timeout`.
    ///
    /// Closing a connection with unread data resets it. A client that is still sending would then see a connection
    /// error instead of the refusal.
    pub(super) async fn discard(mut self, timeout: Duration) {
        let discarding = async { while let Some(Ok(_)) = self.body.frame().await {} };
        let _ = tokio::time::timeout(timeout, discarding).await;
    }

    async fn collect(&mut self, memory: &Arc<RequestMemory>) -> Result<Bytes, ErrorResponse> {
        // A declared length is reserved at once, so that the memory does not fill with incomplete bodies.
        let declared_bytes = self.body.size_hint().lower() as usize;
        let mut reservation = Reservation::new(memory);
        reserve(&mut reservation, declared_bytes).await?;

        let mut whole = Vec::with_capacity(declared_bytes);
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|error| self.error(&error))?;
            let Ok(data) = frame.into_data() else {
                continue;
            };
            let length = whole.len() + data.len();
            if length > whole.capacity() {
                let capacity = (GROWTH_FACTOR * length).min(self.bytes_max as usize);
                reserve(&mut reservation, capacity - whole.capacity()).await?;
                whole.reserve_exact(capacity - whole.len());
            }
            whole.extend_from_slice(&data);
        }
        whole.shrink_to_fit();
        Ok(reservation.attach(whole.into()))
    }

    fn error(&self, error: &BoxError) -> ErrorResponse {
        if !error.is::<LengthLimitError>() {
            return ErrorResponse::bad_request(format!(
                "reading the body of the request failed: {error}"
            ));
        }
        let detail = format!(
            "the body of the request is longer than {} bytes, the `request-max` of this route",
            self.bytes_max
        );
        ErrorResponse::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, detail)
    }
}

/// Reserves further bytes for the body of a request, or for copies of it.
///
/// # Errors
/// The bytes do not fit into the memory budget.
pub(super) async fn reserve(
    reservation: &mut Reservation,
    bytes: usize,
) -> Result<(), ErrorResponse> {
    let reserving = reservation.grow(bytes);
    reserving
        .await
        .map_err(|error| ErrorResponse::no_memory_for_body(&error, reservation.memory()))
}

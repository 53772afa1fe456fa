//! The response to a request, whether the queue is in this process or in another one: the reply with the type that
//! belongs to the request, or the reason why there is no reply.

use std::fmt;
use std::marker::PhantomData;

use queue::ask::{Ask, FromReply};
use queue::{Reply, Request};
use tokio::sync::oneshot;

/// Beginning of the message of [`Unavailable`].
pub(crate) const UNAVAILABLE: &str = "the queue is not available: ";
/// The `code` of a response if the blob store rejects the queue's credentials.
pub(crate) const REJECTED_CREDENTIALS_CODE: &str = "store_credentials_rejected";

/// Receives the response to any request.
pub(crate) type ReplyReceiver = oneshot::Receiver<Result<Reply, Unavailable>>;

/// The reply to a request of the type `A`, or why there is no reply.
pub(crate) type ReplyTo<A> = Result<<A as Ask>::Reply, AskError>;

/// A request of the type `A` that was sent. Dropping this does not take the request back.
pub(crate) struct Pending<A> {
    response: ReplyReceiver,
    request: PhantomData<fn(A)>,
}

/// Why a request has no reply.
// This is not a `std::error::Error`, so that `?` makes an `anyhow::Error` in which callers find `Unavailable`.
#[derive(Debug)]
pub(crate) enum AskError {
    /// The queue has refused the request, for this reason.
    Refused(String),
    /// A server has sent a reply that does not belong to the request.
    Unexpected,
    Unavailable(Unavailable),
    /// This process is ending, and has dropped the request.
    Ending,
}

/// Error: the queue does not respond, or cannot write its data.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{UNAVAILABLE}{reason}")]
pub(crate) struct Unavailable {
    pub(crate) reason: String,
    pub(crate) outage: Outage,
}

/// The kinds of outages that callers tell apart.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Outage {
    Transient,
    /// Workers wait for valid credentials of the blob store, but a command that ends by itself fails.
    RejectedCredentials,
}

/// Gives a reply the type that belongs to its request.
pub(crate) fn typed<A: Ask>(reply: Reply) -> ReplyTo<A> {
    match reply {
        Reply::Refused(reason) => Err(AskError::Refused(reason)),
        reply => A::Reply::from_reply(reply).ok_or(AskError::Unexpected),
    }
}

// === impl Unavailable ===

impl Unavailable {
    pub(crate) fn new(reason: String) -> Self {
        Self {
            reason,
            outage: Outage::Transient,
        }
    }
}

// === impl Pending ===

impl<A: Ask> Pending<A> {
    /// Sends a request with a function that takes requests of all types.
    pub(crate) fn send(request: A, send: impl FnOnce(Request) -> ReplyReceiver) -> Self {
        Self {
            response: send(request.into()),
            request: PhantomData,
        }
    }

    /// Waits for the reply.
    pub(crate) async fn reply(self) -> ReplyTo<A> {
        let response = self.response.await.map_err(|_| AskError::Ending)?;
        typed::<A>(response?)
    }

    /// Waits for the reply, in a thread that may block.
    pub(crate) fn blocking_reply(self) -> ReplyTo<A> {
        let response = self
            .response
            .blocking_recv()
            .map_err(|_| AskError::Ending)?;
        typed::<A>(response?)
    }
}

// === impl AskError ===

impl fmt::Display for AskError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(reason) => formatter.write_str(reason),
            Self::Unexpected => formatter.write_str(
                "the queue sent an unexpected response; check that it has the same version as this client",
            ),
            Self::Unavailable(error) => error.fmt(formatter),
            Self::Ending => Unavailable::ending().fmt(formatter),
        }
    }
}

impl From<Unavailable> for AskError {
    fn from(error: Unavailable) -> Self {
        Self::Unavailable(error)
    }
}

impl From<AskError> for anyhow::Error {
    fn from(error: AskError) -> Self {
        match error {
            AskError::Unavailable(error) => error.into(),
            AskError::Ending => Unavailable::ending().into(),
            AskError::Refused(_) | AskError::Unexpected => Self::msg(error.to_string()),
        }
    }
}

/// Returns `None` in place of a refusal, for requests that a queue may refuse without harm.
pub(crate) fn unless_refused<T>(reply: Result<T, AskError>) -> Result<Option<T>, AskError> {
    match reply {
        Err(AskError::Refused(_)) => Ok(None),
        reply => reply.map(Some),
    }
}

// === impl Unavailable ===

impl Unavailable {
    pub(crate) fn ending() -> Self {
        Self::new("its process is shutting down".to_owned())
    }
}

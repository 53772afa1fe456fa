//! Streams of server-sent events. The next event is chosen when the client can receive it, so a
//! slow client gets fewer events, and delays no other client.

use std::time::Duration;

use axum::body::{Body, Bytes};
use futures_util::stream::unfold;
use management::listener::Busy;

use super::compat::Names;
use super::connection_lease::ConnectionLease;
use super::watch::Watcher;

/// After this time without an event, a comment is sent. So proxies do not close the connection, and
/// a dead client is noticed.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Source of the events.
pub(super) enum Source {
    /// Changes of an election.
    Watch(Watcher),
    /// A lease that is bound to the connection.
    ConnectionLease(Box<ConnectionLease>),
    /// Names of leaders, in the format of other tools.
    Names(Names),
}

// === impl Source ===

impl Source {
    /// Makes the body of a response. `busy` keeps the connection from counting as idle until the stream ends.
    pub(super) fn into_body(self, busy: Option<Busy>) -> Body {
        Body::from_stream(unfold((self, busy), |(mut source, busy)| async move {
            let bytes = source.next().await?;
            Some((Ok::<_, !>(bytes), (source, busy)))
        }))
    }

    /// Returns the next event, or a comment after a while. `None` at the end of the stream.
    async fn next(&mut self) -> Option<Bytes> {
        tokio::time::timeout(KEEP_ALIVE, self.event())
            .await
            .unwrap_or_else(|_| Some(Bytes::from_static(b": keep-alive\n\n")))
    }

    /// Returns the next event. The future may be dropped and created again.
    async fn event(&mut self) -> Option<Bytes> {
        match self {
            Self::Watch(watcher) => watcher.event().await,
            Self::ConnectionLease(bound) => bound.event().await,
            Self::Names(names) => names.event().await,
        }
    }
}

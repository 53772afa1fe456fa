//! The state that Redis keeps for a connection, which the proxy keeps in the server's place.

use std::sync::Arc;

use cache_protocol::description::Description;
use cache_protocol::resp::RespVersion;

use crate::failure::Failure;
use crate::state::ownership::PinnedConnection;
use crate::state::subscriber::Subscriber;
use crate::state::transaction::Transaction;
use crate::table::UpstreamIndex;

/// Longest name of a client, in bytes. The rest of a longer one is cut off.
const NAME_BYTES_MAX: usize = 256;

/// The state that a Redis client has set up on its connection.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// Whether the client has sent the right password, or the pool has none.
    authenticated: bool,
    resp: RespVersion,
    /// The name that the client has set with `CLIENT SETNAME` or `HELLO`.
    name: Vec<u8>,
    /// Whether `SELECT` of another database was refused. The commands after it are meant for that database, so they
    /// are refused too, until the client selects the pool's database.
    is_in_other_database: bool,
    has_selected: bool,
    /// The commands since `MULTI`, until `EXEC` or `DISCARD` follows.
    transaction: Option<Box<Transaction>>,
    /// Set if a `WATCH` has failed since the last transaction.
    watch_failure: Option<WatchFailure>,
    /// The dedicated connection on which a blocking command waits.
    blocked: Option<Box<PinnedConnection>>,
    /// The dedicated connection that has got `WATCH`.
    watch: Option<Box<PinnedConnection>>,
    subscriber: Option<Box<Subscriber>>,
    /// The server's replies to the lookup of the next request, whose command is not in the table.
    lookup: Option<Box<LookupReplies>>,
}

/// The server's replies to the lookup of a client's next command.
#[derive(Debug, Default)]
pub(crate) struct LookupReplies {
    /// The description of the command, once the reply to `COMMAND INFO` has been parsed.
    pub(crate) description: Option<Arc<Description>>,
    /// The reply to the last query.
    pub(crate) last: Vec<u8>,
    /// Why the last query failed.
    pub(crate) failure: Option<Failure>,
}

/// Why the next transaction of a client must not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchFailure {
    /// The proxy or the server has refused a `WATCH`. `EXEC` gets an error, because another attempt would fail too.
    Refused,
    /// The connection of a `WATCH` could not be opened, or was closed. `EXEC` replies as if a watched key had changed,
    /// so the application tries again.
    Lost,
}

// === Settings ===

impl Session {
    pub(crate) fn new(authenticated: bool) -> Session {
        Session {
            authenticated,
            ..Session::default()
        }
    }

    #[inline]
    pub(crate) fn is_authenticated(&self) -> bool {
        self.authenticated
    }

    pub(crate) fn set_authenticated(&mut self, authenticated: bool) {
        self.authenticated = authenticated;
    }

    #[inline]
    pub(crate) fn resp(&self) -> RespVersion {
        self.resp
    }

    pub(crate) fn set_resp(&mut self, resp: RespVersion) {
        self.resp = resp;
    }

    #[inline]
    pub(crate) fn name(&self) -> &[u8] {
        &self.name
    }

    pub(crate) fn set_name(&mut self, name: &[u8]) {
        self.name = name[..name.len().min(NAME_BYTES_MAX)].to_vec();
    }

    #[inline]
    pub(crate) fn is_in_other_database(&self) -> bool {
        self.is_in_other_database
    }

    /// Notes a `SELECT`, and whether the pool serves its database.
    pub(crate) fn select(&mut self, is_served: bool) {
        self.is_in_other_database = !is_served;
        self.has_selected = true;
    }

    /// Whether the client has sent `SELECT`.
    pub(crate) fn has_selected(&self) -> bool {
        self.has_selected
    }
}

// === Dedicated connections ===

impl Session {
    #[inline]
    pub(crate) fn blocked(&self) -> Option<&PinnedConnection> {
        self.blocked.as_deref()
    }

    pub(crate) fn take_blocked(&mut self) -> Option<Box<PinnedConnection>> {
        self.blocked.take()
    }

    pub(crate) fn block(&mut self, claim: Box<PinnedConnection>) {
        self.blocked = Some(claim);
    }

    #[inline]
    pub(crate) fn watch(&self) -> Option<&PinnedConnection> {
        self.watch.as_deref()
    }

    pub(crate) fn take_watch(&mut self) -> Option<Box<PinnedConnection>> {
        self.watch.take()
    }

    /// The claim of the present `WATCH`, or else a new one on this connection.
    pub(crate) fn begin_watch(&mut self, upstream: UpstreamIndex) -> &mut PinnedConnection {
        self.watch
            .get_or_insert_with(|| PinnedConnection::new(upstream))
    }

    #[inline]
    pub(crate) fn subscriber(&self) -> Option<&Subscriber> {
        self.subscriber.as_deref()
    }

    pub(crate) fn take_subscriber(&mut self) -> Option<Box<Subscriber>> {
        self.subscriber.take()
    }

    pub(crate) fn subscriber_mut(&mut self) -> Option<&mut Subscriber> {
        self.subscriber.as_deref_mut()
    }

    /// The subscriptions, which begin empty.
    pub(crate) fn subscriptions(&mut self) -> &mut Subscriber {
        self.subscriber.get_or_insert_default()
    }

    /// Bytes of the keys and channels for which the client has dedicated connections.
    #[inline]
    pub(crate) fn dedicated_bytes(&self) -> usize {
        self.blocked.as_ref().map_or(0, |claim| claim.bytes)
            + self.watch.as_ref().map_or(0, |claim| claim.bytes)
            + self
                .subscriber
                .as_ref()
                .map_or(0, |subscriber| subscriber.bytes)
    }
}

// === Command discovery ===

impl Session {
    pub(crate) fn expect_lookup_replies(&mut self, description: Option<Arc<Description>>) {
        self.lookup = Some(Box::new(LookupReplies {
            description,
            ..LookupReplies::default()
        }));
    }

    pub(crate) fn lookup_replies_mut(&mut self) -> Option<&mut LookupReplies> {
        self.lookup.as_deref_mut()
    }

    pub(crate) fn take_lookup_replies(&mut self) -> Option<Box<LookupReplies>> {
        self.lookup.take()
    }
}

// === Transactions ===

impl Session {
    pub(crate) fn begin_transaction(&mut self, transaction: Transaction) {
        self.transaction = Some(Box::new(transaction));
    }

    #[inline]
    pub(crate) fn transaction(&self) -> Option<&Transaction> {
        self.transaction.as_deref()
    }

    pub(crate) fn take_transaction(&mut self) -> Option<Box<Transaction>> {
        self.transaction.take()
    }

    pub(crate) fn transaction_mut(&mut self) -> Option<&mut Transaction> {
        self.transaction.as_deref_mut()
    }

    #[inline]
    pub(crate) fn watch_failure(&self) -> Option<WatchFailure> {
        self.watch_failure
    }

    pub(crate) fn refuse_watch(&mut self) {
        self.watch_failure = Some(WatchFailure::Refused);
    }

    pub(crate) fn clear_watch_failure(&mut self) {
        self.watch_failure = None;
    }

    /// Notes that the command with this name was refused. `EXEC` executes nothing if the command is part of a
    /// transaction, or is the `WATCH` before one.
    pub(crate) fn note_refusal(&mut self, name: &[u8]) {
        if let Some(transaction) = &mut self.transaction {
            transaction.abort();
        } else if name.eq_ignore_ascii_case(b"watch") {
            self.watch_failure = Some(WatchFailure::Refused);
        }
    }

    /// Notes that no server watches the keys of the client's `WATCH`.
    pub(crate) fn lose_watch(&mut self) {
        self.watch_failure.get_or_insert(WatchFailure::Lost);
    }
}

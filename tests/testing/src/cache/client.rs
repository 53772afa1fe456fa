//! A client of Redis or memcached, without a connection.

mod requests;

use std::collections::{BTreeMap, VecDeque};

use anyhow::anyhow;

use super::replies::{Check, ExpectedReply, KeyState, check};
use super::{Setting, Tally};

/// One client.
#[derive(Debug)]
pub struct Client {
    name: u32,
    pub(super) setting: Setting,
    /// Bytes of requests for the server. The first `sent` bytes have been sent already.
    pub outbox: Vec<u8>,
    /// Number of bytes of `outbox` that have been sent.
    pub sent: usize,
    /// Expected replies that have not arrived yet, in their order.
    pub wants: VecDeque<ExpectedReply>,
    /// Received bytes of an incomplete reply.
    got: Vec<u8>,
    keys: BTreeMap<String, KeyState>,
    version: u32,
    requests: u32,
    resp3: bool,
    /// Whether the client has sent a request after which the server closes the connection.
    pub is_leaving: bool,
    /// Numbers of replies since the last time they were taken.
    pub tally: Tally,
}

// === impl Client ===

impl Client {
    /// Creates a client. Clients with different names use different keys.
    #[must_use]
    pub fn new(name: u32, setting: Setting) -> Self {
        let mut client = Self {
            name,
            setting,
            outbox: Vec::new(),
            sent: 0,
            wants: VecDeque::new(),
            got: Vec::new(),
            keys: BTreeMap::new(),
            version: 0,
            requests: 0,
            resp3: false,
            is_leaving: false,
            tally: Tally::default(),
        };
        if let Some(password) = setting.password {
            client.redis(&["AUTH", password]);
            client.expect_local("+OK\r\n");
        }
        client
    }

    /// Checks received bytes against the expected replies.
    ///
    /// # Errors
    /// The bytes are not a possible reply to the next request.
    pub fn take(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.got.extend_from_slice(bytes);
        let mut at = 0;
        while at < self.got.len() {
            let rest = &self.got[at..];
            let wrong = |why: &str| {
                let shown = rest[..rest.len().min(200)].escape_ascii();
                Err(anyhow!("client {}: {why}, got {shown}", self.name))
            };
            let Some(want) = self.wants.front() else {
                return wrong("a reply without a request");
            };
            match check(want, rest, &self.setting) {
                Check::Good(length) => {
                    self.tally.replies += 1;
                    at += length;
                }
                Check::Failed(length) => {
                    let failure = String::from_utf8_lossy(&rest[..length])
                        .trim_end()
                        .to_owned();
                    *self.tally.failures.entry(failure).or_default() += 1;
                    at += length;
                }
                Check::More => break,
                Check::Bad(why) => return wrong(&format!("{why}; expected {want:?}")),
            }
            self.wants.pop_front();
        }
        self.got.drain(..at);
        Ok(())
    }

    /// Whether a part of a reply has arrived, and the rest has not.
    #[must_use]
    pub fn has_partial_reply(&self) -> bool {
        !self.got.is_empty()
    }

    /// Removes expected replies that may be empty. The caller knows that no further bytes will arrive, so
    /// an empty reply has arrived too.
    pub fn settle(&mut self) {
        while let Some(want) = self.wants.front() {
            let silent = matches!(
                want,
                ExpectedReply::Silence | ExpectedReply::Meta { quiet: true, .. }
            );
            if !silent || !self.got.is_empty() {
                return;
            }
            self.wants.pop_front();
        }
    }

    /// Whether an expected reply may contain a large value.
    pub(super) fn expects_large(&self) -> bool {
        self.wants.iter().any(|want| match want {
            ExpectedReply::Value(known) => known.large,
            ExpectedReply::Array(known) | ExpectedReply::Values(known) => {
                known.iter().any(|known| known.large)
            }
            _ => false,
        })
    }

    /// Forgets all requests and replies that are under way, before a new connection.
    pub(super) fn hang_up(&mut self) {
        self.outbox.clear();
        self.sent = 0;
        self.wants.clear();
        self.got.clear();
    }
}

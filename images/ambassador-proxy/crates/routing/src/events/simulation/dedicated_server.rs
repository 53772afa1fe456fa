//! The part of a simulated Redis server that keeps state on a connection: `WATCH`, blocking commands and subscriptions.
//!
//! Each command ends with a token such as `7-12`: the name of its client and its number. The server replies with the
//! token, and reports what it has executed. It ends the simulation if a command meets the state of another client.

use std::collections::BTreeSet;

use cache_protocol::resp::{push_header, push_request};

/// The server's reply to `EXEC` after a refused command. No client may get it, because it does not include the reason.
pub(super) const ABORTED_WITHOUT_REASON: &str = "-EXECABORT see above";

/// An action of a server.
#[derive(Debug)]
pub(super) enum Event {
    /// The command with this token was executed.
    Executed(String),
    /// A message was published.
    Published { channel: String, token: String },
}

/// The state of a server.
#[derive(Debug, Default)]
pub(super) struct DedicatedServer {
    /// Whether blocking commands have to wait.
    pub(super) lists_are_empty: bool,
    pub(super) events: Vec<Event>,
}

/// The state of a connection.
#[derive(Debug, Default)]
pub(super) struct DedicatedSession {
    /// The token of the `WATCH` that is in effect.
    watch: Option<String>,
    /// The tokens of the commands in the open transaction.
    queued: Vec<String>,
    is_aborted: bool,
    /// The token of the command that waits for an element.
    pub(super) blocked: Option<String>,
    /// Channels, and patterns, which end with `*`.
    pub(super) subscriptions: BTreeSet<String>,
}

/// The circumstances of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context {
    pub(super) is_in_transaction: bool,
    pub(super) is_out_of_memory: bool,
    /// Whether further bytes have arrived behind the request.
    pub(super) has_more_input: bool,
}

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Replied,
    Blocked,
    /// The command belongs to another part of the simulation.
    Unknown,
}

/// Whether a subscription gets the messages of a channel.
pub(super) fn matches(subscription: &str, channel: &str) -> bool {
    subscription == channel || subscription.ends_with('*')
}

impl DedicatedServer {
    pub(super) fn respond(
        &mut self,
        session: &mut DedicatedSession,
        args: &[&str],
        context: Context,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let name = args[0].to_ascii_lowercase();
        if name.ends_with("subscribe") || name == "ping" {
            session.change_subscriptions(&name, args, out);
            return Outcome::Replied;
        }
        let is_subscribed = !session.subscriptions.is_empty();
        assert!(!is_subscribed, "{name} meets the subscriptions of a client");
        let follows_watch = matches!(&*name, "unwatch" | "multi" | "incrby" | "exec");
        assert!(
            session.watch.is_none() || follows_watch,
            "{name} meets the WATCH of a client"
        );

        let token = args[args.len() - 1].to_owned();
        let reply = match &*name {
            "watch" => {
                session.watch = args[1].split_once('}').map(|(_, token)| token.to_owned());
                "+OK".to_owned()
            }
            "unwatch" => {
                session.watch = None;
                "+OK".to_owned()
            }
            "blpop" => {
                assert!(!context.has_more_input, "a request waits behind BLPOP");
                session.blocked = self.lists_are_empty.then(|| token.clone());
                if self.lists_are_empty {
                    return Outcome::Blocked;
                }
                self.execute(token)
            }
            "publish" => {
                let channel = args[1].to_owned();
                let reply = self.execute(token.clone());
                self.events.push(Event::Published { channel, token });
                reply
            }
            "incrby" => self.write(session, args[1], token, context),
            "exec" if !session.queued.is_empty() || session.is_aborted => self.exec(session),
            _ => return Outcome::Unknown,
        };
        out.extend_from_slice(format!("{reply}\r\n").as_bytes());
        Outcome::Replied
    }

    /// Executes or queues a write. Its key ends with the token of the `WATCH` that has to protect it, if any.
    fn write(
        &mut self,
        session: &mut DedicatedSession,
        key: &str,
        token: String,
        context: Context,
    ) -> String {
        let (_, needed_watch) = key.split_once('}').expect("a hash tag");
        let watch = session.watch.as_deref().unwrap_or_default();
        assert_eq!(watch, needed_watch, "the WATCH for the write {token}");

        if context.is_out_of_memory {
            session.is_aborted |= context.is_in_transaction;
            "-OOM command not allowed".to_owned()
        } else if context.is_in_transaction {
            session.queued.push(token);
            "+QUEUED".to_owned()
        } else {
            self.execute(token)
        }
    }

    fn exec(&mut self, session: &mut DedicatedSession) -> String {
        let ended = std::mem::take(session);
        if ended.is_aborted {
            return ABORTED_WITHOUT_REASON.to_owned();
        }
        let mut reply = format!("*{}", ended.queued.len());
        for token in ended.queued {
            reply += "\r\n";
            reply += &self.execute(token);
        }
        reply
    }

    fn execute(&mut self, token: String) -> String {
        let reply = format!("+{token}");
        self.events.push(Event::Executed(token));
        reply
    }
}

impl DedicatedSession {
    fn change_subscriptions(&mut self, command: &str, args: &[&str], out: &mut Vec<u8>) {
        assert!(
            self.watch.is_none(),
            "{command} meets the WATCH of a client"
        );
        let Some(&name) = args.get(1) else {
            return push_request(out, &[b"pong", b""]);
        };
        if command.ends_with("unsubscribe") {
            self.subscriptions.remove(name);
        } else {
            self.subscriptions.insert(name.to_owned());
        }
        push_header(out, b'*', 3);
        let texts = format!("+{command}\r\n+{name}\r\n");
        out.extend_from_slice(texts.as_bytes());
        push_header(out, b':', self.subscriptions.len() as u64);
    }

    /// Appends a message for each subscription that matches the channel.
    pub(super) fn push_messages(&self, channel: &str, text: &str, out: &mut Vec<u8>) {
        for name in &self.subscriptions {
            if name == channel {
                push_request(out, &["message", channel, text].map(str::as_bytes));
            } else if matches(name, channel) {
                push_request(out, &["pmessage", name, channel, text].map(str::as_bytes));
            }
        }
    }
}

//! Runs a transaction whose keys are on several servers as one transaction on each (`split_transactions: true`).
//!
//! The client gets one array, with the reply to each command in its place. If the transaction of a server fails, each
//! command for that server has the error as its reply. In a cluster, each slot gets a transaction.

use std::collections::HashMap;

use cache_protocol::commands::{Route, lookup};
use cache_protocol::keys::Key;
use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::{RequestScan, push_bulk, push_header};

use super::multi_key::{MultiKeyError, Server, locate_keys};
use crate::client::Client;
use crate::config::Compat;
use crate::connection::upstreams::Upstreams;
use crate::forward::{fail, fail_fragment, sender};
use crate::pool::PLACEHOLDER;
use crate::state::fragments::{Merge, MergedReply, Step};
use crate::state::request::ExpectedReply;
use crate::state::transaction::Transaction;
use crate::table::PoolIndex;

/// The transaction for one server.
#[derive(Debug)]
struct Part {
    server: Server,
    slot: u16,
    commands: Vec<u8>,
    count: usize,
}

/// The transactions for all servers.
#[derive(Debug, Default)]
struct Parts {
    all: Vec<Part>,
    /// The number of the part for each server and slot.
    numbers: HashMap<(Server, u16), usize>,
}

impl Parts {
    /// Counts another command for `server`. Returns the number of its part, and the bytes to append the command to.
    fn add_command(&mut self, server: Server, slot: u16) -> (u16, &mut Vec<u8>) {
        let number = *self.numbers.entry((server, slot)).or_insert(self.all.len());
        if number == self.all.len() {
            self.all.push(Part {
                server,
                slot,
                commands: Vec::new(),
                count: 0,
            });
        }
        let part = &mut self.all[number];
        part.count += 1;
        (number as u16, &mut part.commands)
    }
}

/// For a command that can be split: how the replies are merged, and how many arguments each key takes.
pub(super) fn splitting(route: Route) -> Option<(Merge, usize)> {
    match route {
        Route::SplitArray => Some((Merge::Array, 1)),
        Route::SplitSum => Some((Merge::Sum, 1)),
        Route::SplitPairs => Some((Merge::AllOk, 2)),
        _ => None,
    }
}

/// Sends each command of a transaction to its server.
///
/// # Errors
/// A command that cannot be split has keys on several servers. Nothing was sent.
pub(super) fn execute(
    client: &mut Client,
    upstreams: &mut Upstreams,
    transaction: &Transaction,
) -> Result<(), MultiKeyError> {
    let mut parts = Parts::default();
    let mut steps = Vec::new();
    for (frame, keys) in transaction.commands() {
        let step = match split_command(upstreams, client.pool, &mut parts, frame) {
            Some(step) => step,
            None => {
                let (server, slot) = locate(upstreams, client.pool, &parts, transaction, keys)?;
                let (number, out) = parts.add_command(server, slot);
                out.extend_from_slice(frame);
                Step::Whole(number)
            }
        };
        steps.push(step);
    }

    parts
        .all
        .iter()
        .for_each(|part| client.shards.add(part.server));
    // A transaction that is refused for lack of memory must not be executed in part.
    let sender = sender(client, transaction.bytes().len());
    let servers = parts.all.iter().filter_map(|part| part.server.ok());
    if let Err(failure) = upstreams.check_room(sender, servers) {
        let seq = client.replies.expect_reply();
        fail(client, upstreams, seq, failure);
        return Ok(());
    }

    let merged = MergedReply::new(
        Merge::Transaction,
        Compat::Friendly,
        parts.all.len() as u16,
        Vec::new(),
    );
    let seq = client.replies.expect_merged(merged.with_steps(steps));
    for (number, part) in parts.all.iter().enumerate() {
        let expected = ExpectedReply::new(seq, number as u16, ReplyKind::Line);
        let sent = part.server.and_then(|server| {
            upstreams.send_transaction(sender, server, &part.commands, part.count, expected)
        });
        if let Err(failure) = sent {
            fail_fragment(client, upstreams, expected, failure);
        }
    }
    Ok(())
}

/// Finds the server and the slot of a command. A command without keys joins a transaction that is sent anyway.
fn locate(
    upstreams: &mut Upstreams,
    pool: PoolIndex,
    parts: &Parts,
    transaction: &Transaction,
    keys: &[Key],
) -> Result<(Server, u16), MultiKeyError> {
    if let ([], Some(first)) = (keys, parts.all.first()) {
        return Ok((first.server, first.slot));
    }
    let now = upstreams.now;
    let pool = upstreams.pool(pool);
    let server = locate_keys(pool, transaction.bytes(), keys.iter().copied(), now)?;
    let first_key = keys.first().map(|key| key.span.of(transaction.bytes()));
    Ok((server, pool.slot(first_key.unwrap_or(PLACEHOLDER))))
}

/// Gives each server its keys of a command such as `MSET`. `None` if the command cannot be split.
fn split_command(
    upstreams: &mut Upstreams,
    pool: PoolIndex,
    parts: &mut Parts,
    frame: &[u8],
) -> Option<Step> {
    let mut scanner = RequestScan::default();
    scanner.scan(frame).ok()?;
    let (name, args) = scanner.args.split_first()?;
    let (merge, step) = splitting(lookup(name.of(frame))?.route)?;

    let plan = upstreams.split(pool, args.iter().step_by(step).map(|key| key.of(frame)));
    let mut fragments = Vec::new();
    let is_cluster = upstreams.pool(pool).is_cluster();
    for target in &plan.fragments {
        let slot = if is_cluster { target.group as u16 } else { 0 };
        let (number, out) = parts.add_command(target.server, slot);
        push_header(out, b'*', (1 + target.keys * step) as u64);
        push_bulk(out, name.of(frame));
        fragments.push(number);
    }
    for (arguments, &fragment) in args.chunks(step).zip(&plan.order) {
        let part = &mut parts.all[usize::from(fragments[usize::from(fragment)])];
        for argument in arguments {
            push_bulk(&mut part.commands, argument.of(frame));
        }
    }

    let order = plan.order.clone();
    upstreams.recycle_plan(plan);
    Some(Step::Split {
        merge,
        fragments,
        order,
    })
}

//! Lets a client's request for a slot of a Redis Cluster wait for an earlier one with several keys in that slot.
//!
//! While a slot moves, a node refuses a request if only some of its keys have moved. The node would still execute the
//! next request for a key that has not moved, and that request would overtake the refused one.

use cache_protocol::commands::{Command, Route};
use cache_protocol::keys::{Arguments, Key};

use crate::client::Client;
use crate::limits::IN_FLIGHT_MAX;
use crate::slots::slot_of;

/// Whether a command has to wait for the replies to earlier requests. The commands of a transaction count at `EXEC`.
#[inline]
pub(super) fn delays_command(client: &mut Client, command: &Command, args: Arguments<'_>) -> bool {
    if client.replies.in_flight() == 0 {
        client.busy_slots = None;
    }
    if let Some(transaction) = client.session.transaction() {
        return command.name == "exec" && {
            let keys = sorted_by_slot(transaction.bytes(), transaction.keys());
            let (slots, shared_slots) = slots_of(&keys);
            delays_slots(client, &slots, &shared_slots)
        };
    }
    let has_one_key = matches!(command.route, Route::Key(_)) || args.spans.len() <= 2;
    if has_one_key && client.busy_slots.is_none() {
        return false;
    }
    delays_keys(client, args.frame, &command.keys(args))
}

/// Whether a request with these keys, which are parts of `frame`, has to wait for the replies to earlier requests.
pub(super) fn delays_keys(client: &mut Client, frame: &[u8], keys: &[Key]) -> bool {
    let (slots, shared_slots) = slots_of(&sorted_by_slot(frame, keys));
    delays_slots(client, &slots, &shared_slots)
}

fn sorted_by_slot<'a>(frame: &'a [u8], keys: &[Key]) -> Vec<(u16, &'a [u8])> {
    let mut keys: Vec<(u16, &[u8])> = keys
        .iter()
        .map(|key| key.span.of(frame))
        .map(|name| (slot_of(name), name))
        .collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// All slots of the sorted keys, and those that have several of them.
fn slots_of(keys: &[(u16, &[u8])]) -> (Vec<u16>, Vec<u16>) {
    let mut slots = Vec::new();
    let mut shared_slots = Vec::new();
    for same_slot in keys.chunk_by(|first, second| first.0 == second.0) {
        slots.push(same_slot[0].0);
        if same_slot.len() > 1 {
            shared_slots.push(same_slot[0].0);
        }
    }
    (slots, shared_slots)
}

/// Whether one of the `slots` is busy. If none is, the next request makes the `shared_slots` busy.
fn delays_slots(client: &mut Client, slots: &[u16], shared_slots: &[u16]) -> bool {
    let next_seq = client.replies.next_seq();
    let in_flight = next_seq - client.replies.in_flight() as u64..next_seq;
    if let Some(busy) = &client.busy_slots {
        let mut requests = slots.iter().filter_map(|slot| busy.get(slot));
        if requests.any(|seq| in_flight.contains(seq)) {
            return true;
        }
    }

    if !shared_slots.is_empty() {
        let busy = client.busy_slots.get_or_insert_default();
        if busy.len() > 2 * IN_FLIGHT_MAX {
            busy.retain(|_, seq| in_flight.contains(seq));
        }
        busy.extend(shared_slots.iter().map(|&slot| (slot, next_seq)));
    }
    false
}

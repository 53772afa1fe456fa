//! Checks whether an object that does one operation at a time could have produced a history of
//! concurrent operations.
//!
//! The search is the one of Wing and Gong, with Lowe's memory of the configurations that were
//! already tried. An operation in progress becomes the next one in the order if the model allows
//! its result. If that leads nowhere, it is taken back. An operation that only observes becomes the
//! next one as soon as it is allowed, and no alternative is tried: any valid order with a later
//! place for it is also valid with this place. This does not hold for an operation that changes
//! nothing only in the current state. Operations without an end may take effect at any time after
//! their beginning, or never.

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fmt::Debug;
use std::hash::Hash;

/// The search is abandoned after this number of configurations. No history here needs nearly as many.
const CONFIGURATIONS_MAX: usize = 3_000_000;

/// An object that carries out one operation at a time.
pub trait Model {
    /// State of the object.
    type State: Clone + Eq + Hash + Debug;
    /// An operation with its result.
    type Operation: Debug;

    /// State at the beginning.
    fn initial(&self) -> Self::State;

    /// State after an operation, or `None` if the operation cannot have this result in this state.
    fn step(&self, state: &Self::State, operation: &Self::Operation) -> Option<Self::State>;

    /// Whether an operation with this result changes no state at all.
    fn only_observes(&self, operation: &Self::Operation) -> bool;
}

/// An operation, and the time in which it took place.
#[derive(Clone, Debug)]
pub struct Call<O> {
    /// The operation with its result.
    pub operation: O,
    /// Earliest time of its effect.
    pub invoked: u64,
    /// Latest time of its effect. `None` if the operation may still take effect, or never does.
    pub returned: Option<u64>,
}

/// Why a history is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No order of the operations is possible. The text shows how far the best attempt came.
    Impossible(String),
    /// There are too many possible orders.
    Undecided,
}

/// The beginning or the end of a call that has no place in the order yet.
#[derive(Clone, Copy, Debug)]
struct Entry {
    call: usize,
    is_return: bool,
    before: usize,
    after: usize,
}

/// The calls without a place in the order, as a linked list that is sorted by time. Removed calls
/// can be put back in the reverse order.
struct Pending {
    entries: Vec<Entry>,
    /// Positions of the beginning and the end of each call.
    places: Vec<(usize, Option<usize>)>,
}

/// A set of call numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Set(Vec<u64>);

/// Searches for an order of the calls that the model allows.
///
/// # Errors
/// There is no such order, or the search takes too long.
pub fn check<M: Model>(model: &M, calls: &[Call<M::Operation>]) -> Result<(), Refusal> {
    let mut pending = Pending::new(calls);
    let mut state = model.initial();
    let mut done = Set::new(calls.len());
    let mut open_calls = calls.iter().filter(|call| call.returned.is_some()).count();
    let mut stack: Vec<(usize, M::State)> = Vec::new();
    let mut visited: HashSet<(Set, M::State)> = HashSet::new();
    let mut best = (open_calls, None);
    let mut at = pending.entries[0].after;
    while open_calls > 0 {
        let entry = pending.entries[at];
        if at == 0 || entry.is_return {
            if open_calls < best.0 || best.1.is_none() {
                best = (open_calls, Some((state.clone(), entry.call, done.clone())));
            }
            loop {
                let Some((place, before)) = stack.pop() else {
                    return Err(Refusal::Impossible(explain(calls, best.1)));
                };
                let call = pending.entries[place].call;
                let had_no_choice = model.only_observes(&calls[call].operation);
                state = before;
                done.remove(call);
                open_calls += usize::from(calls[call].returned.is_some());
                pending.put_back(call);
                at = pending.entries[place].after;
                if !had_no_choice {
                    break;
                }
            }
            continue;
        }
        let call = &calls[entry.call];
        let next = model.step(&state, &call.operation);
        // A call without a known effect that changes nothing can be left out.
        let next = next.filter(|next| call.returned.is_some() || *next != state);
        if let Some(next) = next {
            done.insert(entry.call);
            if visited.insert((done.clone(), next.clone())) {
                if visited.len() > CONFIGURATIONS_MAX {
                    return Err(Refusal::Undecided);
                }
                stack.push((at, std::mem::replace(&mut state, next)));
                open_calls -= usize::from(call.returned.is_some());
                pending.take_out(entry.call);
                at = pending.entries[0].after;
                continue;
            }
            done.remove(entry.call);
        }
        at = entry.after;
    }
    Ok(())
}

fn explain<O: Debug, S: Debug>(calls: &[Call<O>], best: Option<(S, usize, Set)>) -> String {
    let Some((state, stuck, done)) = best else {
        return String::new();
    };
    let call = &calls[stuck];
    let end = call.returned.unwrap_or(u64::MAX);
    let mut text = format!("in {state:?} this cannot follow: {call:?}; under way with it:");
    for (number, other) in calls.iter().enumerate() {
        if number != stuck && !done.contains(number) && other.invoked <= end {
            text += &format!("\n  {other:?}");
        }
    }
    text
}

// === impl Pending ===

impl Pending {
    fn new<O>(calls: &[Call<O>]) -> Self {
        let mut ends = Vec::with_capacity(2 * calls.len());
        for (number, call) in calls.iter().enumerate() {
            ends.push((call.invoked, false, number));
            // If one call ends at the moment at which another begins, their order is open.
            ends.extend(call.returned.map(|at| (at.max(call.invoked), true, number)));
        }
        ends.sort_unstable();
        let head = Entry {
            call: 0,
            is_return: false,
            before: ends.len(),
            after: 1,
        };
        let mut entries = vec![head];
        let mut places = vec![(0, None); calls.len()];
        for (number, (_, is_return, call)) in ends.iter().copied().enumerate() {
            let place = number + 1;
            let after = (place + 1) % (ends.len() + 1);
            entries.push(Entry {
                call,
                is_return,
                before: number,
                after,
            });
            if is_return {
                places[call].1 = Some(place);
            } else {
                places[call].0 = place;
            }
        }
        entries[0].after = usize::from(!ends.is_empty());
        Self { entries, places }
    }

    fn take_out(&mut self, call: usize) {
        let (invocation, end) = self.places[call];
        for place in [Some(invocation), end].into_iter().flatten() {
            let Entry { before, after, .. } = self.entries[place];
            self.entries[before].after = after;
            self.entries[after].before = before;
        }
    }

    fn put_back(&mut self, call: usize) {
        let (invocation, end) = self.places[call];
        for place in [end, Some(invocation)].into_iter().flatten() {
            let Entry { before, after, .. } = self.entries[place];
            self.entries[before].after = place;
            self.entries[after].before = place;
        }
    }
}

// === impl Set ===

impl Set {
    fn new(size: usize) -> Self {
        Self(vec![0; size.div_ceil(64)])
    }

    fn insert(&mut self, number: usize) {
        self.0[number / 64] |= 1 << (number % 64);
    }

    fn remove(&mut self, number: usize) {
        self.0[number / 64] &= !(1 << (number % 64));
    }

    fn contains(&self, number: usize) -> bool {
        self.0[number / 64] & 1 << (number % 64) != 0
    }
}

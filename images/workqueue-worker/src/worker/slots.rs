//! Lets only `--jobs` commands run at the same time, and gives each of them a number that no other one has.

use std::collections::{BTreeSet, VecDeque};
use std::sync::mpsc::{SyncSender, sync_channel};

use parking_lot::Mutex;

/// The slots of a worker, which have the numbers from 0.
pub(super) struct Slots {
    count: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    used: BTreeSet<u64>,
    /// Threads that wait for a slot, in the order in which they came.
    waiting: VecDeque<SyncSender<u64>>,
}

/// A permit to run a command. The slot is free again when this is dropped.
pub(super) struct Slot<'a> {
    slots: &'a Slots,
    pub(super) number: u64,
}

impl Slots {
    pub(super) fn new(count: u64) -> Self {
        Self {
            count,
            state: Mutex::default(),
        }
    }

    /// Takes the free slot with the lowest number. If all are used, calls `before_waiting` and waits for one.
    pub(super) fn take(&self, before_waiting: impl FnOnce()) -> Slot<'_> {
        let mut state = self.state.lock();
        if let Some(number) = (0..self.count).find(|number| !state.used.contains(number)) {
            state.used.insert(number);
            return Slot {
                slots: self,
                number,
            };
        }
        let (sender, receiver) = sync_channel(1);
        state.waiting.push_back(sender);
        drop(state);

        before_waiting();
        // A sender is dropped only after it has sent a number.
        let number = receiver.recv().unwrap_or_default();
        Slot {
            slots: self,
            number,
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.slots.state.lock();
        let Some(next) = state.waiting.pop_front() else {
            state.used.remove(&self.number);
            return;
        };
        drop(state);
        // The thread waits until it has a number, so the channel is open.
        let _ = next.send(self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::Slots;

    #[test]
    fn a_command_gets_the_lowest_free_number_or_waits_for_the_next_one() {
        let slots = Slots::new(3);
        let take = || slots.take(|| panic!("a slot is free"));
        let [first, second, third] = [take(), take(), take()];
        assert_eq!([first.number, second.number, third.number], [0, 1, 2]);

        let fourth = slots.take(|| drop(second));
        assert_eq!(fourth.number, 1);

        drop(third);
        drop(first);
        assert_eq!(take().number, 0);
    }
}

//! Plans each turn before it begins, so that the scenario of a seed does not depend on the calls of the process.
//!
//! An added disk call moves an event within its turn, but neither to another turn, nor does it change the event.

use std::collections::VecDeque;

use testing::Rng;

/// The purpose of a sequence of random numbers.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Plan,
    Event,
    Faults,
    Process,
    Comparison,
}

/// The scheduled actions of the current turn, and the next crash.
#[derive(Default)]
pub(super) struct Plan {
    seed: u64,
    turn: u64,
    events: u64,
    /// The number of calls that the process has made in this turn.
    calls: usize,
    /// The calls before which an application acts. Those that are left at the end of the turn happen then.
    actions: VecDeque<usize>,
    /// The turn and the call of the next crash.
    crash: Option<(u64, usize)>,
}

impl Plan {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// Random numbers that depend only on the seed and the arguments.
    pub(super) fn numbers(&self, purpose: Purpose, key: [u64; 2]) -> Rng {
        let mix = |state: u64, part: u64| Rng::new(state).draw() ^ part;
        Rng::new(
            [purpose as u64, key[0], key[1], 0]
                .into_iter()
                .fold(self.seed, mix),
        )
    }

    pub(super) fn numbers_of_turn(&self, purpose: Purpose) -> Rng {
        self.numbers(purpose, [self.turn, 0])
    }

    /// Random numbers for the next event. An event that cannot happen leaves later ones unchanged.
    pub(super) fn next_event(&mut self) -> Rng {
        self.events += 1;
        self.numbers(Purpose::Event, [self.turn, self.events])
    }

    pub(super) fn begin_turn(&mut self) {
        self.turn += 1;
        self.events = 0;
        self.calls = 0;

        let mut rng = self.numbers_of_turn(Purpose::Plan);
        self.actions = (0..rng.below(4)).map(|_| random_call(&mut rng)).collect();
        self.actions.make_contiguous().sort_unstable();
    }

    pub(super) fn plan_crash(&mut self) {
        let mut rng = self.next_event();
        self.crash = Some((self.turn + rng.draw() % 80, random_call(&mut rng)));
    }

    pub(super) fn count_call(&mut self) {
        self.calls = self.calls.saturating_add(1);
    }

    /// Makes all remaining events of the turn due.
    pub(super) fn end_turn(&mut self) {
        self.calls = usize::MAX;
    }

    pub(super) fn take_crash(&mut self) -> bool {
        self.crash
            .take_if(|due| *due <= (self.turn, self.calls))
            .is_some()
    }

    pub(super) fn take_action(&mut self) -> bool {
        self.actions
            .pop_front_if(|call| *call <= self.calls)
            .is_some()
    }
}

/// An upload makes a few calls, and a search of many files makes a hundred.
fn random_call(rng: &mut Rng) -> usize {
    let calls = *rng.pick(&[6, 12, 30, 80]);
    1 + rng.below(calls)
}

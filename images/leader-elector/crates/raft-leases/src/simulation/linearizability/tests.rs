//! Tests with known histories, and a comparison with a search that tries every order.

use proptest::prelude::*;

use super::*;

/// A register that holds a number.
struct Register;

#[derive(Clone, Copy, Debug)]
enum RegisterOperation {
    Write(u8),
    Read(u8),
    /// Replaces the first number by the second. The flag says whether the register had the first one.
    Swap(u8, u8, bool),
}

impl Model for Register {
    type State = u8;
    type Operation = RegisterOperation;

    fn initial(&self) -> u8 {
        0
    }

    fn step(&self, state: &u8, operation: &RegisterOperation) -> Option<u8> {
        match *operation {
            RegisterOperation::Write(value) => Some(value),
            RegisterOperation::Read(value) => (*state == value).then_some(value),
            RegisterOperation::Swap(from, to, true) => (*state == from).then_some(to),
            RegisterOperation::Swap(from, _, false) => (*state != from).then_some(*state),
        }
    }

    fn only_observes(&self, operation: &RegisterOperation) -> bool {
        matches!(
            operation,
            RegisterOperation::Read(_) | RegisterOperation::Swap(_, _, false)
        )
    }
}

fn call(operation: RegisterOperation, invoked: u64, returned: u64) -> Call<RegisterOperation> {
    Call {
        operation,
        invoked,
        returned: Some(returned),
    }
}

fn open(operation: RegisterOperation, invoked: u64) -> Call<RegisterOperation> {
    Call {
        operation,
        invoked,
        returned: None,
    }
}

fn is_linearizable(calls: &[Call<RegisterOperation>]) -> bool {
    check(&Register, calls).is_ok()
}

#[test]
fn linearizable_histories_are_accepted() {
    assert!(is_linearizable(&[]));
    assert!(is_linearizable(&[call(RegisterOperation::Read(0), 1, 2)]));
    assert!(is_linearizable(&[
        call(RegisterOperation::Write(1), 1, 2),
        call(RegisterOperation::Read(1), 3, 4)
    ]));
    // While the write is in progress, both results are correct, and the old one may come second in the list.
    assert!(is_linearizable(&[
        call(RegisterOperation::Write(1), 1, 10),
        call(RegisterOperation::Read(0), 2, 4),
        call(RegisterOperation::Read(1), 5, 7),
    ]));
    assert!(is_linearizable(&[
        call(RegisterOperation::Write(1), 1, 10),
        call(RegisterOperation::Write(2), 1, 10),
        call(RegisterOperation::Read(2), 2, 3),
        call(RegisterOperation::Read(1), 4, 5),
    ]));
    assert!(is_linearizable(&[
        call(RegisterOperation::Swap(0, 1, true), 1, 5),
        call(RegisterOperation::Swap(0, 2, false), 1, 5)
    ]));
    assert!(
        is_linearizable(&[
            call(RegisterOperation::Write(1), 1, 5),
            call(RegisterOperation::Read(0), 5, 6)
        ]),
        "they touch"
    );
    // A write that has no effect at first is needed for a later operation.
    assert!(is_linearizable(&[
        call(RegisterOperation::Write(0), 0, 1),
        call(RegisterOperation::Swap(0, 1, true), 0, 0),
        call(RegisterOperation::Read(0), 2, 2),
    ]));
}

#[test]
fn non_linearizable_histories_are_refused() {
    assert!(!is_linearizable(&[call(RegisterOperation::Read(1), 1, 2)]));
    // A stale read.
    assert!(!is_linearizable(&[
        call(RegisterOperation::Write(1), 1, 2),
        call(RegisterOperation::Read(0), 3, 4)
    ]));
    // After the new value was read, the old one must not come back.
    assert!(!is_linearizable(&[
        call(RegisterOperation::Write(1), 1, 10),
        call(RegisterOperation::Read(1), 2, 4),
        call(RegisterOperation::Read(0), 5, 7),
    ]));
    // Two operations succeed, of which only one can.
    assert!(!is_linearizable(&[
        call(RegisterOperation::Swap(0, 1, true), 1, 9),
        call(RegisterOperation::Swap(0, 2, true), 1, 9)
    ]));
    // Two readers see two writes in different orders.
    assert!(!is_linearizable(&[
        call(RegisterOperation::Write(1), 1, 20),
        call(RegisterOperation::Write(2), 1, 20),
        call(RegisterOperation::Read(1), 2, 3),
        call(RegisterOperation::Read(2), 4, 5),
        call(RegisterOperation::Read(1), 6, 7),
    ]));
}

#[test]
fn an_unfinished_call_may_take_effect_late_or_never() {
    assert!(is_linearizable(&[
        open(RegisterOperation::Write(1), 1),
        call(RegisterOperation::Read(0), 2, 3)
    ]));
    assert!(is_linearizable(&[
        open(RegisterOperation::Write(1), 1),
        call(RegisterOperation::Read(0), 2, 3),
        call(RegisterOperation::Read(1), 50, 51),
    ]));
    assert!(
        !is_linearizable(&[
            open(RegisterOperation::Write(1), 10),
            call(RegisterOperation::Read(1), 2, 3)
        ]),
        "but not early"
    );
    assert!(!is_linearizable(&[
        open(RegisterOperation::Write(1), 1),
        call(RegisterOperation::Write(2), 2, 3),
        call(RegisterOperation::Read(1), 4, 5),
        call(RegisterOperation::Read(2), 6, 7),
    ]));
}

#[test]
fn long_histories_are_decided() {
    let mut calls = Vec::new();
    for round in 0..300 {
        let value = (round % 250) as u8;
        calls.push(call(
            RegisterOperation::Write(value),
            round * 10,
            round * 10 + 8,
        ));
        calls.push(call(
            RegisterOperation::Read(value),
            round * 10 + 5,
            round * 10 + 12,
        ));
        calls.push(open(RegisterOperation::Swap(251, 252, true), round * 10));
    }
    assert_eq!(check(&Register, &calls), Ok(()));
    calls.push(call(RegisterOperation::Read(253), 1_500, 1_501));
    assert!(matches!(
        check(&Register, &calls),
        Err(Refusal::Impossible(_))
    ));
}

/// Tries all orders, with and without each operation that has no end.
fn is_linearizable_by_brute_force(state: u8, calls: &[Call<RegisterOperation>]) -> bool {
    if calls.iter().all(|call| call.returned.is_none()) {
        return true;
    }
    (0..calls.len()).any(|next| {
        let first_end = calls.iter().filter_map(|call| call.returned).min();
        if first_end.is_some_and(|end| calls[next].invoked > end) {
            return false;
        }
        let mut rest = calls.to_vec();
        let taken = rest.remove(next);
        Register
            .step(&state, &taken.operation)
            .is_some_and(|state| is_linearizable_by_brute_force(state, &rest))
    })
}

proptest! {
    #[test]
    fn the_search_agrees_with_brute_force(
        calls in prop::collection::vec(
            (0u8..4, 0u8..3, 0u8..3, 0u64..12, prop::option::weighted(0.8, 0u64..6)),
            0..7,
        ),
    ) {
        let calls: Vec<_> = calls
            .into_iter()
            .map(|(kind, a, b, invoked, lasts)| Call {
                operation: match kind {
                    0 => RegisterOperation::Write(a),
                    1 => RegisterOperation::Read(a),
                    _ => RegisterOperation::Swap(a, b, kind == 2),
                },
                invoked,
                returned: lasts.map(|lasts| invoked + lasts),
            })
            .collect();
        prop_assert_eq!(is_linearizable(&calls), is_linearizable_by_brute_force(0, &calls));
    }
}

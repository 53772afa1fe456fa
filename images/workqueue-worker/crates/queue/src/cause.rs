//! Writes and decodes the cause of a failed attempt, which is stored and sent as text.

use timestamps::WallMs;

use crate::item::{Failure, Item, Verdict};

/// Begins the cause of a command that exited. Stored items and released workers use it, so it must never change.
const EXIT_PREFIX: &str = "exit ";
/// The cause of a `join` with mixed routes. Stored items are recognized by this text, so it must never change.
const MIXED_ROUTES: &str = "the sources of this join were changed while its input was in progress, so \
    parts may be missing; `requeue` sends the input through the current pipeline";

/// Why an attempt failed, decoded from [`Failure::cause`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum CauseKind {
    /// The command exited with a code that means failure.
    Exit,
    /// The queue has recorded [`JoinFailure::MixedRoutes`].
    MixedRoutes,
    /// Any other failure, such as a timeout or an expired lease.
    Other,
}

/// Why a `join` or `reduce` is dead-lettered instead of running.
#[derive(Clone, Copy, Debug)]
pub(crate) enum JoinFailure {
    /// The parts have taken the routes of different pipelines.
    MixedRoutes,
    /// This number of items was dead-lettered, and the stage has `on_dead: fail`.
    DeadParts(u64),
}

// === impl JoinFailure ===

impl JoinFailure {
    /// The failed attempt that is stored with the item.
    pub(crate) fn into_failure(self, at: WallMs) -> Failure {
        let cause = match self {
            Self::MixedRoutes => MIXED_ROUTES.to_owned(),
            Self::DeadParts(count) => {
                format!("{count} items of this join were dead-lettered, and `on_dead` is `fail`")
            }
        };
        Failure {
            cause,
            verdict: Verdict::Dead,
            at,
            ..Failure::default()
        }
    }
}

// === impl Item ===

impl Item {
    /// Whether the item is a `join` that must not run with the files that it has.
    pub(crate) fn is_mixed_join(&self) -> bool {
        let last_cause = self.attempts.last().map(Failure::cause_kind);
        self.worker.is_empty() && last_cause == Some(CauseKind::MixedRoutes)
    }
}

// === impl Failure ===

impl Failure {
    /// The cause to report for a command that exited with this code.
    #[must_use]
    pub fn exit_cause(code: u8) -> String {
        match code {
            // Linux has 64 signals. Shells report them with these codes.
            129..=192 => format!("{EXIT_PREFIX}{code} (signal {})", code - 128),
            _ => format!("{EXIT_PREFIX}{code}"),
        }
    }

    /// Decodes the cause. The code is not parsed, because custom workers may write it in another format.
    pub(crate) fn cause_kind(&self) -> CauseKind {
        if self.cause.starts_with(EXIT_PREFIX) {
            CauseKind::Exit
        } else if self.cause == MIXED_ROUTES {
            CauseKind::MixedRoutes
        } else {
            CauseKind::Other
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CauseKind, Failure};

    fn kind_of(cause: &str) -> CauseKind {
        let failure = Failure {
            cause: cause.to_owned(),
            ..Failure::default()
        };
        failure.cause_kind()
    }

    #[test]
    fn exit_causes_keep_their_stored_text_and_are_decoded() {
        for (code, text) in [(1, "exit 1"), (137, "exit 137 (signal 9)")] {
            assert_eq!(Failure::exit_cause(code), text);
            assert_eq!(kind_of(text), CauseKind::Exit);
        }
    }

    #[test]
    fn the_stored_cause_of_a_mixed_join_is_decoded() {
        let stored = "the sources of this join were changed while its input was in progress, so parts may be \
                      missing; `requeue` sends the input through the current pipeline";
        assert_eq!(kind_of(stored), CauseKind::MixedRoutes);
    }

    #[test]
    fn only_the_first_word_decides_the_kind() {
        assert_eq!(kind_of("exit status 1"), CauseKind::Exit);
        assert_eq!(kind_of("exited early"), CauseKind::Other);
    }
}

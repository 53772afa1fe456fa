//! Writes and decodes the cause of a failed attempt, which is stored and sent as text.

use crate::item::Failure;

/// Begins the cause of a command that exited. Stored items and released workers use it, so it must never change.
const EXIT_PREFIX: &str = "exit ";

/// Why an attempt failed, decoded from [`Failure::cause`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum CauseKind {
    /// The command exited with a code that means failure.
    Exit,
    /// Any other failure, such as a timeout or an expired lease.
    Other,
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
    fn only_the_first_word_decides_the_kind() {
        assert_eq!(kind_of("exit status 1"), CauseKind::Exit);
        assert_eq!(kind_of("exited early"), CauseKind::Other);
    }
}

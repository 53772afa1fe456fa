//! Responds to `-h` with one screen, and to `--help` with everything.
//!
//! The entries are selected only after clap has found a request for help, so a normal start does not pay for that.

mod hidden;
mod outline;
mod page;

use std::ffi::OsString;

use clap::Command;
use clap::error::ErrorKind;
use settings::Image;

pub use self::hidden::{hide, show_only};
pub use self::outline::{Example, Outline};
use self::page::{Length, Selection};

/// Replaces clap's page in `error` if `argv` requests help, and returns other errors unchanged.
///
/// `image` names the variables of the flags. Pass `None` for a command whose flags have no variables.
pub(super) fn lay_out(
    error: clap::Error,
    mut command: Command,
    argv: &[OsString],
    outline: &Outline,
    image: Option<&Image>,
) -> clap::Error {
    let mut words = argv.iter().take_while(|word| *word != "--");
    let has_short_flag = words.any(|word| word == "-h");
    let length = match error.kind() {
        ErrorKind::DisplayHelp if !has_short_flag => Length::Long,
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            Length::Short
        }
        _ => return error,
    };

    command.build();
    debug_assert_eq!(outline.unknown_name(&command), None);
    let selection = Selection {
        outline,
        image,
        length,
    };
    // The error does not name the subcommand. So each one gets its page, and clap selects again.
    selection
        .apply(command)
        .try_get_matches_from(argv)
        .err()
        .unwrap_or(error)
}

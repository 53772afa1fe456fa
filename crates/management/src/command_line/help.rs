//! Responds to `-h` with one screen, and to `--help` with everything.
//!
//! The pages are laid out only after clap has found a request for help, so a normal start does not pay for them. clap's
//! own layout cannot shorten the list of commands, and its wrapping splits `[env: NAME]`, which scripts search for.

mod hidden;
mod outline;
mod page;
mod text;

use std::ffi::OsString;

use clap::Command;
use clap::error::ErrorKind;
use rustix::termios::tcgetwinsize;
use settings::Image;

pub use self::hidden::{hide, show_only};
pub use self::outline::{Example, Outline};
use self::page::{Layout, Length};

/// The width in a pipe, and the limit in a terminal, because longer lines are hard to read.
const COLUMNS_MAX: usize = 100;
const COLUMNS_MIN: usize = 40;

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
    let layout = Layout {
        outline,
        image,
        length,
        columns: columns(),
    };
    // The error does not name the subcommand. So each one gets its page, and clap selects again.
    layout
        .apply(command)
        .try_get_matches_from(argv)
        .err()
        .unwrap_or(error)
}

fn columns() -> usize {
    // In `--help | less`, only standard error is the terminal.
    let size = tcgetwinsize(std::io::stdout()).or_else(|_| tcgetwinsize(std::io::stderr()));
    match size {
        // The terminal of a new container may have no size yet.
        Ok(size) if size.ws_col > 0 => usize::from(size.ws_col).clamp(COLUMNS_MIN, COLUMNS_MAX),
        _ => COLUMNS_MAX,
    }
}

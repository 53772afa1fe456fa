//! Chooses the flags of an image that the help of a subcommand shows. Hidden flags are still accepted.
//!
//! Call these functions in [`Command::defer`], which clap runs after it has copied the image's flags into the
//! subcommand: `Command::new("wait").defer(|wait| help::show_only(wait, &["url"]))`.

use clap::Command;

/// Hides the flags of the image, except those with these long names. The subcommand's own flags stay visible.
#[must_use]
pub fn show_only(subcommand: Command, names: &[&str]) -> Command {
    hide_if(subcommand, &|name| !names.contains(&name))
}

/// Hides the flags of the image that have these long names.
#[must_use]
pub fn hide(subcommand: Command, names: &[&str]) -> Command {
    hide_if(subcommand, &|name| names.contains(&name))
}

fn hide_if(subcommand: Command, has_no_effect: &dyn Fn(&str) -> bool) -> Command {
    subcommand.mut_args(|arg| {
        if arg.is_global_set() && arg.get_long().is_some_and(has_no_effect) {
            arg.hide(true)
        } else {
            arg
        }
    })
}

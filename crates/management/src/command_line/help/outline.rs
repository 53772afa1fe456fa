//! The choices that an image makes for its help: examples, common flags and groups.

use clap::Command;

/// Selects and groups the entries of an image's help. Flags are given by their long names.
#[derive(Debug)]
pub struct Outline {
    /// The examples at the end of the help. A conformance test runs them.
    pub examples: &'static [Example],
    /// The flags of the image that `-h` shows, besides those with a short form. If the list is empty, `-h` shows all.
    pub common_flags: &'static [&'static str],
    /// Subcommands with the flags that their `-h` shows. Other subcommands show their own and the common flags.
    pub subcommand_flags: &'static [(&'static str, &'static [&'static str])],
    /// Subcommands that `-h` lists by name only.
    pub rare_commands: &'static [&'static str],
    /// Headings of `--help`, each with its flags.
    pub groups: &'static [(&'static str, &'static [&'static str])],
}

/// A command line that the help prints.
#[derive(Debug)]
pub struct Example {
    /// The purpose of the command.
    pub purpose: &'static str,
    /// The words after the name of the binary. The whole line must fit into 80 columns, because it is never wrapped.
    pub arguments: &'static str,
}

// === impl Outline ===

impl Outline {
    /// An outline that shows all flags and subcommands, without examples or groups.
    pub const PLAIN: Self = Self {
        examples: &[],
        common_flags: &[],
        subcommand_flags: &[],
        rare_commands: &[],
        groups: &[],
    };

    /// Finds a flag or subcommand that the outline names, but `command` does not have.
    pub(super) fn unknown_name(&self, command: &Command) -> Option<&'static str> {
        let lists = self.subcommand_flags.iter().chain(self.groups);
        let mut flags = lists.flat_map(|(_, flags)| *flags).chain(self.common_flags);
        let mut subcommands = self
            .subcommand_flags
            .iter()
            .map(|(name, _)| name)
            .chain(self.rare_commands);
        flags
            .find(|name| !has_flag(command, name))
            .or_else(|| subcommands.find(|name| command.find_subcommand(name).is_none()))
            .copied()
    }
}

fn has_flag(command: &Command, name: &str) -> bool {
    command
        .get_arguments()
        .any(|arg| arg.get_long() == Some(name))
        || command.get_subcommands().any(|it| has_flag(it, name))
}

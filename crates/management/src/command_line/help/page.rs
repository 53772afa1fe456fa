//! Selects and groups the entries of a help page, which clap then lays out.

use clap::{Arg, ArgAction, Command};
use settings::Image;

use super::outline::Outline;

/// The subcommands of all images, which follow an image's own in this order.
const SHARED_COMMANDS: [&str; 4] = ["check", "ctl", "healthcheck", "help"];
/// A page with at most this many flags needs neither a selection nor groups.
const FEW_FLAGS: usize = 12;
/// Longer lines are hard to read.
const COLUMNS_MAX: usize = 100;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Length {
    /// For `-h`: the common entries, without variables.
    Short,
    /// For `--help`: everything.
    Long,
}

/// The settings that all pages of a binary share.
pub(super) struct Selection<'a> {
    pub(super) outline: &'a Outline,
    pub(super) image: Option<&'a Image>,
    pub(super) length: Length,
}

/// The page of the image itself, or of one of its subcommands.
struct Page<'a> {
    selection: &'a Selection<'a>,
    subcommand: Option<String>,
    has_many_flags: bool,
}

// === impl Selection ===

impl Selection<'_> {
    /// Prepares the pages of a built command and of all its subcommands.
    pub(super) fn apply(&self, command: Command) -> Command {
        self.apply_to(command, None)
    }

    fn apply_to(&self, mut command: Command, subcommand: Option<String>) -> Command {
        let flags = command
            .get_arguments()
            .filter(|arg| !arg.is_hide_set() && !arg.is_positional());
        let page = Page {
            selection: self,
            subcommand,
            has_many_flags: flags.count() > FEW_FLAGS,
        };
        if let Some(ending) = page.ending(&command) {
            command = command.after_help(ending);
        }
        command
            .max_term_width(COLUMNS_MAX)
            .mut_args(|arg| page.entry(arg))
            .mut_subcommands(|subcommand| {
                let name = subcommand.get_name().to_owned();
                self.listed(self.apply_to(subcommand, Some(name)))
            })
    }

    /// Places a subcommand in the list of its parent.
    fn listed(&self, command: Command) -> Command {
        let name = command.get_name();
        let is_rare = name == "help" || self.outline.rare_commands.contains(&name);
        let is_hidden = command.is_hide_set() || is_rare && self.length == Length::Short;
        let shared = SHARED_COMMANDS.iter().position(|shared| *shared == name);
        let order = shared.map_or(command.get_display_order(), |position| 1000 + position);
        command.hide(is_hidden).display_order(order)
    }
}

// === impl Page ===

impl Page<'_> {
    fn entry(&self, mut arg: Arg) -> Arg {
        arg = arg.next_line_help(self.selection.length == Length::Long);
        if arg.is_positional() {
            return arg;
        }
        if matches!(arg.get_action(), ArgAction::Help) {
            let help = match self.selection.length {
                Length::Short => "Print help; use --help to see everything",
                Length::Long => "Print help; use -h for a summary",
            };
            return arg.help(help).long_help(help);
        }
        if self.selection.length == Length::Short {
            let is_hidden = arg.is_hide_set() || self.has_many_flags && !self.is_common(&arg);
            return arg
                .hide(is_hidden)
                .help_heading(None)
                .hide_possible_values(true);
        }
        if !self.belongs_to_image(&arg) {
            return arg;
        }

        let mut groups = self.selection.outline.groups.iter();
        if let Some((heading, _)) = groups.find(|(_, names)| is_among(&arg, names)) {
            arg = arg.help_heading(*heading);
        }
        if let (Some(image), Some(long)) = (self.selection.image, arg.get_long()) {
            let help = arg
                .get_long_help()
                .or(arg.get_help())
                .cloned()
                .unwrap_or_default();
            // In a line of its own, wrapping does not split the note, which scripts search for.
            let help = format!("{help}\n[env: {}]", image.variable(long));
            arg = arg.help(help.clone()).long_help(help);
        }
        arg
    }

    /// The paragraphs after the flags.
    fn ending(&self, command: &Command) -> Option<String> {
        let Selection {
            outline,
            image,
            length,
        } = self.selection;
        let mut paragraphs = Vec::new();
        if *length == Length::Short
            && self.subcommand.is_none()
            && !outline.rare_commands.is_empty()
        {
            paragraphs.push(format!(
                "More commands: {}",
                outline.rare_commands.join(", ")
            ));
        }

        let mut examples = String::new();
        for example in outline.examples {
            let first_word = example.arguments.split(' ').next();
            if let Some(image) = image
                && (self.subcommand.is_none() || self.subcommand.as_deref() == first_word)
            {
                examples += &format!(
                    "\n  # {}\n  {} {}",
                    example.purpose, image.name, example.arguments
                );
            }
        }
        if !examples.is_empty() {
            paragraphs.push(format!("Examples:{examples}"));
        }
        paragraphs.extend(command.get_after_help().map(ToString::to_string));
        (!paragraphs.is_empty()).then(|| paragraphs.join("\n\n"))
    }

    fn is_common(&self, arg: &Arg) -> bool {
        let outline = self.selection.outline;
        if outline.common_flags.is_empty() || arg.get_short().is_some() {
            return true;
        }
        let mut selections = outline.subcommand_flags.iter();
        match selections.find(|(name, _)| Some(*name) == self.subcommand.as_deref()) {
            Some((_, names)) => is_among(arg, names),
            None => !self.belongs_to_image(arg) || is_among(arg, outline.common_flags),
        }
    }

    /// Whether a flag is a setting of the image, and not one of a subcommand.
    fn belongs_to_image(&self, arg: &Arg) -> bool {
        let is_built_in = matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
        !is_built_in && (self.subcommand.is_none() || arg.is_global_set())
    }
}

fn is_among(arg: &Arg, names: &[&str]) -> bool {
    arg.get_long().is_some_and(|long| names.contains(&long))
}

//! Lays out the help of a command from its clap definition.

use clap::builder::{PossibleValue, StyledStr};
use clap::{Arg, ArgAction, Command};
use settings::Image;

use super::outline::Outline;
use super::text::{BELOW_NAME, Text, wrap};

/// The subcommands of all images, which follow an image's own in this order.
const SHARED_COMMANDS: [&str; 4] = ["check", "ctl", "healthcheck", "help"];
/// A page with at most this many flags needs neither a selection nor groups.
const FEW_FLAGS: usize = 12;
const OPTIONS: &str = "Options";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Length {
    /// For `-h`: the common entries, without variables.
    Short,
    /// For `--help`: everything.
    Long,
}

/// The settings that all pages of a binary share.
pub(super) struct Layout<'a> {
    pub(super) outline: &'a Outline,
    pub(super) image: Option<&'a Image>,
    pub(super) length: Length,
    pub(super) columns: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Level {
    Top,
    Subcommand,
}

struct Page<'a> {
    layout: &'a Layout<'a>,
    command: &'a Command,
    level: Level,
}

// === impl Layout ===

impl Layout<'_> {
    /// Gives a built command and all its subcommands their pages.
    pub(super) fn apply(&self, command: Command) -> Command {
        self.apply_at(Level::Top, command)
    }

    fn apply_at(&self, level: Level, mut command: Command) -> Command {
        let usage = command.render_usage().to_string();
        let page = Page {
            layout: self,
            command: &command,
            level,
        };
        let text = page.render(&usage);
        command
            .override_help(text)
            .mut_subcommands(|it| self.apply_at(Level::Subcommand, it))
    }
}

// === impl Page ===

impl Page<'_> {
    fn render(&self, usage: &str) -> String {
        let mut text = Text::new(self.layout.columns);
        let about = match self.command.get_long_about() {
            Some(about) if !self.is_short() && self.level == Level::Subcommand => Some(about),
            _ => self.command.get_about(),
        };
        text.paragraph("", &plain(about));
        text.line("");
        text.paragraph("Usage: ", usage.trim_start_matches("Usage: "));

        self.add_commands(&mut text);
        let visible = self
            .command
            .get_arguments()
            .filter(|arg| !arg.is_hide_set())
            .filter(|arg| !(self.is_short() && arg.is_hide_short_help_set()));
        let (positionals, mut flags): (Vec<_>, Vec<_>) =
            visible.partition(|arg| arg.is_positional());
        self.add_arguments(&mut text, "Arguments", &positionals);
        flags.sort_by_key(|arg| (is_built_in(arg), self.belongs_to_image(arg)));
        self.add_flags(&mut text, flags);

        if let Some(image) = self.layout.image {
            self.add_examples(&mut text, image);
        }
        if let Some(note) = self.command.get_after_help() {
            text.line("");
            text.paragraph("", &note.to_string());
        }
        text.finish()
    }

    fn add_commands(&self, text: &mut Text) {
        let mut commands: Vec<_> = self
            .command
            .get_subcommands()
            .filter(|it| !it.is_hide_set())
            .collect();
        commands.sort_by_key(|it| {
            let shared = SHARED_COMMANDS
                .iter()
                .position(|name| *name == it.get_name());
            (shared, it.get_display_order())
        });

        let mut rows = Vec::new();
        let mut rare = Vec::new();
        for command in commands {
            let name = command.get_name();
            if !self.is_short() {
                rows.push((name.to_owned(), plain(command.get_about())));
            } else if self.layout.outline.rare_commands.contains(&name) {
                rare.push(name);
            } else if name != "help" {
                rows.push((name.to_owned(), first_sentence(command.get_about())));
            }
        }
        text.table("Commands", &rows);
        if !rare.is_empty() {
            text.line("");
            text.paragraph("More commands: ", &rare.join(", "));
        }
    }

    fn add_flags(&self, text: &mut Text, mut flags: Vec<&Arg>) {
        if flags.len() <= FEW_FLAGS {
            self.add_arguments(text, OPTIONS, &flags);
        } else if self.is_short() {
            flags.retain(|arg| self.is_common(arg));
            self.add_arguments(text, "Common options", &flags);
        } else {
            self.add_groups(text, flags);
        }
    }

    /// Adds the groups of a subcommand, then those of the image, then the flags that all images share.
    fn add_groups(&self, text: &mut Text, mut flags: Vec<&Arg>) {
        let mut headings = vec![OPTIONS];
        let own = flags.iter().filter(|arg| !self.belongs_to_image(arg));
        headings.extend(own.filter_map(|arg| arg.get_help_heading()));
        headings.extend(
            self.layout
                .outline
                .groups
                .iter()
                .map(|(heading, _)| *heading),
        );
        headings.extend(flags.iter().filter_map(|arg| arg.get_help_heading()));

        for heading in headings {
            let group: Vec<_> = flags
                .extract_if(.., |arg| self.heading(arg) == heading)
                .collect();
            self.add_arguments(text, heading, &group);
        }
    }

    fn add_arguments(&self, text: &mut Text, heading: &str, args: &[&Arg]) {
        if self.is_short() {
            let rows: Vec<_> = args.iter().map(|arg| (name(arg), summary(arg))).collect();
            text.table(heading, &rows);
        } else if !args.is_empty() {
            text.heading(heading);
            for arg in args {
                text.line(format!("  {}", name(arg)));
                text.paragraph(BELOW_NAME, &description(arg));
                text.paragraph(BELOW_NAME, &self.notes(arg).join(" "));
            }
        }
    }

    fn add_examples(&self, text: &mut Text, image: &Image) {
        const COMMENT: &str = "  # ";

        let mut examples: Vec<_> = self.layout.outline.examples.iter().collect();
        if self.level == Level::Subcommand {
            examples.retain(|it| it.arguments.split(' ').next() == Some(self.command.get_name()));
        }
        if !examples.is_empty() {
            text.heading("Examples");
        }
        for example in examples {
            for line in wrap(example.purpose, self.layout.columns - COMMENT.len()) {
                text.line(format!("{COMMENT}{line}"));
            }
            text.line(format!("  {} {}", image.name, example.arguments));
        }
    }

    /// The variable, the default, the aliases and the possible values of an argument.
    fn notes(&self, arg: &Arg) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(image) = self.layout.image
            && let Some(long) = arg.get_long()
            && self.belongs_to_image(arg)
        {
            notes.push(format!("[env: {}]", image.variable(long)));
        }
        notes.extend(default_note(arg));
        for alias in arg.get_visible_aliases().unwrap_or_default() {
            notes.push(format!("[alias: --{alias}]"));
        }
        let values = possible_values(arg);
        if !values.is_empty() {
            let names: Vec<_> = values.iter().map(PossibleValue::get_name).collect();
            notes.push(format!("[possible values: {}]", names.join(", ")));
        }
        notes
    }

    fn heading<'a>(&self, arg: &'a Arg) -> &'a str {
        let mut groups = self.layout.outline.groups.iter();
        match groups.find(|(_, names)| is_among(arg, names)) {
            Some((heading, _)) if self.belongs_to_image(arg) => heading,
            _ => arg.get_help_heading().unwrap_or(OPTIONS),
        }
    }

    fn is_common(&self, arg: &Arg) -> bool {
        let outline = self.layout.outline;
        if outline.common_flags.is_empty() || arg.get_short().is_some() {
            return true;
        }
        let mut selections = outline.subcommand_flags.iter();
        match selections.find(|(name, _)| *name == self.command.get_name()) {
            Some((_, names)) => is_among(arg, names),
            None => !self.belongs_to_image(arg) || is_among(arg, outline.common_flags),
        }
    }

    /// Whether a flag is a setting of the image, and not one of a subcommand.
    fn belongs_to_image(&self, arg: &Arg) -> bool {
        !is_built_in(arg) && (self.level == Level::Top || arg.is_global_set())
    }

    fn is_short(&self) -> bool {
        self.layout.length == Length::Short
    }
}

fn is_built_in(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Help | ArgAction::Version)
}

fn is_among(arg: &Arg, names: &[&str]) -> bool {
    arg.get_long().is_some_and(|long| names.contains(&long))
}

/// Returns a name such as `-o, --output <FILE>`, with the long names of all flags aligned.
fn name(arg: &Arg) -> String {
    match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(_)) => format!("-{short}, {arg}"),
        (None, Some(_)) => format!("    {arg}"),
        (_, None) => arg.to_string(),
    }
}

fn summary(arg: &Arg) -> String {
    if matches!(arg.get_action(), ArgAction::Help) {
        return "Print help; use --help to see everything".to_owned();
    }
    let help = plain(arg.get_help());
    match default_note(arg) {
        Some(default) => format!("{help} {default}"),
        None => help,
    }
}

fn description(arg: &Arg) -> String {
    if matches!(arg.get_action(), ArgAction::Help) {
        return "Print help; use -h for a summary".to_owned();
    }
    let mut lines = vec![plain(arg.get_long_help().or(arg.get_help()))];
    for value in possible_values(arg) {
        if let Some(help) = value.get_help() {
            lines.push(format!("* {}: {help}", value.get_name()));
        }
    }
    lines.join("\n")
}

fn default_note(arg: &Arg) -> Option<String> {
    let values: Vec<_> = arg
        .get_default_values()
        .iter()
        .map(|it| it.to_string_lossy())
        .collect();
    if values.is_empty() || arg.is_hide_default_value_set() || !arg.get_action().takes_values() {
        return None;
    }
    let values = values.join(" ");
    let shown = if values.is_empty() { "\"\"" } else { &values };
    Some(format!("[default: {shown}]"))
}

fn possible_values(arg: &Arg) -> Vec<PossibleValue> {
    if arg.is_hide_possible_values_set() {
        return Vec::new();
    }
    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    values
}

fn first_sentence(text: Option<&StyledStr>) -> String {
    plain(text)
        .split(". ")
        .next()
        .unwrap_or_default()
        .to_owned()
}

fn plain(text: Option<&StyledStr>) -> String {
    text.map(ToString::to_string).unwrap_or_default()
}

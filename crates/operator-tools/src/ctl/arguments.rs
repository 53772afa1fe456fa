//! The command line of `ctl`.

use std::path::PathBuf;

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use settings::{Image, LoadError};

use crate::client::ImageCommand;
use crate::client::options::{CtlArgs, Options};
use crate::tools::ToolCommand;

const ABOUT: &str =
    "Manage the running process: status, logs, threads, profile, drain, pause and more";
const EXIT_CODES: &str = "Exit codes: 0 success; 1 request refused; 2 usage error; 69 process unreachable; \
                          77 token missing, invalid or without the required scope.";

/// The parsed command line of `ctl`: the subcommand, and how to reach the process.
#[derive(Debug)]
pub struct Request {
    pub(super) options: Options,
    pub(super) action: Action,
}

/// The subcommand of `ctl`, with its arguments.
#[derive(Debug)]
pub(super) enum Action {
    Tool(ToolCommand),
    Image(Box<dyn ImageCommand>),
}

/// The entry of `ctl` among the subcommands of an image. [`full_command`] reads what follows it.
pub fn command() -> Command {
    Command::new("ctl")
        .about(ABOUT)
        .after_help("Run `ctl --help` for its commands.")
}

/// The command with all its flags and subcommands, including the subcommands `C` of the image.
pub fn full_command<C: Subcommand>(image: &Image) -> Command {
    let command = CtlArgs::augment_args(Command::new("ctl"));
    C::augment_subcommands(ToolCommand::augment_subcommands(command))
        .bin_name(format!("{} ctl", image.name))
        .about(ABOUT)
        .after_help(EXIT_CODES)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

impl Request {
    /// `typed` gives a flag of the image that stands before the word `ctl`, and `configured` gives the value of a flag
    /// from the environment or the configuration file.
    ///
    /// # Errors
    /// `matches` does not come from [`full_command`].
    pub fn new<C: Subcommand + ImageCommand>(
        image: &Image,
        matches: &ArgMatches,
        typed: impl Fn(&str) -> Option<String>,
        configured: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, LoadError> {
        let mut args = CtlArgs::from_arg_matches(matches)?;
        if args.url.is_none() && args.socket.is_none() {
            args.url = typed("admin-addr");
            args.socket = typed("admin-socket")
                .filter(|_| args.url.is_none())
                .map(PathBuf::from);
        }
        let token_flags = ["admin-token-file", "operate-token-file", "read-token-file"];
        if args.token_file.is_none() {
            args.token_file = token_flags.into_iter().find_map(&typed).map(PathBuf::from);
        }
        let default_address = || format!("127.0.0.1:{}", image.admin_port);
        let address = configured("admin-addr");
        let has_fixed_port = address
            .as_ref()
            .is_some_and(|address| !address.ends_with(":0"));
        let options = Options {
            args,
            names_process: typed("config").is_some() && has_fixed_port,
            is_default_address: address.is_none(),
            configured_address: address.unwrap_or_else(default_address),
            configured_token_file: token_flags
                .into_iter()
                .find_map(configured)
                .map(PathBuf::from),
        };

        let action = if matches.subcommand_name().is_some_and(C::has_subcommand) {
            Action::Image(Box::new(C::from_arg_matches(matches)?))
        } else {
            Action::Tool(ToolCommand::from_arg_matches(matches)?)
        };
        Ok(Self { options, action })
    }
}

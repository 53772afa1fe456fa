//! The subcommands of this image and their arguments. The comments of variants and fields are the texts of `--help`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use management::{ImageArgs, docs, duration, help};

use super::Args;

/// The flags of the image that have an effect on `exec`.
const IMAGE_FLAGS: [&str; 9] = [
    "config",
    "election",
    "exit-on-network-loss",
    "http",
    "http-token-file",
    "id",
    "log",
    "log-format",
    "ttl",
];

/// The subcommands that only this image has.
#[derive(Debug, clap::Subcommand)]
pub enum OwnCommand {
    /// Run a command only while this instance holds the lease of the sidecar at --http
    #[command(after_help = "Without --election, --id or --ttl, the settings of the sidecar apply.")]
    #[command(defer(|exec| help::show_only(exec, &IMAGE_FLAGS)))]
    Exec(ExecArgs),

    /// Copy this binary into a directory, so that the application's container can run `exec`
    #[command(defer(|install| help::show_only(install, &[])))]
    Install(InstallArgs),

    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

/// The arguments of `exec`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct ExecArgs {
    /// Time between SIGTERM and SIGKILL when the lease is lost; at most half of --ttl [default: a quarter of --ttl]
    #[arg(id = "kill-after", long, value_name = "DURATION", value_parser = duration::parse)]
    pub kill_after: Option<Duration>,

    /// Exit with code 75 when the lease is lost, instead of waiting to lead again
    #[arg(id = "exit-on-loss", long, num_args = 0)]
    pub exit_on_loss: bool,

    /// The program and its arguments.
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    #[arg(help = "The program and its arguments. It gets the fencing token in LEADER_TOKEN")]
    pub command: Vec<OsString>,
}

/// The arguments of `install`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct InstallArgs {
    /// Target directory, such as a volume that the application's container mounts
    // The id of this argument is part of the released interface.
    #[arg(id = "folder", value_name = "DIR")]
    pub directory: PathBuf,
}

impl ImageArgs for Args {
    type Subcommand = OwnCommand;
}

//! The subcommands of this image and their arguments. The comments of variants and fields are the texts of `--help`.

use std::ffi::OsString;
use std::path::PathBuf;

use management::{ImageArgs, docs, help};

use super::Args;

/// The subcommands that only this image has.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum OwnCommand {
    /// Copy this binary into a directory, such as a volume shared with another container
    #[command(defer(|install| help::show_only(install, &[])))]
    Install(InstallArgs),

    /// Attach the management interface to another container's program in the same PID namespace
    Sidecar(SidecarArgs),

    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

/// The arguments of `install`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct InstallArgs {
    /// Destination directory
    #[arg(id = "folder", value_name = "DIR")]
    pub directory: PathBuf,
}

/// The arguments of `sidecar`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct SidecarArgs {
    /// PID to attach to, instead of --process. The sidecar exits with this process
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub pid: Option<i32>,
}

// The arguments that this image adds to `check`. A doc comment would replace the description of `check` in `--help`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct CheckArgs {
    /// Program to locate without starting it
    #[arg(
        id = "checked-program",
        value_name = "PROGRAM",
        trailing_var_arg = true
    )]
    pub program: Vec<OsString>,
}

impl ImageArgs for Args {
    type Subcommand = OwnCommand;

    const HELP: help::Outline = super::outline::HELP;
    const SERVICES: &[&str] = &["sidecar"];
}

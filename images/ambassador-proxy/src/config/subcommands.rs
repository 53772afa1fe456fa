//! The subcommands of this image and their arguments. The comments of variants and fields are the texts of `--help`.

use management::{ImageArgs, docs, help};

use super::args::Args;

/// The subcommands that only this image has.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum OwnCommand {
    /// Show which server holds a key, and why
    #[command(defer(|locate| help::show_only(locate, &["config"])))]
    Locate(LocateArgs),

    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

/// The arguments of `locate`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct LocateArgs {
    /// Name of the pool in the configuration file
    #[arg(long, value_name = "pool")]
    pub pool: String,

    /// Print one JSON object per key
    #[arg(long, num_args = 0)]
    pub json: bool,

    /// Keys to locate
    #[arg(id = "key", value_name = "key", required = true)]
    pub keys: Vec<String>,
}

impl ImageArgs for Args {
    type Subcommand = OwnCommand;

    const HELP: help::Outline = super::outline::HELP;
}

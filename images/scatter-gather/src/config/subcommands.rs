//! The subcommands of this image and their arguments. The comments of variants and fields are the texts of `--help`.

use std::time::Duration;

use management::{ImageArgs, docs, duration, help};

use super::Args;

/// The subcommands that only this image has.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum OwnCommand {
    /// Serve requests until stopped. This is the default command
    Run {
        /// One URL for each shard, in place of a file
        #[arg(value_name = "URL")]
        urls: Vec<String>,
    },

    /// Estimate request latency for a fan-out to between 1 and 256 leaves
    #[command(defer(|advise| help::show_only(advise, &[])))]
    Advise(AdviseArgs),

    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

/// The arguments of `advise`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct AdviseArgs {
    /// Median latency of one leaf, such as 5ms
    #[arg(id = "leaf-p50", long, value_name = "DURATION", value_parser = duration::parse)]
    pub leaf_p50: Duration,

    /// 99th percentile latency of one leaf, such as 40ms
    #[arg(id = "leaf-p99", long, value_name = "DURATION", value_parser = duration::parse)]
    pub leaf_p99: Duration,

    /// Print each line as a JSON object
    #[arg(long, num_args = 0)]
    pub json: bool,
}

impl ImageArgs for Args {
    type Subcommand = OwnCommand;

    const HELP: help::Outline = super::outline::HELP;
    const SERVICES: &[&str] = &["run"];
}

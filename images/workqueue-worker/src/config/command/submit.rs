//! Flags of `submit`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use queue::notify::Target;
use queue::{StageName, SubmissionName};

use super::output::OutputArgs;
use super::{PRUNE_HELP, notify_help};
use crate::config::notify;
use crate::inputs::rows::RowArgs;
use crate::inputs::walk::FilterArgs;

pub(super) const FROM_HELP: &str =
    "Rerun this stage and the later ones, and keep the results of earlier stages";

#[derive(clap::Args, Clone, Debug, Default)]
#[group(skip)]
pub(crate) struct SubmitArgs {
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[arg(id = "path", required = true, value_name = "FILE")]
    #[arg(
        help = "Files to submit. Directories and URLs such as s3://BUCKET/PREFIX are searched recursively"
    )]
    pub(crate) paths: Vec<PathBuf>,
    /// Name for this submission [default: generated]
    #[arg(long, value_name = "RUN")]
    pub(crate) run: Option<SubmissionName>,
    /// Retry failed files, renew outdated and deleted outputs, and wait. Exits with 1 if results are missing
    #[arg(long, num_args = 0)]
    pub(crate) wait: bool,
    #[arg(long, value_name = "URL|COMMAND", value_parser = notify::read_flag, requires = "wait")]
    #[arg(help = notify_help("When all items have finished"))]
    pub(crate) notify: Option<Target>,
    /// Process all given files, also those that are finished
    #[arg(long, num_args = 0)]
    pub(crate) again: bool,
    /// Keep watching the directories, and submit each new or changed file once it is complete
    #[arg(long, conflicts_with_all = ["run", "wait", "again", "from", "rows"], num_args = 0)]
    pub(crate) watch: bool,
    #[arg(long, value_name = "STAGE", conflicts_with = "again", help = FROM_HELP)]
    pub(crate) from: Option<StageName>,
    #[arg(long, requires = "wait", help = PRUNE_HELP, num_args = 0)]
    pub(crate) prune: bool,
    /// Also submit those files in `publish` directories that the queue has no record of having written
    #[arg(id = "include-unrecorded", long, conflicts_with = "rows", num_args = 0)]
    pub(crate) include_unrecorded: bool,
    /// Time to wait before the new items can start, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = management::duration::parse)]
    pub(crate) delay: Option<Duration>,
    /// Priority of the new items from 0 to 9. Each step doubles their share of starts [default: 0]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..=9))]
    pub(crate) priority: Option<u64>,
    #[command(flatten)]
    pub(crate) inputs: InputArgs,
}

/// The flags with which `submit` and `make` turn paths into items.
#[derive(clap::Args, Clone, Debug, Default)]
#[group(skip)]
pub(crate) struct InputArgs {
    /// Metadata for all items, which commands get as {meta.NAME}. Repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub(crate) meta: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) filter: FilterArgs,
    #[command(flatten)]
    pub(crate) rows: RowArgs,
}

fn name_and_value(text: &str) -> Result<(String, String)> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .context("expected NAME=VALUE, such as size=small")?;
    Ok((name.to_owned(), value.to_owned()))
}

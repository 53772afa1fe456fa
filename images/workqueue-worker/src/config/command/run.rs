//! Flags of `run`, most of which belong to `run --each`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgAction, value_parser};
use queue::StageName;
use queue::notify::Target;

use super::{PRUNE_HELP, STAGES_HELP, notify_help};
use crate::config::notify;
use crate::inputs::rows::RowArgs;
use crate::inputs::walk::FilterArgs;
use crate::storage::bucket::local_path;

#[derive(clap::Args, Debug)]
#[group(skip)]
#[command(next_help_heading = "One command for each file")]
#[command(mut_group("rows", |rows| rows.requires("each").conflicts_with_all(["include", "exclude"])))]
pub(crate) struct RunArgs {
    /// Run COMMAND for each file in the directory IN, and write the results to the directory OUT
    #[arg(long, action = ArgAction::Set, num_args = 2, value_names = ["IN", "OUT"], value_parser = local_path())]
    pub(crate) each: Vec<PathBuf>,
    /// Program and arguments. {in} is the input file, {out} the output file, and {out.} the output file without its
    /// extension
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<String>,
    /// Failed attempts after which a file is dead-lettered
    #[arg(id = "max-attempts", long, value_name = "N", default_value = "3")]
    #[arg(value_parser = value_parser!(u64).range(1..))]
    pub(crate) max_attempts: u64,
    /// Stop a command after this time, such as 10m. This counts as a failed attempt
    #[arg(long, value_name = "DURATION", value_parser = management::duration::parse, requires = "each")]
    pub(crate) timeout: Option<Duration>,
    /// Stop the run when this many files were dead-lettered
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub(crate) halt: Option<u64>,
    /// Also process finished files, for example after editing the program
    #[arg(long, requires = "each", conflicts_with = "only-missing", num_args = 0)]
    pub(crate) again: bool,
    /// Take each change of an input during its command for an edit by that command, and do not process it again
    #[arg(id = "accept-edits", long, requires = "each", num_args = 0)]
    pub(crate) accept_edits: bool,
    #[arg(long, requires = "each", conflicts_with = "only-missing", help = PRUNE_HELP, num_args = 0)]
    pub(crate) prune: bool,
    /// Print the commands without running them
    #[arg(id = "dry-run", long, num_args = 0)]
    pub(crate) dry_run: bool,
    /// Skip files whose output already exists. The command line must name the output, as in {out.}.jpg
    #[arg(id = "only-missing", long, num_args = 0)]
    pub(crate) only_missing: bool,
    /// Append one line per attempt to this file, in GNU parallel's job log format
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    pub(crate) joblog: Option<PathBuf>,
    #[arg(long, value_name = "URL|COMMAND", value_parser = notify::read_flag, requires = "each")]
    #[arg(help = notify_help("When the --each run finishes"))]
    pub(crate) notify: Option<Target>,
    #[command(flatten, next_help_heading = "Inputs of --each")]
    pub(crate) filter: FilterArgs,
    #[command(flatten)]
    pub(crate) rows: RowArgs,
    #[arg(id = "stage", long, value_name = "STAGE", value_delimiter = ',', help = STAGES_HELP)]
    #[arg(conflicts_with = "each", help_heading = None)]
    pub(super) stages: Vec<StageName>,
}

//! Flags of `make`.

use std::path::PathBuf;

use queue::StageName;

use super::PRUNE_HELP;
use super::submit::{FROM_HELP, InputArgs, SubmitArgs};
use crate::storage::bucket::local_path;

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct MakeArgs {
    /// Input files. Directories are searched recursively
    #[arg(id = "path", required = true, value_name = "FILE", value_parser = local_path())]
    paths: Vec<PathBuf>,
    /// List what would run, and why
    #[arg(id = "dry-run", long, num_args = 0)]
    pub(crate) dry_run: bool,
    /// Rerun all stages for all inputs
    #[arg(long, num_args = 0)]
    again: bool,
    #[arg(long, value_name = "STAGE", conflicts_with = "again", help = FROM_HELP)]
    from: Option<StageName>,
    #[arg(long, help = PRUNE_HELP, num_args = 0)]
    prune: bool,
    /// Failed attempts after which an item is dead-lettered [default: `retry.max` of its stage]
    #[arg(id = "max-attempts", long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_attempts: Option<u64>,
    #[command(flatten)]
    inputs: InputArgs,
}

impl MakeArgs {
    /// The arguments of `submit --wait` for the same work.
    pub(crate) fn to_submit_args(&self) -> SubmitArgs {
        SubmitArgs {
            paths: self.paths.clone(),
            wait: true,
            again: self.again,
            from: self.from.clone(),
            prune: self.prune,
            inputs: self.inputs.clone(),
            ..SubmitArgs::default()
        }
    }
}

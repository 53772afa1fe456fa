//! Flags of `make`.

use clap::{Arg, Command};
use management::help;

use super::submit::{from, meta};
use super::{prune, set};
use crate::inputs::rows;
use crate::inputs::walk::FileFilter;
use crate::storage::bucket::local_path;

pub(super) fn command() -> Command {
    let command = Command::new("make")
        .about("Run the pipeline of --config for some files, without a server. A rerun skips what is unchanged")
        .args([
            Arg::new("path")
                .required(true)
                .num_args(1..)
                .value_name("FILE")
                .help("Input files. Directories are searched recursively")
                .value_parser(local_path()),
            set("dry-run", "List what would run, and why"),
            set("again", "Rerun all stages for all inputs"),
            from(),
            prune().conflicts_with("dry-run"),
            meta(),
        ])
        .args(FileFilter::args())
        .defer(|make| help::show_only(make, &["config", "state", "jobs", "grace"]));
    rows::with_flags(command)
}

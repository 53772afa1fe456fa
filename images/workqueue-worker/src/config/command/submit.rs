//! Flags of `submit`.

use clap::{Arg, ArgAction, Command};

use super::{asking, flag, notify, set};
use crate::inputs::rows;
use crate::inputs::walk::FileFilter;

pub(super) fn command() -> Command {
    let command = asking("submit", "Add files to the queue at --url")
        .args([
            Arg::new("path")
                .required(true)
                .num_args(1..)
                .value_name("FILE")
                .help("Files to submit. A folder, or a URL such as s3://BUCKET/PREFIX, stands for all files below it")
                .value_parser(clap::value_parser!(std::path::PathBuf)),
            flag("run", "Name for this submission [default: a new one]").value_name("RUN"),
            set(
                "wait",
                "Wait until all items have ended. The exit code is 1 if some were given up",
            ),
            notify("When all items have ended").requires("wait"),
            set(
                "again",
                "Also process files whose results are known. If the pipeline was changed, only the \
                 results that are out of date are made again",
            ),
            set(
                "watch",
                "Watch folders, and submit each file when it is complete, and again when it changes. \
                 Runs until it is stopped",
            )
            .conflicts_with_all(["run", "wait", "again", "rows"]),
            flag("delay", "Time to wait before the new items can start, such as 10m")
                .value_name("DURATION")
                .value_parser(management::duration::parse),
            flag("priority", "Priority of the new items from 0 to 9. Each step doubles their share of starts [default: 0]")
                .value_name("N")
                .value_parser(clap::value_parser!(u64).range(..=9)),
            flag("meta", "Metadata for all items, which commands get as {meta.NAME}. Can be given several times")
                .value_name("NAME=VALUE")
                .action(ArgAction::Append)
                .value_parser(name_and_value),
        ])
        .args(FileFilter::args());
    rows::with_flags(command)
}

fn name_and_value(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) = pair.ok_or("expected NAME=VALUE, such as size=small")?;
    Ok((name.to_owned(), value.to_owned()))
}

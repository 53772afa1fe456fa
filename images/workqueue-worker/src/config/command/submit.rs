//! Flags of `submit`.

use clap::{Arg, ArgAction, Command};

use super::{client_command, flag, notify, prune, set};
use crate::inputs::rows;
use crate::inputs::walk::FileFilter;

pub(super) fn command() -> Command {
    let command = client_command("submit", "Add files to the queue at --url")
        .args([
            Arg::new("path")
                .required(true)
                .num_args(1..)
                .value_name("FILE")
                .help("Files to submit. Directories and URLs such as s3://BUCKET/PREFIX are searched recursively")
                .value_parser(clap::value_parser!(std::path::PathBuf)),
            flag("run", "Name for this submission [default: generated]").value_name("RUN"),
            set(
                "wait",
                "Wait for all items to finish. Exits with 1 if any were dead-lettered",
            ),
            notify("When all items have finished").requires("wait"),
            set(
                "again",
                "Reprocess known files. After a pipeline change, only outdated results are recomputed",
            ),
            set(
                "watch",
                "Keep watching the directories, and submit each new or changed file once it is complete",
            )
            .conflicts_with_all(["run", "wait", "again", "from", "rows"]),
            from(),
            prune().requires("wait"),
            flag("delay", "Time to wait before the new items can start, such as 10m")
                .value_name("DURATION")
                .value_parser(management::duration::parse),
            flag("priority", "Priority of the new items from 0 to 9. Each step doubles their share of starts [default: 0]")
                .value_name("N")
                .value_parser(clap::value_parser!(u64).range(..=9)),
            meta(),
        ])
        .args(FileFilter::args());
    rows::with_flags(command)
}

pub(super) fn meta() -> Arg {
    flag(
        "meta",
        "Metadata for all items, which commands get as {meta.NAME}. Repeatable",
    )
    .value_name("NAME=VALUE")
    .action(ArgAction::Append)
    .value_parser(name_and_value)
}

pub(super) fn from() -> Arg {
    flag(
        "from",
        "Rerun this stage and the later ones, and keep the results of earlier stages",
    )
    .value_name("STAGE")
    .conflicts_with("again")
}

fn name_and_value(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or("expected NAME=VALUE, such as size=small")?;
    Ok((name.to_owned(), value.to_owned()))
}

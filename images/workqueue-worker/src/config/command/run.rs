//! Flags of `run`, most of which belong to `run --each`.

use clap::{Arg, Command};

use super::{flag, notify, set};
use crate::inputs::walk::FileFilter;
use crate::storage::bucket::local_path;

pub(super) fn command() -> Command {
    let number = |name, help| {
        flag(name, help)
            .value_name("N")
            .value_parser(clap::value_parser!(u64).range(1..))
    };
    let command = Command::new("run")
        .about("Serve the queue and run its commands in one process [default command]")
        .args([
            flag(
                "each",
                "Run COMMAND for each file in the folder IN, and write the results to the folder \
                 OUT",
            )
            .num_args(2)
            .value_names(["IN", "OUT"])
            .value_parser(local_path()),
            Arg::new("command")
                .last(true)
                .num_args(1..)
                .value_name("COMMAND")
                .help(
                    "Program and arguments. {in} stands for the input file, {out} for the output \
                     file, {out.} for the output file without its extension",
                ),
            number(
                "max-attempts",
                "Failed attempts after which a file is given up",
            )
            .default_value("3"),
            number("halt", "Stop the run when this many files were given up"),
            set(
                "again",
                "Also process the files that are done, for example after a change of the program",
            )
            .requires("each")
            .conflicts_with("only-missing"),
            set("dry-run", "Print the commands without running them"),
            set(
                "only-missing",
                "Skip files whose output exists already. The output must be an argument of its \
                 own, such as {out.}.jpg",
            ),
            flag(
                "joblog",
                "File for a log with one line per finished command, in the format of GNU parallel",
            )
            .value_name("FILE")
            .value_parser(local_path()),
            notify("When the run of --each has ended").requires("each"),
        ])
        .args(FileFilter::args());
    crate::inputs::rows::with_flags(command).mut_group("rows", |group| {
        group
            .requires("each")
            .conflicts_with_all(["include", "exclude"])
    })
}

//! Flags of `run`, most of which belong to `run --each`.

use clap::{Arg, Command};

use super::{QUEUE_FLAGS, REDIS_FLAGS, flag, notify, prune, set};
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
        .next_help_heading("One command for each file")
        .args([
            flag(
                "each",
                "Run COMMAND for each file in the directory IN, and write the results to the directory \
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
                    "Program and arguments. {in} is the input file, {out} the output file, and {out.} the \
                     output file without its extension",
                ),
            number(
                "max-attempts",
                "Failed attempts after which a file is dead-lettered",
            )
            .default_value("3"),
            flag("timeout", "Stop a command after this time, such as 10m. This counts as a failed attempt")
                .value_name("DURATION")
                .value_parser(management::duration::parse)
                .requires("each"),
            number("halt", "Stop the run when this many files were dead-lettered"),
            set(
                "again",
                "Also process finished files, for example after editing the program",
            )
            .requires("each")
            .conflicts_with("only-missing"),
            prune().requires("each").conflicts_with_all(["dry-run", "only-missing"]),
            set("dry-run", "Print the commands without running them"),
            set(
                "only-missing",
                "Skip files whose output already exists. The command line must name the output, as in {out.}.jpg",
            ),
            flag(
                "joblog",
                "Append one line per attempt to this file, in GNU parallel's job log format",
            )
            .value_name("FILE")
            .value_parser(local_path()),
            notify("When the --each run finishes").requires("each"),
        ])
        .next_help_heading("Inputs of --each")
        .args(FileFilter::args());
    crate::inputs::rows::with_flags(command)
        .mut_group("rows", |group| {
            group
                .requires("each")
                .conflicts_with_all(["include", "exclude"])
        })
        .next_help_heading(None)
}

/// Puts the image's flags under headings.
pub(super) fn group_flags(command: Command) -> Command {
    command.mut_args(|arg| match arg.get_long() {
        Some(name) if REDIS_FLAGS.contains(&name) => arg.help_heading("Queue on Redis"),
        Some(name) if QUEUE_FLAGS.contains(&name) || name == "token-file" => {
            arg.help_heading("Queue server")
        }
        _ => arg,
    })
}

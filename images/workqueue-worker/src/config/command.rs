//! The command line.

mod make;
mod run;
mod submit;

use clap::{Arg, ArgAction, Command};
use management::{docs, help};

use super::Args;
use super::redis_args::REDIS_FLAGS;
use crate::IMAGE;
use crate::storage::bucket::local_path;

/// Flags that have an effect only on a process that serves the queue.
const QUEUE_FLAGS: &[&str] = &["listen", "store", "advertise-url"];
/// Flags that have an effect only on a worker.
const WORKER_FLAGS: &[&str] = &["jobs", "shim"];
/// Flags with which a command finds the data of a queue.
const STORE_FLAGS: &[&str] = &["config", "state", "store"];
/// Flags with which a command reaches a queue.
const CLIENT_FLAGS: &[&str] = &["config", "url", "token-file"];

/// All subcommands.
pub(crate) fn command() -> Command {
    let stage = || {
        [
            Arg::new("stage")
                .value_name("STAGE")
                .help("Name of a stage [default: all stages]"),
            Arg::new("stage-flag")
                .long("stage")
                .value_name("STAGE")
                .help("The same as the argument STAGE")
                .conflicts_with("stage"),
        ]
    };
    let dir =
        path("folder", "DIR").help("Directory to copy the binary to, such as a mounted volume");
    let socket = path("socket", "SOCKET")
        .help("Unix socket to create, on a volume that both containers mount");
    management::command::<Args>(&IMAGE)
        // Commands such as `cancel` have a flag of this name too, which the variable of a worker must not set.
        .mut_args(|arg| if arg.get_id() == "worker_stages" { arg.global(false) } else { arg })
        .subcommand(run::command().arg(worker_stages().conflicts_with("each")).defer(|run| run::group_flags(help::hide(run, &["url"]))))
        .subcommand(make::command())
        .subcommand(
            Command::new("serve")
                .about("Serve the queue, and let workers on other machines run the commands")
.defer(|serve| help::hide(serve, &[WORKER_FLAGS, &["url"]].concat())),
        )
        .subcommand(
            Command::new("work")
                .about("Run commands for the items of the queue at --url")
                .arg(worker_stages())
                .defer(|work| help::hide(work, &[QUEUE_FLAGS, REDIS_FLAGS].concat())),
        )
        .subcommand(
            Command::new("install")
                .about(
                    "Copy this binary into a directory, so that other images can run it",
                )
                .arg(dir).defer(|install| help::show_only(install, &[])),
        )
        .subcommand(
            Command::new("shim")
                .about(
                    "Run commands in this container for a worker in another container (see --shim)",
                )
                .arg(socket)
                .defer(|shim| help::hide(shim, &[QUEUE_FLAGS, REDIS_FLAGS, WORKER_FLAGS, &["state", "url", "token-file"]].concat())),
        )
        .subcommand(
            Command::new("export")
                .about(
                    "Export the queue in --store to a file. The queue must be stopped",
                )
                .arg(path("file", "FILE").help("File to create"))
                .defer(|export| help::show_only(export, &[STORE_FLAGS, REDIS_FLAGS].concat())),
        )
        .subcommand(
            Command::new("import")
                .about("Import an exported file into the empty queue in --store")
                .arg(path("file", "FILE").help("File to read"))
                .defer(|import| help::show_only(import, &[STORE_FLAGS, REDIS_FLAGS].concat())),
        )
        .subcommand(super::scale::command().defer(|scale| help::hide(scale, &[QUEUE_FLAGS, REDIS_FLAGS, WORKER_FLAGS, &["state"]].concat())))
        .subcommand(submit::command())
        .subcommand(client_command(
            "status",
            "Count items by stage and state (`dead` is the dead-letter queue)",
        ))
        .subcommand(
            client_command("wait", "Wait for all items of a submission to finish").args([
                Arg::new("run")
                    .required(true)
                    .value_name("RUN")
                    .help("Name of the submission, as printed by `submit`"),
                flag(
                    "timeout",
                    "Stop waiting after this time, with exit code 124",
                )
                .value_name("DURATION")
                .value_parser(management::duration::parse),
            ]),
        )
        .subcommand(item_command(
            "logs",
            "Print the errors and output of failed attempts [default: all dead-lettered items]",
        ))
        .subcommand(item_command(
            "requeue",
            "Retry dead-lettered items. Items given by ID rerun even if they are done or cancelled",
        ))
        .subcommand(item_command(
            "cancel",
            "Cancel waiting, running or dead-lettered items",
        ))
        .subcommand(
            client_command(
                "pause",
                "Stop starting items; running commands continue",
            )
            .args(stage()),
        )
        .subcommand(client_command("resume", "Start items again after a pause").args(stage()))
        .subcommand(
            client_command(
                "drain",
                "Stop starting items, and wait for the running ones to finish",
            )
            .args(stage()),
        )
        .subcommand(
            client_command(
                "gc",
                "Remove finished items older than `retention`, and unreferenced blobs. This also runs \
                 automatically every 10 minutes",
            )
            .arg(set(
                "dry-run",
                "Only list the blobs that would be removed",
            )),
        )
        .subcommand(client_command(
            "fsck",
            "Check the queue for corruption and missing blobs",
        ))
        .subcommand(docs::subcommand())
}

/// The flag `--stage` of commands that start a worker.
fn worker_stages() -> Arg {
    let help = "Run only this stage's commands. Repeatable, or comma-separated [default: all stages] \
                [env: WORKQUEUE_WORKER_STAGE]";
    flag("stage", help)
        .value_name("STAGE")
        .value_delimiter(',')
        .action(ArgAction::Append)
}

/// A required argument that is a local path.
fn path(id: &'static str, value_name: &'static str) -> Arg {
    Arg::new(id)
        .required(true)
        .value_name(value_name)
        .value_parser(local_path())
}

/// A command about some items.
fn item_command(name: &'static str, about: &'static str) -> Command {
    client_command(name, about).args([
        Arg::new("id")
            .num_args(0..)
            .value_name("ITEM")
            .help("Item IDs [default: all items that match the filters]"),
        flag("stage", "Only items of this stage").value_name("STAGE"),
        flag("run", "Only items of this submission").value_name("RUN"),
        flag(
            "error",
            "Only items whose last error or output contains this text",
        )
        .value_name("TEXT"),
    ])
}

/// A client command for the queue at `--url`.
fn client_command(name: &'static str, about: &'static str) -> Command {
    Command::new(name)
        .about(about)
        .arg(set("json", "Print JSON instead of text"))
        .defer(|command| help::show_only(command, CLIENT_FLAGS))
}

/// The flag `--notify` of commands that wait for their items. `when` begins its description.
fn notify(when: &str) -> Arg {
    let help = format!(
        "{when}, send a POST with the result to this URL, or run this command in a shell. The \
         command gets the result in variables such as WQ_TEXT, WQ_DONE and WQ_DEAD"
    );
    Arg::new("notify")
        .long("notify")
        .value_name("URL|COMMAND")
        .value_parser(super::notify::read_flag)
        .help(help)
}

fn prune() -> Arg {
    set(
        "prune",
        "Delete outputs that only an earlier version of an input wrote, unless they were edited since",
    )
}

fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).help(help)
}

fn set(name: &'static str, help: &'static str) -> Arg {
    flag(name, help).action(ArgAction::SetTrue)
}

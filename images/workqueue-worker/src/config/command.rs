//! The command line.

mod client;
mod make;
mod output;
mod run;
mod submit;

use std::path::PathBuf;

use clap::Command;
use management::docs::DocsArgs;
use management::{ImageArgs, help};
use queue::StageName;

pub(crate) use self::client::{ClientCommand, GcArgs, ItemArgs, StageArgs, WaitArgs};
pub(crate) use self::make::MakeArgs;
pub(crate) use self::run::RunArgs;
pub(crate) use self::submit::SubmitArgs;
use super::redis_args::REDIS_FLAGS;
use super::{Args, ScaleArgs};
use crate::IMAGE;
use crate::storage::bucket::local_path;

/// Flags that have an effect only on a process that serves the queue.
const QUEUE_FLAGS: &[&str] = &["listen", "store", "advertise-url", "notify-proxy"];
/// Flags that have an effect only on a worker.
const WORKER_FLAGS: &[&str] = &["jobs", "shim"];
/// Flags with which a command finds the data of a queue.
const STORE_FLAGS: &[&str] = &["config", "state", "store"];

const STAGES_HELP: &str = "Run only this stage's commands. Repeatable, or comma-separated [default: all stages] \
                           [env: WORKQUEUE_WORKER_STAGE]";
const PRUNE_HELP: &str =
    "Delete outputs that only an earlier version of an input wrote, unless they were edited since";

#[derive(clap::Subcommand, Debug)]
pub(crate) enum OwnCommand {
    /// Serve the queue and run its commands in one process [default command]
    #[command(defer(|run| help::hide(run, &["url"])))]
    Run(Box<RunArgs>),
    /// Run the pipeline of --config or ./pipeline.yml for some files, without a server. A rerun skips what is unchanged
    #[command(defer(|make| help::show_only(make, &["config", "state", "jobs", "grace", "notify-proxy"])))]
    Make(MakeArgs),
    /// Serve the queue, and let workers on other machines run the commands
    #[command(defer(|serve| help::hide(serve, &[WORKER_FLAGS, &["url"]].concat())))]
    Serve,
    /// Run commands for the items of the queue at --url
    #[command(defer(|work| help::hide(work, &[QUEUE_FLAGS, REDIS_FLAGS].concat())))]
    Work(WorkArgs),
    /// Copy this binary into a directory, so that other images can run it
    #[command(defer(|install| help::show_only(install, &[])))]
    Install(InstallArgs),
    /// Run commands in this container for a worker in another container (see --shim)
    #[command(defer(|shim| help::hide(hide_queue_and_worker_flags(shim), &["url", "token-file"])))]
    Shim(ShimArgs),
    /// Export the queue in --store to a file. The queue must be stopped
    #[command(defer(show_store_flags))]
    Export(ExportArgs),
    /// Import an exported file into the empty queue in --store
    #[command(defer(show_store_flags))]
    Import(ImportArgs),
    /// Autoscale workers in Docker or Kubernetes by the backlog of the queue at --url
    #[command(defer(hide_queue_and_worker_flags))]
    Scale(ScaleArgs),
    #[command(flatten)]
    Client(ClientCommand),
    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(DocsArgs),
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct WorkArgs {
    #[arg(id = "stage", long, value_name = "STAGE", value_delimiter = ',', help = STAGES_HELP)]
    pub(crate) stages: Vec<StageName>,
    /// Also publish to directories that are on no volume, and so are deleted with this container
    #[arg(id = "publish-in-container", long, num_args = 0)]
    pub(crate) publishes_in_container: bool,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct InstallArgs {
    /// Directory to copy the binary to, such as a mounted volume
    #[arg(id = "folder", value_name = "DIR", value_parser = local_path())]
    pub(crate) dir: PathBuf,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct ShimArgs {
    /// Unix socket to create, on a volume that both containers mount
    #[arg(value_name = "SOCKET", value_parser = local_path())]
    pub(crate) socket: PathBuf,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct ExportArgs {
    /// File to create
    #[arg(value_name = "FILE", value_parser = local_path())]
    pub(crate) file: PathBuf,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct ImportArgs {
    /// File to read
    #[arg(value_name = "FILE", value_parser = local_path())]
    pub(crate) file: PathBuf,
}

impl ImageArgs for Args {
    type Subcommand = OwnCommand;

    const HELP: help::Outline = super::outline::HELP;
    const SERVICES: &[&str] = &["run", "serve", "work", "shim", "scale"];
}

impl OwnCommand {
    /// The name on the command line.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Run(_) => "run",
            Self::Make(_) => "make",
            Self::Serve => "serve",
            Self::Work(_) => "work",
            Self::Install(_) => "install",
            Self::Shim(_) => "shim",
            Self::Export(_) => "export",
            Self::Import(_) => "import",
            Self::Scale(_) => "scale",
            Self::Client(command) => command.name(),
            Self::Docs(_) => "docs",
        }
    }

    /// The values of `--stage` after `run` or `work`. `None` for other commands.
    pub(crate) fn worker_stages(&self) -> Option<&[StageName]> {
        match self {
            Self::Run(args) => Some(&args.stages),
            Self::Work(args) => Some(&args.stages),
            Self::Make(_)
            | Self::Serve
            | Self::Install(_)
            | Self::Shim(_)
            | Self::Export(_)
            | Self::Import(_)
            | Self::Scale(_)
            | Self::Client(_)
            | Self::Docs(_) => None,
        }
    }

    pub(super) fn needs_file(&self) -> bool {
        match self {
            Self::Run(args) => args.each.is_empty(),
            Self::Make(_) | Self::Serve => true,
            Self::Work(_)
            | Self::Install(_)
            | Self::Shim(_)
            | Self::Export(_)
            | Self::Import(_)
            | Self::Scale(_)
            | Self::Client(_)
            | Self::Docs(_) => false,
        }
    }
}

/// All flags and subcommands.
pub(crate) fn command() -> Command {
    // Commands such as `cancel` have a flag of this name too, which the variable of a worker must not set.
    management::command::<Args>(&IMAGE).mut_args(|arg| {
        if arg.get_id() == "worker_stages" {
            arg.global(false)
        } else {
            arg
        }
    })
}

fn show_store_flags(command: Command) -> Command {
    help::show_only(command, &[STORE_FLAGS, REDIS_FLAGS].concat())
}

fn hide_queue_and_worker_flags(command: Command) -> Command {
    help::hide(
        command,
        &[QUEUE_FLAGS, REDIS_FLAGS, WORKER_FLAGS, &["state"]].concat(),
    )
}

/// The description of `--notify`, which begins with `when`.
fn notify_help(when: &str) -> String {
    format!(
        "{when}, send a POST with the result to this URL, or run this command in a shell. The \
         command gets the result in variables such as WQ_TEXT, WQ_DONE and WQ_DEAD"
    )
}

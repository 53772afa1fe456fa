//! The client commands for the queue at `--url`, and their flags.

use std::time::Duration;

use clap::Command;
use management::help;
use queue::{Choice, ItemId, StageName, SubmissionName};

use super::SubmitArgs;
use super::output::OutputArgs;

#[derive(clap::Subcommand, Debug)]
pub(crate) enum ClientCommand {
    /// Add files to the queue at --url
    #[command(defer(|submit| help::show_only(submit, &[CLIENT_FLAGS, &["notify-proxy"]].concat())))]
    Submit(Box<SubmitArgs>),
    /// Count items by stage and state (`dead` is the dead-letter queue)
    #[command(defer(show_client_flags))]
    Status(OutputArgs),
    /// Wait for all items of a submission to finish
    #[command(defer(show_client_flags))]
    Wait(WaitArgs),
    /// Print the errors and output of failed attempts [default: all dead-lettered items]
    #[command(defer(show_client_flags))]
    Logs(ItemArgs),
    /// Retry dead-lettered items. Items given by ID rerun even if they are done or cancelled
    #[command(defer(show_client_flags))]
    Requeue(ItemArgs),
    /// Cancel waiting, running or dead-lettered items
    #[command(defer(show_client_flags))]
    Cancel(ItemArgs),
    /// Stop starting items; running commands continue
    #[command(defer(show_client_flags))]
    Pause(StageArgs),
    /// Start items again after a pause
    #[command(defer(show_client_flags))]
    Resume(StageArgs),
    /// Stop starting items, and wait for the running ones to finish
    #[command(defer(show_client_flags))]
    Drain(StageArgs),
    /// Remove finished items older than `retention`, and unreferenced blobs. This also runs automatically every 10
    /// minutes
    #[command(defer(show_client_flags))]
    Gc(GcArgs),
    /// Check the queue for corruption and missing blobs
    #[command(defer(show_client_flags))]
    Fsck(OutputArgs),
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct WaitArgs {
    #[command(flatten)]
    output: OutputArgs,
    /// Name of the submission, as printed by `submit`
    #[arg(value_name = "RUN")]
    pub(crate) run: SubmissionName,
    /// Stop waiting after this time, with exit code 124
    #[arg(long, value_name = "DURATION", value_parser = management::duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct ItemArgs {
    #[command(flatten)]
    output: OutputArgs,
    /// Item IDs [default: all items that match the filters]
    #[arg(id = "id", num_args = 0.., value_name = "ITEM")]
    ids: Vec<ItemId>,
    /// Only items of this stage
    #[arg(long, value_name = "STAGE")]
    stage: Option<StageName>,
    /// Only items of this submission
    #[arg(long, value_name = "RUN")]
    run: Option<SubmissionName>,
    /// Only items whose last error or output contains this text
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct StageArgs {
    #[command(flatten)]
    output: OutputArgs,
    /// Name of a stage [default: all stages]
    #[arg(value_name = "STAGE")]
    stage: Option<StageName>,
    /// The same as the argument STAGE
    #[arg(
        id = "stage-flag",
        long = "stage",
        value_name = "STAGE",
        conflicts_with = "stage"
    )]
    stage_flag: Option<StageName>,
}

#[derive(clap::Args, Debug)]
#[group(skip)]
pub(crate) struct GcArgs {
    #[command(flatten)]
    output: OutputArgs,
    /// Only list the blobs that would be removed
    #[arg(id = "dry-run", long, num_args = 0)]
    pub(crate) dry_run: bool,
    /// After `import`: remove the original queue's blobs too, now and in future. The original must be gone for good
    #[arg(long, num_args = 0)]
    pub(crate) adopt: bool,
    /// With --adopt: go on although the original queue has stored blobs since the import
    #[arg(long, num_args = 0, requires = "adopt")]
    pub(crate) force: bool,
}

/// The flags with which a command reaches a queue.
const CLIENT_FLAGS: &[&str] = &["config", "url", "token-file"];

fn show_client_flags(command: Command) -> Command {
    help::show_only(command, CLIENT_FLAGS)
}

// === impl ClientCommand ===

impl ClientCommand {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Submit(_) => "submit",
            Self::Status(_) => "status",
            Self::Wait(_) => "wait",
            Self::Logs(_) => "logs",
            Self::Requeue(_) => "requeue",
            Self::Cancel(_) => "cancel",
            Self::Pause(_) => "pause",
            Self::Resume(_) => "resume",
            Self::Drain(_) => "drain",
            Self::Gc(_) => "gc",
            Self::Fsck(_) => "fsck",
        }
    }

    /// Whether this is `wait` or `submit --wait`.
    pub(crate) fn waits(&self) -> bool {
        matches!(self, Self::Wait(_)) || matches!(self, Self::Submit(args) if args.wait)
    }

    pub(crate) fn prints_json(&self) -> bool {
        match self {
            Self::Submit(args) => args.output.json,
            Self::Status(output) | Self::Fsck(output) => output.json,
            Self::Wait(args) => args.output.json,
            Self::Logs(args) | Self::Requeue(args) | Self::Cancel(args) => args.output.json,
            Self::Pause(args) | Self::Resume(args) | Self::Drain(args) => args.output.json,
            Self::Gc(args) => args.output.json,
        }
    }
}

// === impl ItemArgs ===

impl ItemArgs {
    pub(crate) fn choice(&self) -> Choice {
        Choice {
            ids: self.ids.clone(),
            stage: self.stage.clone(),
            run: self.run.clone(),
            error: self.error.clone(),
            ..Choice::default()
        }
    }
}

// === impl StageArgs ===

impl StageArgs {
    /// The argument, or the value of `--stage`.
    pub(crate) fn stage(&self) -> Option<StageName> {
        self.stage.clone().or_else(|| self.stage_flag.clone())
    }
}

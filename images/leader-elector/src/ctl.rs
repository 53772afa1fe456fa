//! The commands that this image adds to `ctl`.

mod members;
mod transfer;

use anyhow::ensure;
use clap::Subcommand;
use management::ctl::{CommandFuture, Ctl, ImageCommand};

use crate::names::is_name;

/// The commands that this image adds to `ctl`.
#[derive(Debug, Subcommand)]
pub(crate) enum CtlCommand {
    /// Show the members of the group, or remove one
    Members {
        #[command(subcommand)]
        action: Option<MembersAction>,
    },
    /// Continue with this member alone after a permanent loss of quorum. Stop the lost members first
    Recover,
    /// Transfer this sidecar's lease to a waiting candidate
    Transfer {
        /// Name of the election
        #[arg(value_parser = election_name)]
        election: String,
        /// Name of the candidate
        to: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum MembersAction {
    /// Remove a member. Stop it first, because a running member rejoins; but keep one of only two voters running
    Remove {
        /// Name of the member
        #[arg(value_parser = member_name)]
        name: String,
    },
}

impl ImageCommand for CtlCommand {
    fn run<'a>(&'a self, ctl: &'a Ctl<'a>) -> CommandFuture<'a> {
        match self {
            Self::Members { action: None } => Box::pin(members::show(ctl)),
            Self::Members {
                action: Some(MembersAction::Remove { name }),
            } => Box::pin(members::remove(ctl, name)),
            Self::Recover => Box::pin(members::recover(ctl)),
            Self::Transfer { election, to } => Box::pin(transfer::run(ctl, election, to)),
        }
    }
}

/// The name becomes a part of a URL, in which other characters could make it name another member.
fn member_name(text: &str) -> anyhow::Result<String> {
    ensure!(is_name(text), "expected a name that `ctl members` shows");
    Ok(text.to_owned())
}

/// The name becomes a part of a URL too.
fn election_name(text: &str) -> anyhow::Result<String> {
    ensure!(
        is_name(text),
        "expected an election that `ctl status` shows"
    );
    Ok(text.to_owned())
}

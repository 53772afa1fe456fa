//! `ctl members`, which lists and removes the members of the group.

use std::time::{Duration, Instant};

use anyhow::anyhow;
use clap::Subcommand;
use management::ctl::{CommandFuture, Ctl, Failure, ImageCommand, row, table};
use serde::Deserialize;

use crate::names::is_name;

const PATH: &str = "cluster/members";
/// A group that has a majority removes a member within this time.
const REMOVAL_WITHIN: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// The commands that this image adds to `ctl`.
#[derive(Debug, Subcommand)]
pub(crate) enum CtlCommand {
    /// Show the members of the group, or remove one
    Members {
        #[command(subcommand)]
        action: Option<MembersAction>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum MembersAction {
    /// Remove a dead member. Stop it first, because a running member rejoins
    Remove {
        /// Name of the member
        #[arg(value_parser = member_name)]
        name: String,
    },
}

/// A [`crate::backend::MemberStatus`] from a process of any version.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Member {
    name: String,
    id: String,
    role: String,
    leads: bool,
    reachable: bool,
}

impl ImageCommand for CtlCommand {
    fn run<'a>(&'a self, ctl: &'a Ctl<'a>) -> CommandFuture<'a> {
        let Self::Members { action } = self;
        match action {
            Some(MembersAction::Remove { name }) => Box::pin(remove(ctl, name)),
            None => Box::pin(ctl.show(PATH, |members: &Vec<_>| render(members))),
        }
    }
}

/// The name becomes a part of a URL, in which other characters could make it name another member.
fn member_name(text: &str) -> anyhow::Result<String> {
    if is_name(text) {
        return Ok(text.to_owned());
    }
    Err(anyhow!("expected a name that `ctl members` shows"))
}

/// Requests the removal of a member, waits until the group has removed it, and shows the remaining members.
async fn remove(ctl: &Ctl<'_>, name: &str) -> Result<(), Failure> {
    ctl.delete(&format!("{PATH}/{name}")).await?;

    let deadline = Instant::now() + REMOVAL_WITHIN;
    while Instant::now() < deadline {
        let response = ctl.get(PATH).await?;
        let members: Vec<Member> = serde_json::from_value(response.clone()).unwrap_or_default();
        if !members.iter().any(|member| member.name == name) {
            return ctl.print(response, |members: &Vec<_>| render(members));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Err(Failure::Refused(format!(
        "{name} is still a member; it is removed once the other reachable voters form a quorum, but rejoins if \
         it is still running"
    )))
}

fn render(members: &[Member]) -> String {
    if members.is_empty() {
        return "no members: this process has not joined a group yet, or its backend is not raft"
            .to_owned();
    }

    let yes_or_no = |value| if value { "yes" } else { "no" };
    let mut rows = Vec::new();
    for member in members {
        rows.push(row([
            &member.name,
            &member.role,
            yes_or_no(member.reachable),
            yes_or_no(member.leads),
            &member.id,
        ]));
    }
    rows.sort();
    rows.insert(0, row(["NAME", "ROLE", "REACHABLE", "RAFT LEADER", "ID"]));
    table(&rows)
}

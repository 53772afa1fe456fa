//! `ctl members` and `ctl recover`, which list and change the members of the group.

use std::time::{Duration, Instant};

use management::ctl::{Ctl, Failure, row, table};
use serde::Deserialize;
use serde_json::Value;

const PATH: &str = "cluster/members";
/// A group that has a majority removes a member within this time.
const REMOVAL_WITHIN: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// A [`crate::backend::MemberStatus`] from a process of any version.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Member {
    name: String,
    id: String,
    role: String,
    leads: bool,
    reachable: bool,
    silent: bool,
}

pub(super) async fn show(ctl: &Ctl<'_>) -> Result<(), Failure> {
    ctl.show(PATH, |members: &Vec<_>| render(members)).await
}

/// Lets this member continue alone, and shows the group that results.
pub(super) async fn recover(ctl: &Ctl<'_>) -> Result<(), Failure> {
    ctl.post_empty("cluster/recover").await?;
    show(ctl).await
}

/// Requests the removal of a member, waits until the group has removed it, and shows the remaining members.
pub(super) async fn remove(ctl: &Ctl<'_>, name: &str) -> Result<(), Failure> {
    let previous_members = parse(&ctl.get(PATH).await?);
    ctl.delete(&format!("{PATH}/{name}")).await?;

    // One of two voters must run to agree to its removal. It rejoins at once, but a single learner gets no vote.
    let only_loses_vote = previous_members.len() == 2 && previous_members.iter().all(has_vote);
    let remains = |member: &Member| member.name == name && (has_vote(member) || !only_loses_vote);

    let deadline = Instant::now() + REMOVAL_WITHIN;
    while Instant::now() < deadline {
        let response = ctl.get(PATH).await?;
        if !parse(&response).iter().any(remains) {
            return ctl.print(response, |members: &Vec<_>| render(members));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Err(Failure::Refused(format!(
        "{name} is still a member; it is removed once the other reachable voters form a quorum, but rejoins if \
         it is still running"
    )))
}

fn parse(response: &Value) -> Vec<Member> {
    Vec::deserialize(response).unwrap_or_default()
}

fn has_vote(member: &Member) -> bool {
    member.role != "learner"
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

    let mut text = table(&rows).trim_end().to_owned();
    for member in members.iter().filter(|member| member.silent) {
        let name = &member.name;
        text += &format!("\nsilent: {name} is connected but does not respond; resume or stop it");
    }
    text
}

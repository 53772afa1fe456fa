//! `ctl transfer`, which hands a lease to a waiting candidate.

use management::ctl::{Ctl, Failure};
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
#[serde(untagged)]
enum Response {
    InProgress {
        election: String,
        to: String,
        remaining_ms: u64,
    },
    Done {
        election: String,
        leader: Leader,
    },
}

#[derive(Deserialize)]
struct Leader {
    holder: String,
    token: u64,
}

pub(super) async fn run(ctl: &Ctl<'_>, election: &str, to: &str) -> Result<(), Failure> {
    let path = format!("elections/{election}/transfer");
    let response = ctl.post(&path, json!({ "to": to })).await?;
    ctl.print(response, render)
}

fn render(response: &Response) -> String {
    match response {
        Response::InProgress {
            election,
            to,
            remaining_ms,
        } => format!(
            "the transfer has begun: {to} leads {election} in {} seconds, or when the old leader resigns",
            remaining_ms.div_ceil(1000)
        ),
        Response::Done { election, leader } => {
            let Leader { holder, token } = leader;
            format!("{holder} leads {election} with token {token}")
        }
    }
}

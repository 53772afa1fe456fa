//! Lists the pod's processes, whether they run or have failed.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use http_server::Problem;

use super::members::{Absence, Member};
use super::{announcement, memory};

/// Like [`Absence::cause`], for a process that is [`missing`].
pub const EXPECTED: &str = "is expected, but not running";

/// The processes that `ctl pod` shows.
#[derive(Debug)]
pub struct Roster {
    /// The name of the image at each admin address.
    pub running: BTreeMap<SocketAddr, String>,
    /// The failed processes that a neighbour remembers.
    pub absent: Vec<(Member, Absence)>,
}

impl Roster {
    /// Queries the neighbours, which takes a second if one of them is frozen.
    ///
    /// # Errors
    /// `/proc` cannot be read, or there are too many processes.
    pub async fn read() -> Result<Self, Problem> {
        let remembered = tokio::task::spawn_blocking(memory::query)
            .await?
            .unwrap_or_default();
        let running = announcement::find().await?;

        let mut absent = Vec::new();
        for (member, absence) in &remembered {
            let is_listed = match member.admin {
                Some(admin) => running.contains_key(&admin),
                // A mistyped command in a running container is no failure of the pod.
                None => {
                    running.values().any(|image| *image == member.image)
                        || remembered
                            .keys()
                            .any(|other| other.image == member.image && other.admin.is_some())
                }
            };
            if !is_listed {
                absent.push((member.clone(), *absence));
            }
        }
        Ok(Self { running, absent })
    }
}

/// The expected images that are not listed. A repeated name needs as many processes.
pub fn missing<'a>(expected: &[String], listed: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut missing = expected.to_vec();
    for image in listed {
        if let Some(position) = missing.iter().rposition(|it| it == image) {
            missing.remove(position);
        }
    }
    missing
}

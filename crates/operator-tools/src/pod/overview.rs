//! Collects the level and the findings of each announced process.

use std::net::SocketAddr;
use std::time::Duration;

use http_server::Problem;
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::members::{Absence, Member};
use super::roster::{EXPECTED, Roster, missing};
use crate::facts::Facts;

/// A process needs up to 3 seconds for its status, and the web UI waits for 8.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const STATUS_BYTES_MAX: usize = 1024 * 1024;
const FINDINGS_MAX: usize = 20;
const CHARS_MAX: usize = 500;
/// Limits how many responses are in memory, for all clients together.
static READERS: Semaphore = Semaphore::const_new(4);

/// The level of a process as its neighbours see it. The most urgent one sorts first.
#[derive(Clone, Copy, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Level {
    Trouble,
    #[default]
    Unknown,
    Warning,
    Ok,
}

impl Level {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Trouble => "trouble",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Ok => "ok",
        }
    }
}

/// The response of `/mgmt/v1/pod`.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Overview {
    host: String,
    /// The most urgent level of all processes, or `unknown` if there are none.
    pub(crate) level: Level,
    /// The most urgent ones come first.
    pub(crate) processes: Vec<Process>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Process {
    pub(crate) image: String,
    pub(crate) subject: String,
    /// The address of the admin interface. Empty if the process has never had one.
    pub(crate) admin: String,
    pub(crate) level: Level,
    pub(crate) findings: Vec<Finding>,
    /// The process's web UI, relative to `/mgmt/v1/`. `None` if its status cannot be read.
    page: Option<String>,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Finding {
    level: Level,
    pub(crate) name: String,
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

/// The process that serves the overview. It knows its own status without a token.
pub(crate) struct OwnStatus {
    pub(crate) image: &'static str,
    pub(crate) admin: SocketAddr,
    pub(crate) facts: Facts,
}

/// The part of `/mgmt/v1/status` that the overview needs. The level has no default, so that another server's response
/// never counts as `ok`.
#[derive(Deserialize)]
struct Status {
    service: Service,
}

#[derive(Deserialize)]
struct Service {
    level: Level,
    #[serde(default)]
    subject: String,
    #[serde(default)]
    findings: Vec<Finding>,
}

/// Why the level of a process is unknown.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unreadable {
    #[error("the process requires its own token")]
    NeedsToken,
    #[error("the admin port does not respond")]
    NoResponse,
    #[error("the response of the admin port is not a status")]
    NotAStatus,
}

/// Queries all processes at the same time.
pub(crate) async fn collect(own: Option<OwnStatus>) -> Result<Overview, Problem> {
    let roster = Roster::read().await?;
    let mut announced = roster.running;
    let mut unsorted = Vec::new();
    for (member, absence) in &roster.absent {
        unsorted.push(describe_absent(member, *absence));
    }

    if let Some(own) = own {
        announced.remove(&own.admin);
        let service = serde_json::from_value(serde_json::json!(own.facts))
            .map_err(|_| Unreadable::NotAStatus);
        unsorted.push(Process {
            page: Some("ui/".to_owned()),
            ..describe(own.image.to_owned(), own.admin, service)
        });
    }

    let mut queries = Vec::new();
    for (admin, image) in announced {
        #[expect(clippy::disallowed_methods, reason = "each task is awaited below")]
        queries.push(tokio::spawn(async move {
            let service = tokio::time::timeout(STATUS_TIMEOUT, read_service(admin)).await;
            describe(image, admin, service.unwrap_or(Err(Unreadable::NoResponse)))
        }));
    }
    for query in queries {
        unsorted.push(query.await?);
    }

    let mut processes = Vec::new();
    for level in [Level::Trouble, Level::Unknown, Level::Warning, Level::Ok] {
        processes.extend(unsorted.extract_if(.., |process| process.level == level));
    }
    Ok(Overview {
        host: rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned(),
        level: processes.first().map_or(Level::Unknown, |it| it.level),
        processes,
    })
}

/// Sends a new `GET` request to a neighbour, without any header of a client. It follows no redirect.
pub(super) async fn get(admin: SocketAddr, path: &str) -> Result<reqwest::Response, Unreadable> {
    // An admin interface on any other address requires a token. So no announcement can lead to another host.
    if !admin.ip().is_loopback() {
        return Err(Unreadable::NeedsToken);
    }
    let url = format!("http://{admin}/{path}");
    let client =
        http_client::build(http_client::builder(&[&url])).map_err(|_| Unreadable::NoResponse)?;
    let response = client
        .get(url)
        .send()
        .await
        .map_err(|_| Unreadable::NoResponse)?;
    if response.status() == StatusCode::UNAUTHORIZED {
        return Err(Unreadable::NeedsToken);
    }
    Ok(response)
}

async fn read_service(admin: SocketAddr) -> Result<Service, Unreadable> {
    let response = get(admin, "mgmt/v1/status").await?;
    if !response.status().is_success() {
        return Err(Unreadable::NotAStatus);
    }

    let _permit = READERS.acquire().await;
    let body = http_client::body(response, STATUS_BYTES_MAX).await.ok();
    match body.and_then(|body| serde_json::from_slice(&body).ok()) {
        Some(Status { service }) => Ok(service),
        None => Err(Unreadable::NotAStatus),
    }
}

fn describe(image: String, admin: SocketAddr, service: Result<Service, Unreadable>) -> Process {
    let page = service.is_ok().then(|| format!("pod/{admin}/mgmt/v1/ui/"));
    let service = service.unwrap_or_else(|reason| unknown_service(&reason));
    let findings = service
        .findings
        .iter()
        .take(FINDINGS_MAX)
        .map(|finding| Finding {
            level: finding.level,
            name: one_line(&finding.name),
            cause: one_line(&finding.cause),
            remedy: one_line(&finding.remedy),
        });
    Process {
        image,
        subject: one_line(&service.subject),
        admin: admin.to_string(),
        findings: findings.collect(),
        level: service.level,
        page,
    }
}

fn describe_absent(member: &Member, absence: Absence) -> Process {
    Process {
        admin: member.admin.map_or_default(|admin| admin.to_string()),
        ..not_running(
            &member.image,
            absence.cause(),
            "read the error in the log of its container",
        )
    }
}

fn not_running(image: &str, cause: &str, remedy: &str) -> Process {
    let finding = Finding {
        level: Level::Trouble,
        name: "process".to_owned(),
        cause: cause.to_owned(),
        remedy: remedy.to_owned(),
    };
    Process {
        image: image.to_owned(),
        level: Level::Trouble,
        findings: vec![finding],
        ..Process::default()
    }
}

impl Overview {
    /// Adds a failed process for each of these images that is not listed. A repeated name needs as many processes.
    pub(crate) fn expect(&mut self, images: &[String]) {
        for image in missing(images, self.processes.iter().map(|it| &it.image)) {
            let remedy =
                "start its container in the pod's network, or read why it fails in its log";
            self.processes
                .insert(0, not_running(&image, EXPECTED, remedy));
            self.level = Level::Trouble;
        }
    }
}

fn unknown_service(reason: &Unreadable) -> Service {
    let remedy = match reason {
        Unreadable::NeedsToken | Unreadable::NotAStatus => "run `ctl status` in its container",
        Unreadable::NoResponse => {
            "check whether its container is paused or overloaded, and read its log"
        }
    };
    Service {
        level: Level::Unknown,
        subject: String::new(),
        findings: vec![Finding {
            level: Level::Unknown,
            name: "status".to_owned(),
            cause: reason.to_string(),
            remedy: remedy.to_owned(),
        }],
    }
}

/// Keeps a neighbour's text from adding rows to a table, or from filling the memory.
fn one_line(text: &str) -> String {
    text.chars()
        .take(CHARS_MAX)
        .map(|it| if it.is_control() { ' ' } else { it })
        .collect()
}

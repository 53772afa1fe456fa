//! Queries Sentinels for the primary.

mod failovers;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use routing::Failure;
use routing::config::Address;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::{log_result, target};
use crate::access::ServerError;
use crate::session::{Reply, Role, Session, Target};
use crate::source::PoolSource;
use crate::topology::{Discovery, Replica, Topology};
pub(super) use failovers::listen;

/// Timeout for the current primary. If that hangs, it must not delay the detection of a failover.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(250);
/// How long the other Sentinels may take after the first one has named a primary.
const OTHERS_WITHIN: Duration = Duration::from_millis(200);
/// How long a promoted replica stays the primary of the pool if no Sentinel names it.
const PROMOTION_COUNTS_FOR: Duration = Duration::from_secs(10);

/// The primary that one Sentinel names.
#[derive(Clone, Debug)]
struct PrimaryReport {
    primary: Address,
    /// Number of the failover that has made this server the primary.
    epoch: u64,
    /// Empty unless the pool reads from replicas.
    replicas: Vec<Replica>,
}

/// Queries all Sentinels, and returns the most recent primary that `ROLE` confirms.
pub(super) async fn find(
    source: &PoolSource,
    discovery: &Arc<Discovery>,
    name: &str,
    known: Option<&Topology>,
) -> Result<Topology, ServerError> {
    let known = known.map(|known| PrimaryReport {
        primary: known.primaries[0].clone(),
        epoch: known.epoch,
        replicas: known.replicas.clone(),
    });
    let promotion = discovery
        .promotion()
        .filter(|it| it.announced_at.elapsed() < PROMOTION_COUNTS_FOR);
    if let (Some(promotion), Some(known)) = (&promotion, &known)
        && promotion.former_primary == known.primary
        && may_be_primary(source, &promotion.replica).await
    {
        let primary = promotion.replica.clone();
        let epoch = known.epoch.saturating_add(1);
        return Ok(PrimaryReport {
            primary,
            epoch,
            replicas: Vec::new(),
        }
        .into());
    }

    let mut reports = query_all(source, discovery, name, known.as_ref()).await?;
    let sentinels = source.configured.servers.len();
    if let Some(known) = &known {
        // A majority that names an earlier primary has not missed a failover, but has lost its state.
        let votes = |report: &PrimaryReport| {
            reports
                .iter()
                .filter(|it| it.primary == report.primary)
                .count()
        };
        let current: Vec<_> = reports
            .iter()
            .filter(|it| !it.precedes(known) || votes(it) * 2 > sentinels)
            .cloned()
            .collect();
        if !current.is_empty() {
            reports = current;
        } else if may_be_primary(source, &known.primary).await {
            // Right after a promotion, the proxy is ahead of the Sentinels.
            let contender = promotion.is_none().then(|| reports[0].primary.clone());
            return Ok(Topology {
                contender,
                ..known.clone().into()
            });
        }
    }
    if promotion.is_some() {
        // The Sentinels that have responded may not know of the last failover yet.
        reports.extend(known.clone());
    }
    reports.sort_by_key(|report| Reverse((report.epoch, report.replicas.len())));
    reports.dedup_by(|a, b| a.primary == b.primary);

    let known_primary = known.as_ref().map(|known| &known.primary);
    let is_known = |report: &PrimaryReport| known_primary == Some(&report.primary);
    let mut unconfirmed = None;
    for report in &reports {
        let mut target = target(source, &report.primary);
        if reports.len() == 1 && is_known(report) {
            target.timeout = RECHECK_TIMEOUT;
        }
        match role(target).await {
            Role::Primary => return Ok(report.clone().into()),
            Role::Locked | Role::Unknown => unconfirmed = unconfirmed.or(Some(report)),
            Role::Other => {}
        }
    }
    if let Some(report) = unconfirmed {
        // Each connection checks the role before its first request.
        return Ok(report.clone().into());
    }

    let primary = &reports[0].primary;
    let detail = format!("Sentinel names {primary}, which reports that it is not a primary");
    if reports.iter().any(is_known) {
        return Err(ServerError::new(Failure::NotPrimary, detail));
    }
    Err(ServerError::unusable(detail))
}

/// Returns at least one report, or else the error of the Sentinel that has failed last.
async fn query_all(
    source: &PoolSource,
    discovery: &Arc<Discovery>,
    name: &str,
    known: Option<&PrimaryReport>,
) -> Result<Vec<PrimaryReport>, ServerError> {
    let mut tasks = JoinSet::new();
    for server in &source.configured.servers {
        let source = source.clone();
        let address = server.address.clone();
        let name = name.to_owned();
        let discovery = Arc::clone(discovery);
        tasks.spawn(async move {
            let result = query(&source, &address, &name).await;
            log_result(&source, &discovery, &address, result).await
        });
    }

    let mut last_error = ServerError::unusable("the pool has no Sentinels");
    let mut reports: Vec<PrimaryReport> = Vec::new();
    // A report of an earlier primary does not shorten the wait for the other Sentinels.
    while reports
        .iter()
        .all(|report| known.is_some_and(|known| report.precedes(known)))
        && let Some(Ok(result)) = tasks.join_next().await
    {
        match result {
            Ok(report) => reports.push(report),
            Err(error) => last_error = error,
        }
    }
    let deadline = Instant::now() + OTHERS_WITHIN;
    while let Ok(Some(Ok(result))) = timeout_at(deadline, tasks.join_next()).await {
        reports.extend(result.ok());
    }
    if reports.is_empty() {
        return Err(last_error);
    }
    Ok(reports)
}

async fn query(
    source: &PoolSource,
    address: &Address,
    name: &str,
) -> Result<PrimaryReport, ServerError> {
    let [state, primary] = primary_queries(name);
    let (mut session, [state, primary]) =
        open_and_query(source, address, [&state, &primary]).await?;
    let primary = primary.checked()?;
    let [host, port] = primary.items() else {
        let detail = format!("the Sentinel knows no primary with the name {name:?}");
        return Err(ServerError::unusable(detail));
    };
    let primary = address_of(host.text(), port.text())
        .ok_or_else(|| ServerError::unusable("the Sentinel reported an invalid port"))?;

    // A user who may only query the address gets no epoch.
    let epoch = field(&state, "config-epoch").parse().unwrap_or(0);

    let mut replicas = Vec::new();
    if source.configured.read_from_replicas {
        let list = list_replicas(&mut session, name).await?;
        let addresses = list
            .items()
            .iter()
            .filter(|it| !field(it, "flags").contains("s_down"))
            .filter_map(address_in);
        replicas.extend(
            addresses
                .filter(|it| *it != primary)
                .map(|address| Replica {
                    address,
                    primary: primary.clone(),
                }),
        );
    }
    Ok(PrimaryReport {
        primary,
        epoch,
        replicas,
    })
}

/// The commands that return the state and the address of a primary.
fn primary_queries(name: &str) -> [[&str; 3]; 2] {
    [
        ["SENTINEL", "MASTER", name],
        ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name],
    ]
}

/// Redis before 5.0 has only the first name of this subcommand, and an ACL may allow either one.
async fn list_replicas(session: &mut Session, name: &str) -> Result<Reply, ServerError> {
    if let [list @ Reply::List(_)] = session.attempt([&["SENTINEL", "SLAVES", name]]).await? {
        return Ok(list);
    }
    let [list] = session.query([&["SENTINEL", "REPLICAS", name]]).await?;
    Ok(list)
}

/// The address in a Sentinel's reply about a server.
fn address_in(description: &Reply) -> Option<Address> {
    address_of(field(description, "ip"), field(description, "port"))
}

/// Returns a field of a Sentinel's reply about a server, or an empty value if the field is missing.
fn field<'a>(description: &'a Reply, name: &str) -> &'a str {
    let (pairs, _) = description.items().as_chunks();
    pairs
        .iter()
        .find(|[key, _]| key.text() == name)
        .map_or("", |[_, value]| value.text())
}

/// Connects to a Sentinel and sends the first commands.
///
/// Without `sentinel_password_file`, the password of the servers is sent only to a Sentinel that requires one.
async fn open_and_query<const N: usize>(
    source: &PoolSource,
    address: &Address,
    commands: [&[&str]; N],
) -> Result<(Session, [Reply; N]), ServerError> {
    let access = &source.access;
    let mut session = target(source, address).open().await?;
    if let Some(login) = &access.sentinel_login {
        session.log_in(login).await?;
    }
    let mut replies = session.query(commands).await?;

    let wants_login = matches!(&replies[0], Reply::Error(text) if text.starts_with("NOAUTH"));
    if wants_login {
        let remedy = "set sentinel_password_file";
        let Some(login) = &access.login else {
            return Err(ServerError::unusable(format!(
                "the Sentinel requires a password; {remedy}"
            )));
        };
        session
            .log_in(login)
            .await
            .map_err(|error| ServerError::new(error.failure, format!("{error}; {remedy}")))?;
        replies = session.query(commands).await?;
    }
    Ok((session, replies))
}

/// Whether a server responds, and does not deny being a primary.
async fn may_be_primary(source: &PoolSource, address: &Address) -> bool {
    matches!(
        role(target(source, address)).await,
        Role::Primary | Role::Locked
    )
}

async fn role(target: Target<'_>) -> Role {
    match target.open_and_log_in().await {
        Ok(mut session) => session.role().await,
        Err(_) => Role::Unknown,
    }
}

fn address_of(host: &str, port: &str) -> Option<Address> {
    Some(Address::Tcp {
        host: host.to_owned(),
        port: port.parse().ok().filter(|port| *port > 0)?,
    })
}

impl PrimaryReport {
    /// Whether this report names a primary that `other` has replaced.
    fn precedes(&self, other: &PrimaryReport) -> bool {
        self.epoch < other.epoch && self.primary != other.primary
    }
}

impl From<PrimaryReport> for Topology {
    fn from(report: PrimaryReport) -> Topology {
        Topology {
            primaries: vec![report.primary],
            epoch: report.epoch,
            replicas: report.replicas,
            ..Topology::default()
        }
    }
}

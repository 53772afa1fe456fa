//! Checks the settings of the group of sidecars: its members, their authentication, and Raft's
//! times.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use management::{ConfigError, Secret, WatchedFile};
use raft_leases::FencingToken;
use raft_leases::bootstrap::{AWAITED_TTL_MAX, GROUP_NAME_BYTES_MAX};

use super::values::name;
use super::{Flags, PEERS_MAX, Storage, files, in_units};
use crate::names::host_port;

/// Shortest tick. With a shorter one, a delay on a busy machine would look like a network
/// partition.
const TICK_MIN: Duration = Duration::from_millis(10);
/// Longest tick. With a longer one, an election would take minutes.
const TICK_MAX: Duration = Duration::from_secs(10);

/// Fewest ticks before an election. With fewer, one late heartbeat would cause an election.
pub(super) const ELECTION_TICKS_MIN: u16 = 4;

/// Settings of a member of the group.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// Address of the peer port.
    pub listen: SocketAddr,
    /// Value of `--advertise`: the address at which other members reach this one.
    pub advertise: Option<String>,
    /// How members find each other.
    pub discovery: DiscoveryConfig,
    /// Value of `--group`.
    pub group_name: Option<Arc<str>>,
    /// Minimum number of members that bootstrap the group.
    pub expect: u16,
    /// How members authenticate each other.
    pub auth: PeerAuth,
    /// Value of `--insecure-peers`.
    pub insecure_peers: bool,
    /// Maximum number of voters.
    pub max_voters: u16,
    /// Number of voters that are never removed because of silence.
    pub min_voters: u16,
    /// After being silent for this time, a member is removed, if `min_voters` others remain. Zero disables this.
    pub dead_after: Duration,
    /// Whether members hand over their votes when their pods stop or are gone.
    pub follows_pods: bool,
    /// Whether the member has no application and never holds a lease.
    pub witness: bool,
    /// Directory for the state of the group, or `None` to keep it in memory.
    pub data_dir: Option<PathBuf>,
    /// Unit of the times below.
    pub tick: Duration,
    /// Ticks without a heartbeat after which a member starts an election.
    pub election_ticks: u16,
    /// Ticks between two heartbeats. Fewer than `election_ticks`.
    pub heartbeat_ticks: u16,
    /// Lowest token that may be given.
    pub token_floor: FencingToken,
}

/// How members find each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiscoveryConfig {
    /// A fixed list, which contains this member.
    Static(Vec<PeerConfig>),
    /// host:port, in which `{i}` stands for the number of a member, from 0.
    Template(String),
    /// A DNS name that has the addresses of all members.
    Dns {
        /// The DNS name.
        host: String,
        port: u16,
    },
    /// A file, which is read again when it changes.
    File(PathBuf),
}

/// A member in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerConfig {
    pub name: Arc<str>,
    /// host:port. The host may be a name.
    pub address: String,
}

/// How members authenticate each other.
#[derive(Clone, Debug)]
pub enum PeerAuth {
    /// With a secret that all members know.
    Secret(WatchedFile<Secret>),
    /// With certificates of one authority.
    Tls(TlsFiles),
    /// Not at all, because of `--insecure-peers` or because there is only one member.
    None,
}

/// Paths of PEM files. They were valid at the start, and may be replaced later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificate of this member, with its chain.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// Certificate of the CA that has signed the certificates of all members.
    pub ca: PathBuf,
}

// === impl RaftConfig ===

impl RaftConfig {
    /// Shortest time without a heartbeat after which a member starts an election.
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        self.tick * u32::from(self.election_ticks)
    }

    /// Whether other members may connect.
    #[must_use]
    pub fn admits_peers(&self) -> bool {
        self.insecure_peers || !matches!(self.auth, PeerAuth::None)
    }

    /// Whether the group has only this member.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        matches!(&self.discovery, DiscoveryConfig::Static(peers) if peers.len() == 1)
    }
}

// === impl DiscoveryConfig ===

impl DiscoveryConfig {
    /// Whether every member is in the peer list, sooner or later.
    #[must_use]
    pub fn lists_everyone(&self) -> bool {
        matches!(self, Self::Static(_) | Self::Dns { .. })
    }
}

// === checks ===

/// Refuses flags that exclude each other, and returns the one that is set. A flag that is not set is `None`.
fn at_most_one<'f>(
    flags: &Flags<'_>,
    alternatives: &[Option<&'f str>],
) -> Result<Option<&'f str>, ConfigError> {
    let mut set_flags = alternatives.iter().flatten().copied();
    match (set_flags.next(), set_flags.next()) {
        (Some(first), Some(second)) => {
            Err(flags.error(second, format!("cannot be used together with --{first}")))
        }
        (only_flag, _) => Ok(only_flag),
    }
}

fn group_name(flags: &Flags<'_>) -> Result<Option<Arc<str>>, ConfigError> {
    match flags.args.group.as_deref() {
        None | Some("") => Ok(None),
        Some(name) if name.len() <= GROUP_NAME_BYTES_MAX => Ok(Some(name.into())),
        Some(name) => {
            let expected = format!("at most {GROUP_NAME_BYTES_MAX} bytes");
            Err(flags.invalid_value("group", name, expected))
        }
    }
}

/// Names the settings under which the bootstrap rules cannot rule out two leaders.
fn split_brain_warnings(flags: &Flags<'_>, discovery: &DiscoveryConfig) -> Vec<String> {
    let args = flags.args;
    let mut warnings = Vec::new();
    if matches!(discovery, DiscoveryConfig::Dns { .. }) {
        warnings.push(
            "--peers-dns prevents a split brain only if the name lists every running member: in Kubernetes, set \
             publishNotReadyAddresses and never force-delete pods, or use --backend kubernetes"
                .to_owned(),
        );
    }
    if args.follow_pods && args.ttl > AWAITED_TTL_MAX {
        let max = in_units(AWAITED_TTL_MAX);
        warnings.push(format!(
            "after all listed members have lost their data, a lease of more than {max} can overlap \
             with the first lease of the new group; lower --ttl, or keep --data-dir on a volume"
        ));
    }
    let has_peers = args.peers.len() != 1;
    if args.storage == Storage::Memory && has_peers && !args.follow_pods {
        warnings.push(
            "with --storage memory, a lease can overlap with the first lease of the new group after \
             all members have restarted together; use --storage disk, or set --follow-pods"
                .to_owned(),
        );
    }
    warnings
}

/// Refuses a data directory that no user can create, and warns of one that this user cannot write to: `check` may
/// run as another user than the member.
fn check_data_dir(flags: &Flags<'_>, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
    let directory = &flags.args.data_dir;
    if let Some(file) = management::file_in_place_of_dir(directory) {
        let expected = format!("a directory, and {} is a file", file.display());
        return Err(flags.invalid_value("data-dir", &directory.display().to_string(), expected));
    }
    if let Err(error) = management::ensure_writable(directory) {
        warnings.push(format!(
            "this user cannot write to the data directory {}: {error}",
            directory.display()
        ));
    }
    Ok(())
}

pub(super) fn config(
    flags: &Flags<'_>,
    id: &Arc<str>,
    warnings: &mut Vec<String>,
) -> Result<RaftConfig, ConfigError> {
    let args = flags.args;
    let (election_ticks, heartbeat_ticks) = ticks(flags)?;
    if args.min_voters > args.max_voters {
        let expected = format!("at most --max-voters ({})", args.max_voters);
        return Err(flags.invalid_value("min-voters", &args.min_voters.to_string(), expected));
    }
    if let Some(advertise) = &args.advertise {
        address(flags, "advertise", advertise)?;
    }
    let discovery = discovery(flags, id)?;
    let expect = match &discovery {
        DiscoveryConfig::Static(peers) => u16::try_from(peers.len()).ok(),
        _ => args.expect,
    };
    // `discovery` has checked that --expect is set if there is no list of members.
    let expect = expect.unwrap_or(1);
    if expect == 1 && !matches!(&discovery, DiscoveryConfig::Static(_)) {
        // Each member would create a group of its own.
        let expected = "at least 2; for a group of one, use --peers with this member alone";
        return Err(flags.invalid_value("expect", "1", expected));
    }
    if expect == 2 {
        warnings.push(
            "a group of two members cannot elect a leader when one of them fails; start a third \
             member, which may be a --witness"
                .to_owned(),
        );
    }
    if matches!(discovery, DiscoveryConfig::Dns { .. }) && !args.follow_pods {
        warnings.push(
            "members that leave the name of --peers-dns keep their votes, so a rolling update of a Deployment \
             leaves the group without a majority; in Kubernetes, set --follow-pods"
                .to_owned(),
        );
    }
    warnings.extend(split_brain_warnings(flags, &discovery));
    if args.storage == Storage::Disk {
        check_data_dir(flags, warnings)?;
    }
    let mut config = RaftConfig {
        listen: args.peer_listen,
        advertise: args.advertise.clone(),
        discovery,
        group_name: group_name(flags)?,
        expect,
        auth: PeerAuth::None,
        insecure_peers: args.insecure_peers,
        max_voters: args.max_voters,
        min_voters: args.min_voters,
        dead_after: args.dead_after,
        follows_pods: args.follow_pods,
        witness: args.witness,
        data_dir: (args.storage == Storage::Disk).then(|| args.data_dir.clone()),
        tick: args.tick,
        election_ticks,
        heartbeat_ticks,
        token_floor: FencingToken(args.token_floor),
    };
    let dead_after_min = 2 * config.election_timeout();
    if !args.dead_after.is_zero() && args.dead_after < dead_after_min {
        let expected = format!("0s, or at least {}", in_units(dead_after_min));
        return Err(flags.invalid_value("dead-after", &in_units(args.dead_after), expected));
    }
    config.auth = auth(flags, config.is_alone())?;
    Ok(config)
}

/// Returns the election timeout and the heartbeat interval, in ticks. Half of `--ttl` must be enough for an election,
/// and there are at least three heartbeats in that time. Flags that are not set get values for which this is true.
fn ticks(flags: &Flags<'_>) -> Result<(u16, u16), ConfigError> {
    let args = flags.args;
    if !(TICK_MIN..=TICK_MAX).contains(&args.tick) {
        let expected = format!("from {} to {}", in_units(TICK_MIN), in_units(TICK_MAX));
        return Err(flags.invalid_value("tick", &in_units(args.tick), expected));
    }

    let mut election = args.election_ticks;
    if !flags.is_set("election-ticks") {
        let longest = args.ttl.as_millis() / (2 * args.tick.as_millis());
        let longest = u16::try_from(longest).unwrap_or(u16::MAX);
        election = election.min(longest.max(ELECTION_TICKS_MIN));
    }
    let mut heartbeat = args.heartbeat_ticks;
    if !flags.is_set("heartbeat-ticks") {
        heartbeat = heartbeat.min(election / 3);
    }

    if heartbeat >= election {
        let expected = format!("fewer than --election-ticks ({election})");
        return Err(flags.invalid_value("heartbeat-ticks", &heartbeat.to_string(), expected));
    }
    Ok((election, heartbeat))
}

// === discovery ===

fn discovery(flags: &Flags<'_>, id: &Arc<str>) -> Result<DiscoveryConfig, ConfigError> {
    let args = flags.args;
    let sources = [
        (!args.peers.is_empty()).then_some("peers"),
        args.peers_template.as_ref().and(Some("peers-template")),
        args.peers_dns.as_ref().and(Some("peers-dns")),
        args.peers_file.as_ref().and(Some("peers-file")),
    ];
    if at_most_one(flags, &sources)?.is_none() {
        let message = "the members are unknown: set --peers, --peers-template, --peers-dns or \
                       --peers-file, or, for a lone sidecar, --id a --peers a=localhost:4041";
        return Err(flags.error("peers", message));
    }
    let require_expect = |flag: &str| match args.expect {
        Some(_) => Ok(()),
        None => Err(flags.error(flag, "needs --expect, the number of members at the start")),
    };
    if let Some(template) = &args.peers_template {
        require_expect("peers-template")?;
        if template.matches("{i}").count() != 1 {
            let expected = "host:port with one {i} for the number of the member";
            return Err(flags.invalid_value("peers-template", template, expected));
        }
        address(flags, "peers-template", &template.replace("{i}", "0"))?;
        return Ok(DiscoveryConfig::Template(template.clone()));
    }
    if let Some(dns) = &args.peers_dns {
        require_expect("peers-dns")?;
        let (host, port) = address(flags, "peers-dns", dns)?;
        return Ok(DiscoveryConfig::Dns { host, port });
    }
    if let Some(file) = &args.peers_file {
        require_expect("peers-file")?;
        return Ok(DiscoveryConfig::File(file.clone()));
    }
    static_peers(flags, id).map(DiscoveryConfig::Static)
}

/// The members of `--peers`.
fn static_peers(flags: &Flags<'_>, id: &Arc<str>) -> Result<Vec<PeerConfig>, ConfigError> {
    let mut peers: Vec<PeerConfig> = Vec::new();
    for text in &flags.args.peers {
        let Some((name_text, peer_address)) = text.trim().split_once('=') else {
            return Err(flags.invalid_value("peers", text, "NAME=HOST:PORT"));
        };
        let name = name(flags, "peers", name_text)?;
        address(flags, "peers", peer_address)?;
        if peers
            .iter()
            .any(|peer| peer.name == name || peer.address == peer_address)
        {
            return Err(flags.invalid_value("peers", text, "each name and each address once"));
        }
        peers.push(PeerConfig {
            name,
            address: peer_address.to_owned(),
        });
    }
    if peers.len() > PEERS_MAX {
        let expected = format!("at most {PEERS_MAX} members");
        return Err(flags.invalid_value("peers", &peers.len().to_string(), expected));
    }
    if !peers.iter().any(|peer| peer.name == *id) {
        let message = format!(
            "the list does not contain this member, {id}; add it, or set --id to a name in the list"
        );
        return Err(flags.error("peers", message));
    }
    match flags.args.expect {
        Some(expect) if usize::from(expect) != peers.len() => {
            let expected = format!(
                "{}, the number of members in --peers; --expect can be left out",
                peers.len()
            );
            Err(flags.invalid_value("expect", &expect.to_string(), expected))
        }
        _ => Ok(peers),
    }
}

/// Checks an address to which other members connect.
fn address(flags: &Flags<'_>, flag: &str, text: &str) -> Result<(String, u16), ConfigError> {
    match host_port(text) {
        Some((host, port)) if port > 0 => Ok((host.to_owned(), port)),
        _ => Err(flags.invalid_value(flag, text, "host:port, with an IPv6 address in brackets")),
    }
}

// === authentication ===

fn auth(flags: &Flags<'_>, is_alone: bool) -> Result<PeerAuth, ConfigError> {
    let args = flags.args;
    let tls_flags = [
        args.peer_cert.as_ref().and(Some("peer-cert")),
        args.peer_key.as_ref().and(Some("peer-key")),
        args.peer_ca.as_ref().and(Some("peer-ca")),
    ];
    let first_tls_flag = tls_flags.into_iter().flatten().next();
    let methods = [
        args.peer_secret_file.as_ref().and(Some("peer-secret-file")),
        first_tls_flag,
        args.insecure_peers.then_some("insecure-peers"),
    ];
    at_most_one(flags, &methods)?;
    if let Some(path) = &args.peer_secret_file {
        return files::watched_secret(flags, "peer-secret-file", path).map(PeerAuth::Secret);
    }
    if let Some(first_tls_flag) = first_tls_flag {
        let (Some(cert), Some(key), Some(ca)) = (&args.peer_cert, &args.peer_key, &args.peer_ca)
        else {
            let message = "--peer-cert, --peer-key and --peer-ca must be set together";
            return Err(flags.error(first_tls_flag, message));
        };
        for (flag, path) in [("peer-cert", cert), ("peer-key", key), ("peer-ca", ca)] {
            files::pem(flags, flag, path)?;
        }
        return Ok(PeerAuth::Tls(TlsFiles {
            cert: cert.clone(),
            key: key.clone(),
            ca: ca.clone(),
        }));
    }
    if is_alone || args.insecure_peers {
        return Ok(PeerAuth::None);
    }
    let message = "members must authenticate each other: set --peer-secret-file, or --peer-cert, \
                   --peer-key and --peer-ca; in a network that you trust, --insecure-peers lets \
                   every process join";
    Err(flags.error("peer-secret-file", message))
}

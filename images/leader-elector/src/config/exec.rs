//! The configuration of the subcommands `exec` and `probe`.

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use jiff::tz::TimeZone;
use management::{ConfigError, Environment, Loaded, Location, Secret, WatchedFile, volumes};

use super::ping::PingConfig;
use super::{Args, ExecArgs, Flags, ProbeArgs, TTL_MAX, TTL_MIN, files, in_units, values};
use crate::agent::{ExecMetadata, JobIdentity};
use crate::schedule::Schedule;

/// The settings that have no effect with `--lock`. Ignoring them would let several hosts run one job, or let two jobs
/// block each other.
const SIDECAR_FLAGS: [&str; 5] = ["election", "http", "http-token-file", "id", "ttl"];
/// Marks a URL of `probe` that stands for the pod's address. An older binary, which the user of a newer chart may have
/// pinned, ignores a fragment, but would reject a flag.
const POD_IP_FRAGMENT: &str = "pod-ip";
/// The kubelet does not expand the pod's address in the command of a probe, so it comes from this variable.
const POD_IP_VARIABLE: &str = "LEADER_POD_IP";

/// The configuration of `leader-elector exec`.
#[derive(Clone, Debug)]
pub(crate) struct ExecConfig {
    /// The program and its arguments.
    pub(crate) command: Vec<OsString>,
    /// The variable `PATH`, in which the program is looked up.
    pub(crate) search_path: Option<OsString>,
    /// When the command runs. Without a schedule, it runs for as long as this instance leads.
    pub(crate) schedule: Option<Schedule>,
    pub(crate) arbiter: ArbiterConfig,
    /// Time between `SIGTERM` and `SIGKILL`. The default depends on the time to live.
    pub(crate) kill_after: Option<Duration>,
    /// How long a scheduled run may outlast a request to stop. Only the user knows the container's grace period, so
    /// there is no default.
    pub(crate) grace: Option<Duration>,
    /// Whether this process exits when the lease is lost.
    pub(crate) exit_on_loss: bool,
    pub(crate) state_file: Option<PathBuf>,
    /// Present if each scheduled run is reported to a URL.
    pub(crate) ping: Option<PingConfig>,
}

/// What decides which instance leads.
#[derive(Clone, Debug)]
pub(crate) enum ArbiterConfig {
    Sidecar(Box<SidecarConfig>),
    /// The lock on this directory.
    Lock(PathBuf),
}

/// How `exec` requests a lease.
#[derive(Clone, Debug)]
pub(crate) struct SidecarConfig {
    /// Address of the sidecar's API as host:port.
    pub(crate) address: String,
    /// Bearer token for the sidecar's API.
    pub(crate) token: Option<WatchedFile<Secret>>,
    /// Name of the election. The default is the sidecar's first one.
    pub(crate) election: Option<String>,
    /// Name of the candidate. The default is the sidecar's.
    pub(crate) holder: Option<String>,
    /// Describes this instance to the sidecar and to the other candidates.
    pub(crate) metadata: ExecMetadata,
    /// Time to live of the lease. The default is the sidecar's.
    pub(crate) ttl: Option<Duration>,
}

// === impl ProbeArgs ===

impl ProbeArgs {
    /// The pod's address, if `--url` asks for it.
    pub(crate) fn pod_ip(&self, env: &dyn Environment) -> anyhow::Result<Option<IpAddr>> {
        if self.url.as_ref().and_then(reqwest::Url::fragment) != Some(POD_IP_FRAGMENT) {
            return Ok(None);
        }
        let text = env.get(POD_IP_VARIABLE).unwrap_or_default();
        text.parse().map(Some).with_context(|| {
            format!("--url ends with #{POD_IP_FRAGMENT}, but {POD_IP_VARIABLE} is {text:?}; set it from the field status.podIP")
        })
    }
}

// === impl ExecConfig ===

impl ExecConfig {
    /// Checks the flags of the image and those of the subcommand.
    pub(crate) fn load(
        loaded: &Loaded<Args>,
        exec_args: &ExecArgs,
        env: &dyn Environment,
    ) -> Result<Self, ConfigError> {
        let flags = Flags {
            args: &loaded.args,
            effective: &loaded.effective,
        };
        let schedule = match &exec_args.schedule {
            Some(text) => Some(schedule(text, env)?),
            None => None,
        };

        let arbiter = match &exec_args.lock {
            Some(dir) => {
                refuse_sidecar_flags(&flags)?;
                refuse_private_dir(dir)?;
                ArbiterConfig::Lock(dir.clone())
            }
            None => {
                let sidecar = SidecarConfig::load(&flags, exec_args, schedule.as_ref(), env)?;
                ArbiterConfig::Sidecar(Box::new(sidecar))
            }
        };

        Ok(Self {
            command: exec_args.command.clone(),
            search_path: env.get("PATH").map(OsString::from),
            schedule,
            arbiter,
            kill_after: exec_args.kill_after,
            grace: loaded.shared.is_grace_set.then_some(loaded.shared.grace),
            exit_on_loss: exec_args.exit_on_loss,
            state_file: exec_args.state_file.clone(),
            ping: PingConfig::load(exec_args, env)?,
        })
    }

    /// Present with a schedule.
    pub(crate) fn job(&self) -> Option<JobIdentity> {
        Some(JobIdentity::new(self.schedule.as_ref()?, &self.command))
    }
}

fn schedule(text: &str, env: &dyn Environment) -> Result<Schedule, ConfigError> {
    let zone = match (TimeZone::try_system(), env.get("TZ")) {
        (Ok(zone), _) => zone,
        // Like the C library, a container without /etc/localtime uses UTC.
        (Err(_), None) => TimeZone::UTC,
        (Err(_), Some(name)) => {
            let location = Location::Variable("TZ".to_owned());
            let expected = "a time zone such as Europe/Berlin or UTC";
            return Err(ConfigError::new(location, None, &name, expected));
        }
    };
    Schedule::parse(text, zone).map_err(|expected| {
        let location = Location::Flag("schedule".to_owned());
        ConfigError::new(location, None, text, expected.to_string())
    })
}

/// Each replica would lock its own directory, and run the command.
fn refuse_private_dir(dir: &Path) -> Result<(), ConfigError> {
    match volumes::private_place(dir).filter(|_| dir.is_dir()) {
        Some(place) => Err(ConfigError::message(
            Location::Flag("lock".to_owned()),
            format!(
                "{} is {place}, so each container would run the command; mount a named volume there",
                dir.display()
            ),
        )),
        None => Ok(()),
    }
}

fn refuse_sidecar_flags(flags: &Flags<'_>) -> Result<(), ConfigError> {
    match SIDECAR_FLAGS.into_iter().find(|flag| flags.is_set(flag)) {
        Some(flag) => Err(flags.error(
            flag,
            "this setting needs a sidecar, but --lock uses none; remove one of the two, and with --lock give \
             each job its own directory",
        )),
        None => Ok(()),
    }
}

// === impl SidecarConfig ===

impl SidecarConfig {
    fn load(
        flags: &Flags<'_>,
        exec_args: &ExecArgs,
        schedule: Option<&Schedule>,
        env: &dyn Environment,
    ) -> Result<Self, ConfigError> {
        let args = flags.args;
        let (mut address, _) = values::api_address(flags)?;
        if address.starts_with(':') {
            // An IPv6-only pod has this address too, whereas a container without IPv6 lacks `::1`.
            address.insert_str(0, "127.0.0.1");
        }
        let token = match &args.http_token_file {
            Some(path) => Some(files::watched_secret(flags, "http-token-file", path)?),
            None => None,
        };

        let elections = values::elections(flags)?;
        let election = elections.first().filter(|_| flags.is_set("election"));
        let holder = match args.id {
            Some(_) => Some(values::id(flags, env)?.to_string()),
            None => None,
        };

        let ttl = flags.is_set("ttl").then_some(args.ttl);
        if !(TTL_MIN..=TTL_MAX).contains(&args.ttl) {
            let expected = format!("from {} to {}", in_units(TTL_MIN), in_units(TTL_MAX));
            return Err(flags.invalid_value("ttl", &in_units(args.ttl), expected));
        }
        if let Some(kill_after) = exec_args.kill_after
            && let Some(ttl) = ttl
            && kill_after > ttl / 2
        {
            let location = Location::Flag("kill-after".to_owned());
            let expected = format!("at most {}, which is half of --ttl", in_units(ttl / 2));
            let found = in_units(kill_after);
            return Err(ConfigError::new(location, None, &found, expected));
        }

        let metadata = ExecMetadata {
            exec_container: values::pod_name(env),
            exec_job: schedule.map(|schedule| JobIdentity::new(schedule, &exec_args.command)),
        };
        Ok(Self {
            address,
            token,
            election: election.map(ToString::to_string),
            holder,
            metadata,
            ttl,
        })
    }
}

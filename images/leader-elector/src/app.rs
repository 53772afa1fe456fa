//! Starts the parts of the process, connects them and stops them.

mod group;
mod offline;
mod status;
mod work;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use management::settings::ProcessEnvironment;
use management::{
    Builder, Chart, Critical, Invocation, Listener, LoadError, Loaded, PodReadiness, Subcommand,
    Unhealthy, docs,
};
use processes::own_binary;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::IMAGE;
use crate::agent::Agent;
use crate::api::{self, Api, ApiConfig};
use crate::backend::Backend;
use crate::backend::etcd::Etcd;
use crate::backend::kubernetes::Kubernetes;
use crate::backend::single::Single;
use crate::campaign;
use crate::config::{self, Args, BackendConfig, Config, ExecConfig, OwnCommand};
use crate::exec::{self, EarlySignal, supervisor};
use crate::leader_label::LeaderLabel;
use crate::metrics::{self, Parts};
use group::Group;
use work::Work;

/// The charts of the web UI on the admin port.
const CHARTS: &[Chart] = &[
    Chart::new("Leases held", "leader_elector_leases_held"),
    Chart::new("Renewals", "leader_elector_renewals_total"),
    Chart::new("Requests", "leader_elector_api_requests_total"),
    Chart::new("Quorum", "leader_elector_ready"),
];

/// The charts that are red while leases are lost.
const ERROR_CHARTS: &[Chart] = &[Chart::new("Leases lost", "leader_elector_losses_total")];

/// The response to `ctl state`.
const WHY_NO_SAVED_STATE: &str = "leader-elector has no state to save: every change is on disk before \
    it is confirmed (unless leases are kept in memory only), and restoring a backup would reuse fencing tokens; \
    start a member that has lost its disk with an empty data directory, and it \
    receives the state from the other members";

/// The place where leases are stored, before it is started.
enum LeaseStore {
    Group(Box<Group>),
    Single(Arc<Single>),
    /// A backend that has already started its own tasks.
    Remote,
}

/// Entry point of the binary.
pub fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let [first, command @ ..] = arguments.as_slice()
        && first == processes::supervisor::NAME
    {
        return supervisor::main(command);
    }

    let early_signal = EarlySignal::default();
    management::main(
        &IMAGE,
        || load(&early_signal),
        |loaded| dispatch(&loaded, &early_signal),
    )
}

/// Reads the configuration. `management` holds back the signals of PID 1 only until this returns.
fn load(early_signal: &EarlySignal) -> Result<Invocation<Args>, LoadError> {
    let invocation = config::load()?;
    if let Invocation::Program(loaded) = &invocation
        && matches!(&loaded.subcommand, Subcommand::Own(OwnCommand::Exec(_)))
    {
        early_signal.catch();
    }
    Ok(invocation)
}

fn dispatch(loaded: &Loaded<Args>, early_signal: &EarlySignal) -> anyhow::Result<ExitCode> {
    match &loaded.subcommand {
        Subcommand::Run => run(loaded, sidecar_config(loaded)?),
        Subcommand::Check(_) => offline::summarize(loaded, &sidecar_config(loaded)?),
        Subcommand::Own(OwnCommand::Probe(args)) => Ok(exec::probe::main(args)),
        Subcommand::Own(OwnCommand::Exec(args)) => {
            let config = ExecConfig::load(loaded, args, &ProcessEnvironment)?;
            exec::main(&config, &loaded.shared, early_signal)
        }
        Subcommand::Own(OwnCommand::Install(args)) => install(&args.directory),
        Subcommand::Own(OwnCommand::Docs(args)) => write_docs(args),
    }
}

/// Validates the configuration of the sidecar, and the files that it names.
fn sidecar_config(loaded: &Loaded<Args>) -> anyhow::Result<Config> {
    let config = Config::load(&loaded.args, &loaded.effective, &ProcessEnvironment)?;
    offline::check_files(&config)?;
    Ok(config)
}

/// Copies this binary into a directory, and prints the path of the copy.
fn install(directory: &Path) -> anyhow::Result<ExitCode> {
    let path = own_binary::install(IMAGE.name, directory)?;
    writeln!(std::io::stdout(), "{}", path.display())?;
    Ok(ExitCode::SUCCESS)
}

fn write_docs(args: &docs::DocsArgs) -> anyhow::Result<ExitCode> {
    docs::run(args, |text| {
        let text = docs::reference_page(
            text,
            &IMAGE,
            &config::command(),
            &api::admin::endpoints(),
            &metrics::declared(),
        )?;
        docs::splice(&text, "calls", &api::table::markdown())
    })
}

/// Serves until the process gets a stop request.
fn run(loaded: &Loaded<Args>, config: Config) -> anyhow::Result<ExitCode> {
    let handle = Builder::new(IMAGE, &loaded.shared)?
        .effective(loaded.effective.clone())
        .start()?;
    for warning in &config.warnings {
        warn!(warning, "configuration");
    }
    let runtime = handle.start_runtime("io", None)?;
    let _guard = runtime.enter();
    let (lease_store, backend) = runtime.block_on(bind_backend(&config))?;
    let group = match &lease_store {
        LeaseStore::Group(group) => Some(group),
        _ => None,
    };
    let listener = Listener::bind("api", &config.api.listen, api::CONNECTIONS_MAX)?;
    handle.add_listener(&listener);
    let listener = Arc::new(listener);
    let http = listener.addr();
    let agent = Agent::new(Arc::clone(&backend), config.agent.clone());
    let agent_of_check = Arc::clone(&agent);
    handle.set_liveness(move || agent_of_check.liveness());
    let handle_of_check = handle.clone();
    let api_config = ApiConfig {
        token: config.api.token.clone(),
        loopback: http.ip().is_loopback(),
        is_automatic: config.campaign.is_some(),
        names_only: config.api.names_only,
        ready_needs_quorum: config.api.ready_needs_quorum,
        live: Arc::new(move || handle_of_check.live()),
        ..ApiConfig::default()
    };
    let api = Api::new(Arc::clone(&agent), api_config);

    let second = Duration::from_secs(1);
    let parts = Arc::new(Parts {
        agent: Arc::clone(&agent),
        api: Arc::clone(&api),
        http: http.to_string(),
        group: group.map(|group| group.parts()),
    });
    let work = Arc::new(Work {
        agent: Arc::clone(&agent),
        api: Arc::clone(&api),
        member: group.map(|group| group.member()),
        states: handle.states(),
        stop_begun: CancellationToken::new(),
    });
    handle.set_network(Arc::<Parts>::clone(&parts));
    handle.set_metrics(move |families| metrics::read(&parts, families));
    handle.set_charts(CHARTS);
    handle.set_error_charts(ERROR_CHARTS);
    status::add_to(&handle, Arc::clone(&agent), Arc::clone(&api));
    if let BackendConfig::Raft(raft) = &config.backend
        && let Some(group) = group
    {
        group.add_status(&handle, raft);
    }
    handle.without_saved_state(WHY_NO_SAVED_STATE);
    let backend_of_check = Arc::clone(&backend);
    let critical = if config.api.ready_needs_quorum {
        Critical::Yes
    } else {
        Critical::No
    };
    handle.check("quorum", critical, second / 4, second, move || {
        std::future::ready(backend_of_check.ready().map_err(Unhealthy::new))
    });
    let label_obstacle =
        (config.label).map(|label| LeaderLabel::start(&handle, Arc::clone(&agent), label));
    if !config.api.ready_needs_quorum {
        let backend = Arc::clone(&backend);
        let rollout_gate = group.and_then(|group| group.rollout_gate());
        handle.set_pod_readiness(move || {
            let obstacle = backend
                .access_obstacle()
                .or_else(|| label_obstacle.as_ref()?());
            match (obstacle, &rollout_gate) {
                (Some(reason), _) => PodReadiness::Waiting(reason),
                (None, Some(raft)) => raft.pod_readiness(),
                (None, None) => PodReadiness::Ready,
            }
        });
    }
    api::admin::add_to(&handle, Arc::clone(&agent), runtime.clone());
    info!(%http, backend = backend.name(), id = &*config.agent.id, "listening");

    match lease_store {
        LeaseStore::Group(group) => group.start(&handle)?,
        LeaseStore::Single(single) => drop(handle.spawn("expiry", single.run())),
        LeaseStore::Remote => {}
    }
    handle.spawn("agent", Arc::clone(&agent).run());
    handle.spawn("api", api.serve(Arc::clone(&listener)));
    handle.spawn("api port", Arc::clone(&work).close_at_end(listener));
    if let Some(config) = config.campaign {
        handle.spawn("campaign", campaign::run(Arc::clone(&agent), config));
    }
    handle.spawn("state", Arc::clone(&work).follow_states());
    handle.set_ready(true);
    Ok(handle.run(work).into())
}

async fn bind_backend(config: &Config) -> anyhow::Result<(LeaseStore, Arc<dyn Backend>)> {
    let id = Arc::clone(&config.agent.id);
    Ok(match &config.backend {
        BackendConfig::Raft(raft) => {
            let group = Group::bind(config, raft).await?;
            let backend = group.backend();
            (LeaseStore::Group(Box::new(group)), backend)
        }
        BackendConfig::Single { token_floor } => {
            let base = raft_leases::token_base().max(*token_floor);
            let single = Single::new(id, base);
            (LeaseStore::Single(Arc::clone(&single)), single)
        }
        BackendConfig::Etcd(etcd) => (LeaseStore::Remote, Arc::new(Etcd::start(etcd, id)?)),
        BackendConfig::Kubernetes(kubernetes) => {
            let default = Arc::clone(&config.agent.elections[0]);
            let backend = Kubernetes::start(kubernetes, id, default)?;
            (LeaseStore::Remote, Arc::new(backend))
        }
    })
}

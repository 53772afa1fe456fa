//! Starts the parts of the process, connects them and stops them.

mod group;
mod offline;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use management::settings::ProcessEnvironment;
use management::{Builder, Critical, Drain, Listener, Load, Loaded, State, Subcommand, docs};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::IMAGE;
use crate::agent::Agent;
use crate::api::{self, Api, ApiConfig};
use crate::backend::Backend;
use crate::backend::etcd::Etcd;
use crate::backend::kubernetes::Kubernetes;
use crate::backend::single::Single;
use crate::campaign;
use crate::config::{self, Args, BackendConfig, Config};
use crate::driver::Input;
use crate::metrics::{self, Parts};
use group::Group;

/// The place where leases are stored, before it is started.
enum LeaseStore {
    Group(Box<Group>),
    Single(Arc<Single>),
    /// A backend that has already started its own tasks.
    Remote,
}

/// The whole program.
pub fn main() -> ExitCode {
    management::main(&IMAGE, config::load, |loaded| dispatch(&loaded))
}

fn dispatch(loaded: &Loaded<Args>) -> anyhow::Result<ExitCode> {
    if let Subcommand::Other(_, matches) = &loaded.subcommand {
        return docs::run(matches, |text| {
            let text = docs::readme(
                text,
                &IMAGE,
                &config::command(),
                &api::admin::endpoints(),
                &metrics::all(),
            )?;
            docs::splice(&text, "calls", &api::route::table())
        });
    }
    let config = Config::new(&loaded.args, &loaded.effective, &ProcessEnvironment)?;
    offline::check_files(&config.backend)?;
    match loaded.subcommand {
        Subcommand::Check(_) => offline::summarize(loaded, &config),
        _ => run(loaded, config),
    }
}

/// Serves until the process is asked to stop.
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
        LeaseStore::Group(group) => Some(group.parts()),
        _ => None,
    };
    let listener = Listener::bind("api", &config.api.listen, api::CONNECTIONS_MAX)?;
    handle.add_listener(&listener);
    let http = listener.addr();
    let agent = Agent::new(Arc::clone(&backend), config.agent.clone());
    let agent_of_check = Arc::clone(&agent);
    handle.set_liveness(move || agent_of_check.liveness());
    let handle_of_check = handle.clone();
    let api_config = ApiConfig {
        token: config.api.token.clone(),
        loopback: http.ip().is_loopback(),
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
        group,
    });
    let parts_of_metrics = Arc::clone(&parts);
    handle.set_metrics(move |all| parts_of_metrics.read(all));
    handle.set_network(Arc::<Parts>::clone(&parts));
    let backend_of_check = Arc::clone(&backend);
    let critical = if config.api.ready_needs_quorum {
        Critical::Yes
    } else {
        Critical::No
    };
    handle.check("quorum", critical, second / 4, second, move || {
        std::future::ready(backend_of_check.ready())
    });
    api::admin::add_to(&handle, Arc::clone(&agent), runtime.clone());
    info!(%http, backend = backend.name(), id = &*config.agent.id, "listening");

    match lease_store {
        LeaseStore::Group(group) => group.start(&handle)?,
        LeaseStore::Single(single) => drop(handle.spawn("expiry", single.run())),
        LeaseStore::Remote => {}
    }
    handle.spawn("agent", Arc::clone(&agent).run());
    handle.spawn("api", api.serve(listener));
    if let Some(config) = config.campaign {
        handle.spawn("campaign", campaign::run(Arc::clone(&agent), config));
    }
    handle.spawn("state", follow(handle.states(), agent));
    handle.set_ready(true);
    Ok(handle.run(parts).into())
}

/// Gives up all leases as soon as the process is asked to stop, without waiting for `--pre-drain`.
/// Allows leases again if the stop is cancelled.
async fn follow(mut states: watch::Receiver<State>, agent: Arc<Agent>) {
    loop {
        match *states.borrow_and_update() {
            State::Draining if !agent.is_stopping() => agent.stop(),
            State::Starting | State::Running if agent.is_stopping() => agent.resume(),
            _ => {}
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

async fn bind_backend(config: &Config) -> anyhow::Result<(LeaseStore, Arc<dyn Backend>)> {
    Ok(match &config.backend {
        BackendConfig::Raft(raft) => {
            let group = Group::bind(config, raft).await?;
            let backend = group.backend();
            (LeaseStore::Group(Box::new(group)), backend)
        }
        BackendConfig::Single { token_floor } => {
            let base = raft_leases::token_base().max(*token_floor);
            let single = Single::new(Arc::clone(&config.agent.id), base);
            (LeaseStore::Single(Arc::clone(&single)), single)
        }
        BackendConfig::Etcd(etcd) => (
            LeaseStore::Remote,
            Arc::new(Etcd::start(etcd, Arc::clone(&config.agent.id))?),
        ),
        BackendConfig::Kubernetes(kubernetes) => {
            let id = Arc::clone(&config.agent.id);
            let default = Arc::clone(&config.agent.elections[0]);
            (
                LeaseStore::Remote,
                Arc::new(Kubernetes::start(kubernetes, id, default)?),
            )
        }
    })
}

// === impl Parts ===

impl Drain for Parts {
    fn load(&self) -> Load {
        let taken = self.api.counters().requests.load(Ordering::Relaxed);
        Load {
            in_flight: self.agent.in_flight(),
            taken,
        }
    }

    fn stop_accepting(&self) {
        self.agent.stop();
        if let Some(group) = &self.group {
            // The Raft leader hands over the leadership of the group. If this input is lost, the members elect
            // a new leader.
            let _ = group.mailbox.send(Input::TransferLeadership);
        }
    }

    fn undrain(&self) -> Result<(), String> {
        self.agent.resume();
        Ok(())
    }
}

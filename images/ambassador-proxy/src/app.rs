//! Starts the parts of the process, connects them and stops them.

mod background;
mod offline;
mod status;
mod work;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use management::settings::Source;
use management::{
    Builder, Critical, Handle, Listener, LoadError, Loaded, Location, ReloadOn, Signal, Subcommand,
    Unhealthy,
};
use tracing::{info, warn};

use crate::IMAGE;
use crate::config::args::{self, Args};
use crate::config::subcommands::OwnCommand;
use crate::config::{self, Origin, Pools};
use crate::reload::{reload, report_findings};
use crate::stats_port::StatsPort;
use crate::worker::{Command, Worker};
use crate::workers::{ServedPool, Workers};
use crate::{addresses, discovery, docs, health_check, metrics};

/// How long the workers may still send replies after the graceful shutdown, before the process exits.
const LAST_REPLIES_MAX: Duration = management::CLEANUP_TIME;

/// Maximum number of connections to the statistics port. A further one replaces the one that has been idle for longest.
const STATISTICS_CONNECTIONS_MAX: usize = 64;

/// The response to `ctl state`.
const NO_SAVED_STATE: &str = "ambassador-proxy keeps no data, so it has no state to save; all keys are on \
    the Redis or memcached servers, so back up those servers instead";

/// Runs the process. `main.rs` only calls this function.
pub fn main() -> ExitCode {
    // `-t` prints the path of an invalid file in the words of nutcracker.
    let mut invalid_file = None;
    let load = || {
        config::load().inspect_err(|error| {
            if args::tests_conf() {
                management::pod::memory::run_as_command();
            }
            if let LoadError::Config(error) = error
                && let Location::File(path, _) = error.location()
            {
                invalid_file = Some(path.clone());
            }
        })
    };
    let code = management::main(&IMAGE, load, dispatch);
    match invalid_file {
        Some(path) if args::tests_conf() => offline::test_conf_failed(&path),
        _ => code,
    }
}

/// Runs the command given on the command line.
fn dispatch(mut loaded: Loaded<Args>) -> anyhow::Result<ExitCode> {
    if loaded.args.version || loaded.args.describe_stats {
        return offline::describe(&loaded.args);
    }
    if loaded.args.test_conf {
        management::pod::memory::run_as_command();
    }
    match &loaded.subcommand {
        Subcommand::Run => {
            let origin = Origin::of(&loaded)?;
            let file = origin.read()?;
            if let Origin::Arguments(_) = origin {
                loaded.shared.config = None;
            }
            if loaded.args.test_conf {
                offline::test_conf(origin.path())
            } else if loaded.args.daemonize && !loaded.args.background {
                background::start(loaded.args.pid_file.as_deref())
            } else {
                run(loaded, file.pools)
            }
        }
        Subcommand::Check(_) => offline::check(&Origin::of(&loaded)?),
        Subcommand::Own(OwnCommand::Locate(args)) => {
            offline::locate(args, &Origin::of(&loaded)?.read()?)
        }
        Subcommand::Own(OwnCommand::Docs(args)) => management::docs::run(args, docs::splice_all),
    }
}

/// Serves the pools until a signal or a request stops the process.
fn run(loaded: Loaded<Args>, pools: Pools) -> anyhow::Result<ExitCode> {
    let Loaded {
        args,
        mut shared,
        effective,
        ..
    } = loaded;
    let is_set = |name: &str| {
        effective
            .get(name)
            .is_some_and(|value| value.source != Source::Default)
    };
    if is_set("verbose") && !is_set("log") {
        args.log_filter().clone_into(&mut shared.log);
    }
    let mut builder = Builder::new(IMAGE, &shared)?.effective(effective);
    if let Some(output) = &args.output {
        builder = builder.log_file(output)?;
    }
    let handle = builder.start()?;
    report_findings(&pools);
    warn_of_high_memory_limit(args.memory_max);
    let (runtime, timer_origin) = handle.start_runtime_with_origin("io", None)?;
    let pools = runtime.block_on(discovery::prepare(pools, &[]));
    let resolved_names = runtime.block_on(addresses::resolve_new_names(&pools));

    let memory_max = usize::try_from(args.memory_max).unwrap_or(usize::MAX);
    let (workers, threads) = Workers::bind(args.worker_count(), memory_max, pools, |index| {
        let heartbeat = handle.heartbeat(&format!("worker-{index}"));
        Box::new(move || heartbeat.beat())
    })?;
    drop(resolved_names);
    if args.close_busy_clients {
        workers.broadcast(|| Command::CloseBusyClients);
    }
    let workers = Arc::new(workers);
    let statistics = bind_statistics(&args, &workers, &handle)?;
    connect_management(&handle, &workers);
    log_pools(&workers);
    let threads = start_workers(&handle, &runtime, threads)?;

    // The following tasks run on `runtime`, so that they never delay the requests of clients.
    let _entered = runtime.enter();
    reload_on_changes(&handle, &workers, &args);
    let lookups = addresses::run(Arc::clone(&workers), args.dns_interval);
    handle.spawn("addresses", lookups);
    handle.spawn("discovery", discovery::run(Arc::clone(&workers)));
    let checks = health_check::run(Arc::clone(&workers), timer_origin);
    handle.spawn("health-check", checks);
    if let Some(statistics) = statistics {
        handle.spawn("statistics", statistics.run());
    }
    background::notify_parent(&args)?;
    handle.set_ready(true);
    let reason = handle.run(workers);
    wait_for_last_replies(threads);
    if let Some(pid_file) = &args.pid_file {
        // The file may have been deleted already.
        let _ = std::fs::remove_file(pid_file);
    }
    Ok(ExitCode::from(reason.code()))
}

/// Warns if the container has too little memory for `--memory-max`. Buffers can take twice as much as their content.
fn warn_of_high_memory_limit(memory_max: u64) {
    let container_bytes = management::memory_bytes();
    if memory_max > container_bytes / 2 {
        warn!(
            memory_max,
            container_bytes,
            "--memory-max is more than half of the container's memory, so the kernel may kill the proxy \
             under load; lower the flag or leave it out"
        );
    }
}

/// Gives the management interface the metrics, the health check and the description of the pools.
fn connect_management(handle: &Handle, workers: &Arc<Workers>) {
    let source = Arc::clone(workers);
    handle.set_metrics(move |families| {
        let pools = source.pools();
        metrics::read(&pools, source.handles(), families);
    });
    handle.set_charts(&metrics::CHARTS);
    handle.set_error_charts(&metrics::ERROR_CHARTS);
    let source = Arc::clone(workers);
    handle.add_status(move |facts| {
        let now = source.now().convert();
        status::describe(&source.pools(), now, facts);
    });
    handle.set_network(Arc::<Workers>::clone(workers));
    handle.without_saved_state(NO_SAVED_STATE);

    let source = Arc::clone(workers);
    let second = Duration::from_secs(1);
    handle.set_remedy(
        "servers",
        "check the server, and its address and password in the pool",
    );
    handle.check("servers", Critical::No, second, second, move || {
        std::future::ready(check_servers(&source))
    });

    let source = Arc::clone(workers);
    handle.show("pools", move || {
        source.pools().iter().map(pool_json).collect()
    });
    // Without a handler, this signal would terminate the process.
    handle.on_signal(Signal::Usr2, || {});
}

/// Loads the configuration file again when it changes, and on a signal or a reload request.
fn reload_on_changes(handle: &Handle, workers: &Arc<Workers>, args: &Args) {
    let workers = Arc::clone(workers);
    let moved_max = args.reload_moved_max;
    let triggers = ReloadOn {
        signal: Signal::Usr1,
        ..ReloadOn::default()
    };
    handle.on_reload(triggers, config::load, move |loaded, force| {
        let moved_max = if force { 1.0 } else { moved_max };
        reload(Arc::clone(&workers), loaded, moved_max)
    });
}

/// Describes a pool for `/mgmt/v1/config`.
fn pool_json(pool: &ServedPool) -> serde_json::Value {
    let conf = &pool.conf;
    serde_json::json!({
        "name": conf.name,
        "listen": conf.listen.to_string(),
        "protocol": conf.protocol.to_string(),
        "servers": conf.servers.iter().map(|server| &server.label).collect::<Vec<_>>(),
    })
}

/// Health check `servers`: each pool must have a server that gets requests, and know its primaries. All servers that
/// get requests must work and accept the login of their pool.
fn check_servers(workers: &Workers) -> Result<(), Unhealthy> {
    for pool in workers.pools() {
        let name = &pool.conf.name;
        if let Some(error) = pool.source.discovery_error() {
            return Err(Unhealthy::new(format!(
                "failed to discover the primaries of pool {name}: {error}"
            )));
        }
        if !pool.health.servers.iter().any(|server| server.is_live()) {
            return Err(Unhealthy::new(format!(
                "all servers of pool {name} are ejected after failures, so its requests fail"
            )));
        }
        if let Some((server, _)) = pool.servers().find(|(server, link)| {
            server.refuses_login() && !link.is_replica && !link.is_unreachable()
        }) {
            return Err(Unhealthy::new(format!(
                "server {} refuses the password, user or database of pool {name}, so requests to it fail",
                server.label
            )));
        }
        for (server, link) in pool
            .servers()
            .filter(|(server, link)| server.is_live() && !link.is_replica)
        {
            if let Some(reason) = link.failure_reason() {
                let label = &server.label;
                return Err(Unhealthy::new(format!(
                    "server {label} of pool {name} is failing: {reason}"
                )));
            }
        }
    }
    Ok(())
}

/// Binds the statistics port, unless it is turned off.
fn bind_statistics(
    args: &Args,
    workers: &Arc<Workers>,
    handle: &Handle,
) -> anyhow::Result<Option<StatsPort>> {
    let Some(listen) = args.stats_listen() else {
        return Ok(None);
    };
    let listener = Listener::bind(
        "statistics",
        &listen.to_string(),
        STATISTICS_CONNECTIONS_MAX,
    )?;
    handle.add_listener(&listener);
    let metrics = handle.image_metrics().clone();
    Ok(Some(StatsPort::new(Arc::clone(workers), metrics, listener)))
}

fn log_pools(workers: &Workers) {
    for pool in workers.pools() {
        let conf = &pool.conf;
        info!(
            pool = conf.name,
            listen = %conf.listen,
            protocol = %conf.protocol,
            servers = conf.servers.len(),
            "listening for clients of a configured pool"
        );
    }
}

fn start_workers(
    handle: &Handle,
    runtime: &tokio::runtime::Handle,
    workers: Vec<Worker>,
) -> anyhow::Result<Vec<std::thread::JoinHandle<()>>> {
    let mut threads = Vec::with_capacity(workers.len());
    for (index, worker) in workers.into_iter().enumerate() {
        let process = handle.clone();
        let runtime = runtime.clone();
        let thread = handle.spawn_thread(&format!("worker-{index}"), move || {
            // The DNS lookups of the worker run there.
            let _entered = runtime.enter();
            if let Err(error) = worker.run() {
                process.fail(format!("worker thread {index} stopped: {error}"));
            }
        })?;
        threads.push(thread);
    }
    Ok(threads)
}

/// Waits until the workers have sent their last replies, but not longer than [`LAST_REPLIES_MAX`].
fn wait_for_last_replies(threads: Vec<std::thread::JoinHandle<()>>) {
    let (done, all_done) = std::sync::mpsc::channel();
    let joiner = std::thread::Builder::new()
        .name("joiner".to_owned())
        .spawn(move || {
            for thread in threads {
                let _ = thread.join();
            }
            let _ = done.send(());
        });
    if joiner.is_ok() {
        let _ = all_done.recv_timeout(LAST_REPLIES_MAX);
    }
}

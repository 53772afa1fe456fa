//! Starts and stops the parts of the process: the queue with its API, and the worker.

mod directory;
mod foreground;
mod make;
mod saved_queue;
mod scaling;
mod shared_queue;
mod stages;
mod state_copy;
mod status;
mod web_ui;
mod work;

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use management::{
    Builder, Critical, Handle, Listener, Loaded, LoggedReasons, RELOAD, ReloadOn, Reloaded,
    Subcommand, Unhealthy, docs, serve_peer,
};
use parking_lot::Mutex;
use queue::ask;
use queue::pipeline::Resources;
use queue_store::is_full;
use queue_store::kept_copies;
use queue_store::redis::TemporaryError;
use serde_json::json;
use tokio::net::TcpStream;

use self::saved_queue::SavedQueue;
use self::work::Work;
use crate::client::Client;
use crate::config::{self, Args, Config, OwnCommand};
use crate::exec::shim::Shim;
use crate::exec::{ExecTarget, supervisor};
use crate::own_files::{ATTEMPTS_DIR, BLOBS_DIR, mark_state_dir};
use crate::protocol::source::Source;
use crate::protocol::tokens::Tokens;
use crate::protocol::traffic::{ApiTraffic, QueueTraffic};
use crate::protocol::worker_name::own_file_system;
use crate::server::api::{self, Api};
use crate::server::broker::Broker;
use crate::server::deps_reader::DepsReader;
use crate::server::local::Local;
use crate::server::metrics;
use crate::server::pipeline_file::PipelineFile;
use crate::storage::blobs::{self, Blobs};
use crate::worker::{Machine, Worker};
use crate::{IMAGE, cli};

/// Clients and workers that are connected to the API at the same time.
const CONNECTIONS_MAX: usize = 1000;
/// Time after which the API closes a connection, so that clients open a new one.
const CONNECTION_LIFE_MAX: Duration = Duration::from_hours(1);
/// How long commands that are stopped with the process may take to end.
const STOP_TIMEOUT: Duration = management::CLEANUP_TIME;
/// Time between two removals of old items and blobs.
const COLLECT_EVERY: Duration = Duration::from_mins(10);

/// Whether a process runs the queue, a worker, or both.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Role {
    Queue,
    Worker(Volume),
    Both,
}

/// Whether a worker in a container publishes only to volumes.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Volume {
    Needed,
    Optional,
}

/// Runs the command line, and returns the exit code of the process.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    if arguments
        .next()
        .is_some_and(|first| first == processes::supervisor::NAME)
    {
        return supervisor::main(arguments.next()).into();
    }
    management::main(&IMAGE, config::load, dispatch)
}

fn dispatch(loaded: Loaded<Args>) -> Result<ExitCode> {
    if let Err(error) = stages::refuse_misplaced(&loaded) {
        return Ok(foreground::misconfigured(&error).into());
    }
    match &loaded.subcommand {
        Subcommand::Run => serve(&loaded, Role::Both),
        Subcommand::Check(_) => {
            cli::check(&Config::load_with_deps(loaded.shared.config.as_deref())?.pipeline);
            Ok(ExitCode::SUCCESS)
        }
        Subcommand::Own(command) => match command {
            OwnCommand::Run(args) => match crate::each::Each::new(args) {
                Ok(Some(each)) => directory::run(&loaded, each),
                Ok(None) => serve(&loaded, Role::Both),
                Err(error) => Ok(foreground::misconfigured(&error).into()),
            },
            OwnCommand::Make(args) => make::run(&loaded, args),
            OwnCommand::Serve => serve(&loaded, Role::Queue),
            OwnCommand::Work(args) if args.publishes_in_container => {
                serve(&loaded, Role::Worker(Volume::Optional))
            }
            OwnCommand::Work(_) => serve(&loaded, Role::Worker(Volume::Needed)),
            OwnCommand::Install(args) => cli::install(&args.dir),
            OwnCommand::Shim(args) => shim(&loaded, &args.socket),
            OwnCommand::Export(args) => cli::export(&args.file, &loaded.args),
            OwnCommand::Import(args) => cli::import(&args.file, &loaded.args),
            OwnCommand::Scale(args) => scaling::run(&loaded, args),
            OwnCommand::Client(command) => cli::run(command, &config::client_args(&loaded)),
            OwnCommand::Docs(args) => document(args),
        },
    }
}

/// Whether a flag sets this value.
fn is_set_by_flag(loaded: &Loaded<Args>, name: &str) -> bool {
    let value = loaded.effective.get(name);
    value.is_some_and(|value| value.source == management::settings::Source::Flag)
}

fn document(args: &docs::DocsArgs) -> Result<ExitCode> {
    let command = config::command();
    let metrics = metrics::declared();
    docs::run(args, |text| {
        let text = docs::reference_page(text, &IMAGE, &command, &[RELOAD], &metrics)?;
        let submit = <config::SubmitArgs as clap::Args>::augment_args(clap::Command::new("submit"));
        docs::splice(&text, "submit-flags", &docs::flags_table(&submit))
    })
}

/// Serves a queue, runs a worker, or both.
fn serve(loaded: &Loaded<Args>, role: Role) -> Result<ExitCode> {
    let args = &loaded.args;
    let state = args.state_dir()?;
    let config = match role {
        Role::Queue | Role::Both => Some(Config::load_with_deps(loaded.shared.config.as_deref())?),
        Role::Worker(_) => None,
    };
    let tokens = args.read_tokens()?;
    if config
        .as_ref()
        .is_some_and(|config| !args.is_shared() || config.blobs.is_none())
    {
        management::volumes::ensure_mounted(&state)?;
    }

    let handle = Builder::new(IMAGE, &loaded.shared)?
        .effective(loaded.effective.clone())
        .start()?;
    let runtime = handle.start_runtime("io", None)?;
    let _entered = runtime.enter();

    handle.add_status(status::describe_uploads);
    let mut work = Work::default();
    let saved_queue = SavedQueue::new(&handle);
    let source: Arc<dyn Source>;
    let pipeline;
    match config {
        Some(config) => {
            tokens.ensure_protects(args.listen)?;
            if args.token_file.is_some() {
                let tokens = tokens.clone();
                let remedy = "correct the file of --token-file";
                add_check(&handle, "token", Critical::Yes, remedy, move || {
                    tokens.error()
                });
            }
            if args.is_shared() {
                warn_of_local_blobs(&config, &state);
            }
            let (broker, blobs) = open_queue(args, &config, &tokens, &saved_queue, &handle)?;
            work.queue = Some(broker.clone());
            observe(&handle, &broker, &state);
            if !args.is_shared() {
                handle.add_data_dir("the queue", &state);
            } else if config.blobs.is_none() {
                handle.add_data_dir("the blob store", &state);
            }
            if let Some(store) = &config.blobs
                && let Some(dir) = store.url().strip_prefix("file://")
            {
                handle.add_data_dir("the blob store", dir.as_ref());
            }
            let described = blobs.clone();
            handle.add_status(move |facts| status::describe_blobs(&described, facts));
            if args.is_shared() {
                shared_queue::add_checks(&handle, &broker, &state);
            }
            reload(&handle, &broker, &config);
            let pipeline_file =
                PipelineFile::new(&handle, &loaded.shared, &config.pipeline, |path| {
                    Ok(Config::load(Some(path))?.pipeline)
                });

            let deps_reader = Some(Arc::new(DepsReader::new(state.clone(), &config.pipeline)));
            let api = Arc::new(Api {
                pipeline_file,
                deps_reader: deps_reader.clone(),
                broker: broker.clone(),
                blobs: blobs.clone(),
                tokens,
                loopback: args.listen.ip().is_loopback(),
                retention: config.retention,
                outcome: None,
            });
            let listener = serve_api(&handle, &api, args.listen)?;
            // The other processes of a shared queue send their requests here, so the port stays open to the end.
            work.listener = (!args.is_shared()).then_some(listener);
            handle.spawn("collect", remove_old(api));
            source = Arc::new(Local {
                broker,
                blobs,
                deps_reader,
            });
            pipeline = config.pipeline;
        }
        None => {
            let client = Client::new(&args.url, &tokens, runtime.clone())?;
            let client = client.waiting_for_valid_token();
            let checked = client.clone();
            let remedy = "put a token that the queue accepts into the file of --token-file";
            add_check(&handle, "token", Critical::Yes, remedy, move || {
                checked.token_refusal()
            });
            observe_client(&handle, &client);
            let described = client.clone();
            handle.add_status(move |facts| status::describe_client(&described, facts));
            pipeline = runtime.block_on(cli::pipeline(&client));
            source = Arc::new(client);
        }
    }
    if role != Role::Queue {
        let mut machine = machine(args, &state)?;
        machine.stages = stages::chosen(loaded);
        let is_beside_queue = pipeline
            .file_system
            .as_ref()
            .is_none_or(|it| *it == own_file_system());
        machine.needs_volume = role == Role::Worker(Volume::Needed) && !is_beside_queue;
        if let Err(error) = stages::check(&machine.stages, &pipeline) {
            return Ok(foreground::misconfigured(&error).into());
        }
        let watcher = Box::new(cli::log_attempt);
        let worker = Worker::start(source, pipeline, machine, watcher, &handle)?;
        watch(&handle, &worker);
        saved_queue.set_worker(&worker);
        work.worker = Some(worker);
    }

    mark_state_dir(&state);
    handle.set_ready(true);
    let work = Arc::new(work);
    let reason = handle.run(Arc::<Work>::clone(&work));
    if let Some(worker) = &work.worker {
        worker.end(STOP_TIMEOUT);
    }
    if let Some(queue) = work.queue.as_ref().filter(|_| args.is_shared()) {
        if let Some(error) = queue.error() {
            tracing::warn!(
                error,
                "stopping while the queue cannot be used; if the Redis server comes back without its \
                 latest changes, start this process again with the same --state, which has a copy"
            );
        }
        queue.end();
    }
    Ok(reason.into())
}

/// Opens the queue and its blobs. A new queue in files begins with the state in `--save-dir`.
fn open_queue(
    args: &Args,
    config: &Config,
    tokens: &Tokens,
    saved_queue: &Arc<SavedQueue>,
    handle: &Handle,
) -> Result<(Broker, Blobs)> {
    if args.is_shared() {
        handle.without_saved_state(
            "the Redis server keeps this queue; for a copy in a file, stop all its processes and \
             use `workqueue-worker export FILE`",
        );
    }
    let blob_dir = args.state_dir()?.join(BLOBS_DIR);
    let runtime = tokio::runtime::Handle::current();
    open_with_retries(|| {
        let mut store = args.open_store()?;
        if store.is_shared() {
            let blob_location = blobs::location(config.blobs.as_ref(), &blob_dir);
            store.join(&config.pipeline, blob_location, config.retention)?;
        } else {
            store = saved_queue.restore_at_start(store)?;
        }
        let blobs = Blobs::open(config.blobs.as_ref(), &blob_dir, &mut store, &runtime)?;
        let broker = Broker::start(
            store,
            config.pipeline.clone(),
            tokens,
            args.notify_proxy.clone(),
            handle,
        )?;
        broker.keep_reserve();
        saved_queue.set_broker(&broker);
        Ok((broker, blobs))
    })
}

/// Adds the network statistics and the charts of a process that uses the queue of another one.
fn observe_client(handle: &Handle, client: &Client) {
    handle.set_network(Arc::<QueueTraffic>::clone(&client.traffic));
    handle.set_charts(metrics::CLIENT_CHARTS);
    handle.set_error_charts(metrics::CLIENT_ERROR_CHARTS);
    handle.without_saved_state(
        "this process has no items of its own; save the state of the process that serves the queue",
    );
}

/// Warns if the blobs of a queue on Redis are in a directory, which processes on other machines may not have.
fn warn_of_local_blobs(config: &Config, state: &Path) {
    let store = match &config.blobs {
        None => state.join(BLOBS_DIR).display().to_string(),
        Some(store) if store.url().starts_with("file:") => store.url(),
        Some(_) => return,
    };
    tracing::warn!(
        store,
        "files above 32 KiB (blobs) are stored in a local directory, so processes on other machines cannot read them; \
         set `blobs` to an object store, unless all processes mount this directory"
    );
}

/// Opens the queue. Waits while the disk is full or the Redis server does not respond; this process is not ready then.
fn open_with_retries<T>(open: impl Fn() -> Result<T>) -> Result<T> {
    let mut logged = LoggedReasons::default();
    loop {
        let error = match open() {
            Ok(queue) => return Ok(queue),
            Err(error) => error,
        };
        if !is_full(&error) && error.downcast_ref::<TemporaryError>().is_none() {
            return Err(error);
        }
        let reason = format!("{error:#}");
        if logged.is_new(&reason) {
            tracing::warn!(
                reason,
                "the queue cannot be opened yet; trying again every second"
            );
        }
        #[expect(clippy::disallowed_methods, reason = "backoff before a retry")]
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Serves the API and the web UI at this address.
fn serve_api(handle: &Handle, api: &Arc<Api>, listen: SocketAddr) -> Result<Arc<Listener>> {
    let listener = Arc::new(Listener::bind("api", &listen.to_string(), CONNECTIONS_MAX)?);
    handle.add_listener(&listener);
    tracing::info!(listen = %listener.addr(), "serving the queue");

    let traffic = Arc::new(ApiTraffic::new(Arc::clone(&listener)));
    handle.set_network(Arc::<ApiTraffic>::clone(&traffic));

    let router = api::router(api);
    let serve = move |stream: TcpStream, slot| {
        // `TCP_NODELAY` sends the last, short packet of a response at once. The connection also works without it.
        let _ = stream.set_nodelay(true);
        let peer = management::Peer::of(&stream);
        serve_peer(
            traffic.count(stream),
            slot,
            peer,
            router.clone(),
            Some(CONNECTION_LIFE_MAX),
        )
    };
    let serving = Arc::clone(&listener);
    handle.spawn("api", async move {
        serving.serve(serve).await;
    });
    Ok(listener)
}

/// Removes old items and blobs from time to time.
async fn remove_old(api: Arc<Api>) {
    loop {
        tokio::time::sleep(COLLECT_EVERY).await;
        if api.broker.is_elsewhere() {
            continue;
        }
        if let Err(error) = api.collect().await {
            tracing::warn!(
                error = format!("{error:#}"),
                "removing old items and blobs failed; trying again in 10 minutes"
            );
        }
    }
}

/// Runs commands for a worker in another container.
fn shim(loaded: &Loaded<Args>, socket: &Path) -> Result<ExitCode> {
    let builder = Builder::new(IMAGE, &loaded.shared)?.effective(loaded.effective.clone());
    // The worker is in the same pod, so its ports may be taken.
    let handle = builder.any_port_if_taken().start()?;
    handle.without_saved_state(
        "a shim only runs commands; save the state of the process that serves the queue",
    );
    supervisor::adopt_orphans()?;
    let shim = Shim::start(socket)?;
    handle.set_ready(true);
    let reason = handle.run(Arc::<Shim>::clone(&shim));
    shim.end();
    Ok(reason.into())
}

/// Makes a reload of the configuration replace the pipeline while the queue runs. `ctl config` shows its stages.
fn reload(handle: &Handle, broker: &Broker, config: &Config) {
    let stages = Arc::new(Mutex::new(status::stages_json(&config.pipeline)));
    let shown_stages = Arc::clone(&stages);
    handle.show("stages", move || shown_stages.lock().clone());

    let broker = broker.clone();
    let before = config.clone();
    handle.on_reload(ReloadOn::default(), config::load, move |loaded, _| {
        let broker = broker.clone();
        let before = before.clone();
        let stages = Arc::clone(&stages);
        async move {
            let config = Config::load(loaded.shared.config.as_deref())?;
            loaded.args.read_tokens()?;
            let others = [
                ("retention", config.retention != before.retention),
                ("blobs", config.blobs != before.blobs),
            ];
            let version = config.pipeline.version.clone();
            let new_stages = status::stages_json(&config.pipeline);
            broker.ask(ask::Adopt(config.pipeline)).await?;
            *stages.lock() = new_stages;
            let needs_restart = others
                .into_iter()
                .filter(|(_, changed)| *changed)
                .map(|(name, _)| name.to_owned())
                .collect();
            let mut report = json!({ "version": version });
            if let Some(difference) = broker.pipeline_difference() {
                report["not_in_use"] = difference.into();
            }
            Ok(Reloaded {
                report,
                needs_restart,
            })
        }
    });
}

/// Adds a health check that runs every second, and fails while `problem` returns a reason.
fn add_check(
    handle: &Handle,
    name: &'static str,
    critical: Critical,
    remedy: &str,
    problem: impl Fn() -> Option<String> + Send + Sync + 'static,
) {
    let second = Duration::from_secs(1);
    let check = move || {
        std::future::ready(problem().map_or(Ok(()), |problem| Err(Unhealthy::new(problem))))
    };
    handle.check(name, critical, second, second, check);
    handle.set_remedy(name, remedy);
}

/// Shows the worker in the status, and reports the process as not ready while the worker cannot run commands.
fn watch(handle: &Handle, worker: &Arc<Worker>) {
    let shown_worker = Arc::clone(worker);
    handle.add_status(move |facts| status::describe_worker(&shown_worker, facts));

    let worker = Arc::clone(worker);
    add_check(
        handle,
        "worker",
        Critical::Yes,
        status::REPAIR_WORKER,
        move || worker.error(),
    );
}

/// The CPUs and the memory that commands may use: all of this machine, unless `--jobs` sets a lower limit.
fn machine(args: &Args, state: &Path) -> Result<Machine> {
    let cpus = std::thread::available_parallelism()
        .context("reading the number of CPUs failed; a sandbox must allow sched_getaffinity")?
        .get() as u64;
    let slots = if args.jobs > 0 { args.jobs } else { cpus };
    let total = Resources {
        cpu: cpus * 1000,
        memory: processes::machine_memory_bytes(),
    };
    let place = args.shim.clone().map_or(ExecTarget::Here, ExecTarget::Shim);
    Ok(Machine {
        slots,
        total,
        dir: state.join(ATTEMPTS_DIR),
        place,
        stages: Vec::new(),
        takes_items_ahead: false,
        is_alone: false,
        needs_volume: false,
    })
}

/// Adds the metrics and the health check of the queue.
fn observe(handle: &Handle, broker: &Broker, state: &Path) {
    let queue = broker.clone();
    let dir = state.to_owned();
    handle.set_metrics(move |families| {
        let copies = kept_copies::files(&dir).len();
        metrics::read(&queue.statistics(), copies, families);
    });
    handle.set_charts(metrics::QUEUE_CHARTS);
    handle.set_error_charts(metrics::QUEUE_ERROR_CHARTS);
    let queue = broker.clone();
    handle.add_status(move |facts| status::describe_queue(&queue, facts));
    let dir = state.to_owned();
    handle.add_status(move |facts| status::describe_disk(&dir, facts));

    let queue = broker.clone();
    let state = state.to_owned();
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let identity_at_start = identity(&state);
    add_check(
        handle,
        "queue",
        Critical::Yes,
        status::REPAIR_QUEUE,
        move || {
            // Changes that are written to deleted files are lost when the process exits.
            let is_replaced = identity(&state) != identity_at_start;
            let replaced = is_replaced.then(|| {
            format!(
                "the state directory {} was removed or replaced; restart this process, because new \
                 changes go to the removed directory and will be lost",
                state.display()
            )
        });
            queue
                .error()
                .or_else(|| queue.forwarding_error())
                .or(replaced)
        },
    );
}

//! Starts the process from its configuration: the listener, the routes, metrics, health checks and admin
//! endpoints. Also stops and reloads it.

mod calls;
mod certificate;
mod status;
mod work;

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use management::{
    Builder, ConfigError, Critical, Handle, Listener, Loaded, RELOAD, ReloadOn, Reloaded,
    Subcommand, docs,
};
use serde_json::json;
use tracing::warn;

use self::calls::CALLS;
use self::certificate::Certificate;
use self::work::Work;
use crate::config::{self, Args, Config, OwnCommand, Route};
use crate::load_budget::LoadBudget;
use crate::root::{Root, connection_limit_response};
use crate::trace::Exporter;
use crate::{IMAGE, advise, metrics, missing_shards};

/// Highest number of client connections that are open at the same time.
const CONNECTIONS_MAX: usize = 10_000;
/// Default for `--calls-max`: calls to leaves that are in progress at the same time.
const CALLS_MAX: u32 = 1536;
/// The default for `--answers-max` has room for responses of this size, even if no route allows so much.
const BODY_BYTES_MIN: u64 = 64 * 1024 * 1024;
/// The default for `--answers-max` is this multiple of the responses, so that they can be merged too.
const MERGING_FACTOR: u64 = 4;
/// The memory is divided by this number. Calls, responses and client connections get one part each, and one part
/// stays free for everything else.
const MEMORY_PARTS: u64 = 4;
/// Memory that a call to a leaf takes, measured with 500 calls.
const CALL_BYTES: u64 = 32 * 1024;
/// Memory that a client connection takes, measured with 500 connections.
const CONNECTION_BYTES: u64 = 32 * 1024;
/// A client connection is closed after this time, so that clients that read nothing cannot hold connections for ever.
const CONNECTION_LIFE_MAX: Duration = Duration::from_mins(10);

/// Runs the process and returns its exit code.
pub fn main() -> ExitCode {
    management::main(&IMAGE, config::load, dispatch)
}

fn dispatch(loaded: Loaded<Args>) -> Result<ExitCode> {
    match &loaded.subcommand {
        Subcommand::Run | Subcommand::Own(OwnCommand::Run { .. }) => run(&loaded),
        Subcommand::Check(_) => check(&loaded),
        Subcommand::Own(OwnCommand::Advise(args)) => advise::run(args),
        Subcommand::Own(OwnCommand::Docs(args)) => docs::run(args, |text| {
            docs::reference_page(
                text,
                &IMAGE,
                &config::command(),
                &[vec![RELOAD], management::calls::endpoints(CALLS)].concat(),
                &metrics::declared(),
            )
        }),
    }
}

/// Checks the routes, and the files that they and the flags name. For URL arguments, prints the equivalent file.
fn check(loaded: &Loaded<Args>) -> Result<ExitCode> {
    let config = Config::load(loaded)?;
    Certificate::load(loaded)?;
    let summary = summary(&config.routes)?;

    let mut out = std::io::stdout().lock();
    if let Some(text) = config::equivalent_file(loaded)? {
        write!(out, "{text}")?;
        return Ok(ExitCode::SUCCESS);
    }
    for warning in &config.warnings {
        writeln!(out, "warning: {warning}")?;
    }
    writeln!(out, "{summary}")?;
    Ok(ExitCode::SUCCESS)
}

/// Describes the routes in one line. Fails if a route names an invalid file of leaves.
fn summary(routes: &[Route]) -> Result<String, ConfigError> {
    let mut descriptions = Vec::new();
    for route in routes {
        let replicas = match &route.leaf.file {
            Some(file) => config::leaves_file::count_replicas(file, route.shards)?,
            None => route.leaf.targets.iter().map(Vec::len).sum(),
        };
        let Route { path, shards, .. } = route;
        descriptions.push(format!(
            "{path} (shards: {shards}, replicas in all: {replicas})"
        ));
    }
    Ok(format!("ok, routes: {}", descriptions.join(", ")))
}

/// Handles requests until shutdown is requested.
fn run(loaded: &Loaded<Args>) -> Result<ExitCode> {
    let args = &loaded.args;
    let config = Config::load(loaded)?;
    let certificate = Certificate::load(loaded)?;

    let handle = Builder::new(IMAGE, &loaded.shared)?
        .effective(loaded.effective.clone())
        .start()?;
    log_warnings(&config.warnings);
    let runtime = handle.start_runtime("io", None)?;
    let _entered = runtime.enter();

    let exporter = start_exporter(&handle, args)?;
    let load_budget = load_budget(args, &config.routes);
    let root = Arc::new(Root::new(args.in_flight_max, load_budget, exporter));
    root.serve(config.routes)?;

    let mut listener = Listener::bind("requests", &args.listen.to_string(), connections_max())?;
    if certificate.is_none() {
        listener = listener.with_refusal(connection_limit_response());
    }
    tracing::info!(listen = %listener.addr(), "accepting requests");
    handle.add_listener(&listener);
    let listener = Arc::new(listener);
    add_reload(&handle, &root, certificate.clone());
    add_management(&handle, &root, &listener);

    let work = Arc::new(Work {
        root: Arc::clone(&root),
        listener: Arc::clone(&listener),
    });
    let router = Router::new().fallback(move |request| {
        let root = Arc::clone(&root);
        async move { root.handle(request).await }
    });
    handle.spawn("requests", async move {
        let tls = || certificate.as_deref().map(Certificate::current);
        listener.serve_http(router, CONNECTION_LIFE_MAX, tls).await;
    });
    handle.set_ready(true);
    Ok(handle.run(work).into())
}

/// Starts the task that sends trace spans to the collector of `--otlp`, if there is one.
fn start_exporter(handle: &Handle, args: &Args) -> Result<Option<Exporter>> {
    let collector = args.otlp.as_deref().unwrap_or_default();
    if collector.is_empty() {
        return Ok(None);
    }
    let (exporter, sending) = Exporter::new(collector)?;
    handle.spawn("spans", sending);
    Ok(Some(exporter))
}

/// Limits for the calls in progress and for the memory of their responses, from the flags or from the memory of the
/// container.
fn load_budget(args: &Args, routes: &[Route]) -> LoadBudget {
    let memory = management::memory_bytes();
    let calls_that_fit = u32::try_from(memory / MEMORY_PARTS / CALL_BYTES).unwrap_or(u32::MAX);
    let default_calls = calls_that_fit.clamp(1, CALLS_MAX);

    // The largest request or response that a route allows must fit, unless the container has too little memory for it.
    let largest_body = |route: &Route| route.gather_bytes_max.max(route.request_bytes_max);
    let wanted_bytes = routes
        .iter()
        .map(largest_body)
        .fold(BODY_BYTES_MIN, u64::max);
    let default_bytes = wanted_bytes
        .saturating_mul(MERGING_FACTOR)
        .min(memory / MEMORY_PARTS);

    LoadBudget::new(
        args.calls_max.unwrap_or(default_calls),
        args.answers_max.unwrap_or(default_bytes),
    )
}

/// Highest number of client connections for which this container has memory.
fn connections_max() -> usize {
    let connections = management::memory_bytes() / MEMORY_PARTS / CONNECTION_BYTES;
    connections.clamp(16, CONNECTIONS_MAX as u64) as usize
}

fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        warn!(
            warning,
            "the configuration is valid, but may not do what you expect"
        );
    }
}

/// Reads the routes and the certificate again, and uses them instead of the previous ones.
fn reload(
    root: &Root,
    certificate: Option<&Certificate>,
    loaded: &Loaded<Args>,
) -> Result<Reloaded> {
    // The certificate comes first, so that a mistake in the routes cannot make it expire.
    if let Some(certificate) = certificate {
        certificate.reload()?;
    }

    let config = Config::load(loaded)?;
    log_warnings(&config.warnings);
    let count = config.routes.len();
    root.serve(config.routes)?;
    Ok(Reloaded {
        report: json!({ "routes": count }),
        needs_restart: Vec::new(),
    })
}

fn add_reload(handle: &Handle, root: &Arc<Root>, certificate: Option<Arc<Certificate>>) {
    let runtime = tokio::runtime::Handle::current();
    let root = Arc::clone(root);
    handle.on_reload(ReloadOn::default(), config::load, move |loaded, _| {
        let _entered = runtime.enter();
        let result = reload(&root, certificate.as_deref(), &loaded);
        std::future::ready(result)
    });
}

/// Adds what operators use: metrics, the health check `leaves`, and the admin endpoints.
fn add_management(handle: &Handle, root: &Arc<Root>, listener: &Arc<Listener>) {
    let measured_root = Arc::clone(root);
    handle.set_metrics(move |families| metrics::read(&measured_root, families));
    handle.set_charts(metrics::CHARTS);
    handle.set_error_charts(metrics::ERROR_CHARTS);
    let described_root = Arc::clone(root);
    handle.add_status(move |facts| status::describe(&described_root, facts));
    let configured_root = Arc::clone(root);
    handle.show("routes", move || status::routes_json(&configured_root));
    handle.set_network(Arc::new(metrics::Network {
        root: Arc::clone(root),
        listener: Arc::clone(listener),
    }));
    handle.without_saved_state(
        "scatter-gather is stateless; start \
         another process with the same configuration",
    );

    // Some routes may respond without the missing shard, so the process stays ready.
    let checked_root = Arc::clone(root);
    handle.check(
        "leaves",
        Critical::No,
        missing_shards::CHECK_INTERVAL,
        missing_shards::CHECK_TIMEOUT,
        move || {
            let served_routes = checked_root.served_routes();
            async move { missing_shards::check(&served_routes).await }
        },
    );
    handle.set_remedy(
        "leaves",
        "start the leaves of that shard, or correct the route's `leaf`",
    );

    handle.add_admin_calls(CALLS, Arc::clone(root));
}

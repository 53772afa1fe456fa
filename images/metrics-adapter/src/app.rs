//! Starts, watches and stops all parts of the process as the configuration says.

mod inputs;
mod losses;
mod otlp_status;
mod reload;
mod status;
#[cfg(test)]
mod tests;
mod work;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::FromArgMatches;
use management::settings::{LogFormat, ProcessEnvironment, Source};
use management::{
    Builder, Chart, Critical, Effective, Endpoint, Handle, Loaded, PodReadiness, ReloadOn,
    SharedArgs, Subcommand, docs,
};
use tracing::{debug, info, warn};

use crate::config::{self, Args, CheckArgs, Config, Mode, OwnSubcommand, Request, StatsdArgs};
use crate::ingest::Ingest;
use crate::pull::REPLICAS_MAX;
use crate::state::AppState;
use crate::{IMAGE, explain, metrics, web};
use reload::Reloader;
use work::Work;

/// Maximum number of threads for blocking work such as reloads, name lookups, heartbeats and slow hashes. Each JVM that
/// is being scraped has a further thread, so one that does not respond cannot use up these.
const BLOCKING_MORE: usize = 32;

/// The charts in the web UI, if there are pushed inputs.
const PUSHED_CHARTS: &[Chart] = &[
    Chart::new("Scrapes", "metrics_adapter_page_scrapes_total"),
    Chart::new("Data received", "metrics_adapter_listener_bytes_total"),
    Chart::new("Series", "metrics_adapter_series"),
];

/// The charts that are red while pushed values are lost.
const PUSHED_ERROR_CHARTS: &[Chart] = &[
    Chart::new(
        "Datagrams dropped by the kernel",
        "metrics_adapter_listener_kernel_drops_total",
    ),
    Chart::new(
        "Series beyond a limit",
        "metrics_adapter_series_overflowed_total",
    ),
];

/// The charts in the web UI, if all inputs are pulled.
const PULLED_CHARTS: &[Chart] = &[
    Chart::new("Scrapes", "metrics_adapter_page_scrapes_total"),
    Chart::new(
        "Time spent on scrapes",
        "metrics_adapter_page_seconds_total",
    ),
    Chart::new("Requests in flight", "metrics_adapter_page_in_flight"),
];

/// The charts that are red while scrapes are refused.
const PULLED_ERROR_CHARTS: &[Chart] = &[Chart::new(
    "Requests rejected (503)",
    "metrics_adapter_page_busy_total",
)];

/// The error of `ctl state` if there are no pushed inputs.
const WHY_NO_SAVED_STATE: &str = "only series of statsd and Graphite inputs are saved, and this process has \
    no such input; pulled inputs need no state, because each scrape reads them from the application";

/// Management endpoints that this image adds to those of every image.
pub const ENDPOINTS: &[Endpoint] = &[management::RELOAD];

/// Runs the process. The binary's `main` only calls this function.
pub fn main() -> ExitCode {
    crate::memory::configure_allocator();
    management::main(&IMAGE, config::load, dispatch)
}

fn dispatch(mut loaded: Loaded<Args>) -> anyhow::Result<ExitCode> {
    match &loaded.subcommand {
        Subcommand::Own(OwnSubcommand::Docs(args)) => return docs::run(args, reference_page),
        Subcommand::Check(matches) => {
            return check(&loaded, &CheckArgs::from_arg_matches(matches)?);
        }
        Subcommand::Own(OwnSubcommand::Statsd(statsd)) => {
            log_flags(&mut loaded.shared, &loaded.effective, statsd);
        }
        Subcommand::Run | Subcommand::Own(OwnSubcommand::Jmx(_)) => {}
    }

    let request = request(&loaded);
    let config = Config::load(&request, &ProcessEnvironment)?;
    if request.check_only() {
        explain::summary(&config)
    } else {
        run(&loaded, request, config)
    }
}

fn reference_page(text: &str) -> Result<String, docs::MarkerError> {
    let own_metrics = metrics::declared();
    let text = docs::reference_page(text, &IMAGE, &config::command(), ENDPOINTS, &own_metrics)?;
    let statsd_table = docs::metrics_table(&metrics::declared_as_statsd_exporter());
    docs::splice(&text, "statsd-metrics", &statsd_table)
}

fn check(loaded: &Loaded<Args>, args: &CheckArgs) -> anyhow::Result<ExitCode> {
    let config = Config::load(&checked(loaded, args), &ProcessEnvironment)?;
    if args.explain {
        explain::run(&config, args)
    } else {
        explain::summary(&config)
    }
}

/// Returns what `check` must look at: the file of one of the exporters, or the configuration that would be started.
fn checked(loaded: &Loaded<Args>, check: &CheckArgs) -> Request {
    let args = loaded.args.clone();
    match (&check.mapping, &check.rules) {
        (Some(mapping), _) => Request::mapping(args, mapping),
        (None, Some(rules)) => Request::rules(args, rules),
        (None, None) => Request::Own {
            args,
            file: loaded.shared.config.clone(),
        },
    }
}

/// Converts the command line to a request.
fn request(loaded: &Loaded<Args>) -> Request {
    let args = loaded.args.clone();
    match &loaded.subcommand {
        Subcommand::Own(OwnSubcommand::Statsd(statsd)) => Request::Statsd {
            args,
            statsd: statsd.clone(),
        },
        Subcommand::Own(OwnSubcommand::Jmx(jmx)) => Request::Jmx {
            args,
            jmx: jmx.clone(),
        },
        Subcommand::Run | Subcommand::Check(_) | Subcommand::Own(OwnSubcommand::Docs(_)) => {
            Request::Own {
                args,
                file: loaded.shared.config.clone(),
            }
        }
    }
}

/// Applies the log level and format flags of `statsd_exporter`, unless the adapter's own log settings were given.
fn log_flags(shared: &mut SharedArgs, effective: &Effective, flags: &StatsdArgs) {
    let unset = |name| {
        effective
            .get(name)
            .is_none_or(|value| value.source == Source::Default)
    };
    if let Some(level) = flags.log_level.as_ref().filter(|_| unset("log")) {
        shared.log.clone_from(level);
    }
    if flags.log_format.as_deref() == Some("json") && unset("log-format") {
        shared.log_format = LogFormat::Json;
    }
}

/// Serves until shutdown is requested.
fn run(loaded: &Loaded<Args>, request: Request, config: Config) -> anyhow::Result<ExitCode> {
    let started = Instant::now();
    let mut builder = Builder::new(IMAGE, &loaded.shared)?.effective(loaded.effective.clone());
    if config.mode != Mode::Own {
        // The original exporters have no probe or admin port, and several of them may run in one pod.
        builder = builder.any_port_if_taken();
    }
    let handle = builder.start()?;
    for warning in &config.warnings {
        warn!(
            warning,
            "the configuration is valid, but may not do what you expect"
        );
    }
    for note in &config.notes {
        debug!(note, "a flag has no effect");
    }
    let probes_max = config::size(config.pull.target_scrapes_max);
    let blocking = config::INPUTS_MAX * REPLICAS_MAX + probes_max + BLOCKING_MORE;
    let runtime = handle.start_runtime("io", Some(blocking))?;
    let fixed = config.fixed();
    let push_addresses = config.ingest.as_ref().map(inputs::push_addresses);
    let app = Arc::new(AppState::bind(&handle, config, started)?);

    let metrics_app = Arc::clone(&app);
    handle.set_metrics(move |all| metrics::read(&metrics_app, all));
    handle.set_network(Arc::<AppState>::clone(&app));
    let health_app = Arc::clone(&app);
    let second = Duration::from_secs(1);
    let health_handle = handle.clone();
    handle.check("inputs", Critical::No, second, second, move || {
        health_handle.set_remedy("inputs", inputs::remedy(&health_app));
        std::future::ready(inputs::check(&health_app))
    });
    let config_app = Arc::clone(&app);
    handle.show("inputs", move || {
        inputs::describe(&config_app, push_addresses.as_ref())
    });
    let status_app = Arc::clone(&app);
    handle.add_status(move |facts| status::describe(&status_app, facts));

    info!(http = %app.listener.addr(), "serving metrics");
    if let Some(ingest) = &app.ingest {
        handle.set_charts(PUSHED_CHARTS);
        handle.set_error_charts(PUSHED_ERROR_CHARTS);
        // The saved series are restored before the first line is read, so that they overwrite no new value. Until
        // then, lines wait in the sockets.
        ingest.keep_state(&handle, loaded.shared.save_dir.as_deref());
        start_reader(&handle, ingest)?;
    } else {
        handle.set_charts(PULLED_CHARTS);
        handle.set_error_charts(PULLED_ERROR_CHARTS);
        handle.without_saved_state(WHY_NO_SAVED_STATE);
    }
    let _entered = runtime.enter();
    let reloader = Arc::new(Reloader {
        app: Arc::clone(&app),
        request,
        fixed,
    });
    handle.on_reload(ReloadOn::default(), config::load, move |loaded, _| {
        let reloader = Arc::clone(&reloader);
        async move { reloader.reload(loaded).await }
    });
    for pulled in &app.live().pulled {
        pulled.keep_alive();
    }
    if let Some(otlp) = &app.otlp {
        otlp.start(&handle);
    }
    handle.spawn("page", web::serve(Arc::clone(&app)));
    handle.set_pod_readiness(|| PodReadiness::Ready);
    handle.set_ready(true);
    let ingest = app.ingest.clone();
    let reason = handle.run(Arc::new(Work {
        app,
        awaits_scrape: loaded.args.await_scrape,
    }));
    if let Some(ingest) = ingest {
        ingest.join();
        ingest.log_unscraped();
    }
    Ok(reason.into())
}

/// Starts the reader of pushed inputs.
fn start_reader(handle: &Handle, ingest: &Arc<Ingest>) -> std::io::Result<()> {
    let tasks = handle.clone();
    let ingest = Arc::clone(ingest);
    handle.spawn_thread("ingest", move || {
        let beat = tasks.heartbeat("ingest");
        if let Err(error) = ingest.run(|| beat.beat()) {
            tasks.fail(format!(
                "reading from the sockets for statsd and Graphite lines failed: {error}"
            ));
        }
    })?;
    Ok(())
}

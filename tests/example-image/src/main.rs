//! The smallest image: it does nothing, and is managed like all others.
//!
//! This example shows how an image's `main`, flags and `run` fit together. The tests of this crate run it as a process,
//! and it generates the tables of `docs/operate/reference.md`.

use std::io::{Read, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use management::settings::{ProcessEnvironment, yaml_settings_file};
use management::{
    Builder, Critical, Drain, Image, Invocation, Load, LoadError, Loaded, NamedMutex, ReloadOn,
    Reloaded, SavedState, Secret, Signal, Subcommand, docs,
};

const IMAGE: Image = Image {
    name: "example-image",
    version: env!("CARGO_PKG_VERSION"),
    pattern: "example",
    about: "Does nothing, and is managed like all others",
    probe_port: 9601,
    admin_port: 9602,
};

#[derive(clap::Args, Debug)]
struct Args {
    /// Number of requests that never end, to see what a shutdown does with them
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    stuck: u64,
    /// Stop the worker thread at once, to see that the process exits too
    #[arg(long)]
    fail: bool,
    /// A password that is never used, to see that it is hidden
    #[arg(long, value_name = "SECRET")]
    auth: Option<Secret>,
}

/// The subcommands that only this image has.
#[derive(clap::Subcommand, Debug)]
enum OwnCommand {
    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

impl management::ImageArgs for Args {
    type Subcommand = OwnCommand;
}

/// State that the worker thread and the shutdown hooks share.
struct Work {
    in_flight: AtomicU64,
    stop: AtomicBool,
}

impl Drain for Work {
    fn load(&self) -> Load {
        Load {
            in_flight: self.in_flight.load(Ordering::Relaxed),
            taken: 0,
        }
    }

    fn stop_accepting(&self) {}

    fn pause(&self) {}

    fn resume(&self) {}

    fn close(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// The state of this image: a text that grows by a line with each start.
struct Starts(NamedMutex<String>);

impl SavedState for Starts {
    fn version(&self) -> u32 {
        1
    }

    fn save(&self, output: &mut dyn Write) -> anyhow::Result<()> {
        Ok(output.write_all(self.0.lock().as_bytes())?)
    }

    fn restore(&self, _version: u32, _bytes: u64, input: &mut dyn Read) -> anyhow::Result<()> {
        *self.0.lock() = std::io::read_to_string(input)?;
        Ok(())
    }
}

fn main() -> ExitCode {
    management::main(&IMAGE, load, run)
}

fn load() -> Result<Invocation<Args>, LoadError> {
    let command = management::command::<Args>(&IMAGE);
    let argv = std::env::args_os();
    management::load(
        &IMAGE,
        command,
        argv,
        &ProcessEnvironment,
        yaml_settings_file,
    )
}

fn run(loaded: Loaded<Args>) -> anyhow::Result<ExitCode> {
    let Loaded {
        args,
        shared,
        effective,
        subcommand,
    } = loaded;
    match subcommand {
        Subcommand::Run => {}
        Subcommand::Check(_) => return Ok(ExitCode::SUCCESS),
        Subcommand::Own(OwnCommand::Docs(page)) => {
            return docs::run(&page, config_docs::management_page);
        }
    }
    let second = Duration::from_secs(1);
    let handle = Builder::new(IMAGE, &shared)?.effective(effective).start()?;
    handle.check("nothing", Critical::No, second, second, || async { Ok(()) });
    let work = Arc::new(Work {
        in_flight: AtomicU64::new(args.stuck),
        stop: AtomicBool::new(args.fail),
    });
    let heartbeat = handle.heartbeat("worker");
    let worker = Arc::clone(&work);
    handle.spawn_thread("worker", move || {
        while !worker.stop.load(Ordering::Relaxed) {
            heartbeat.beat();
            #[expect(clippy::disallowed_methods, reason = "stands for work")]
            std::thread::sleep(Duration::from_millis(100));
        }
    })?;
    let runtime = handle.start_runtime("io", None)?;
    let _entered = runtime.enter();
    let on = ReloadOn {
        signal: Signal::Usr1,
        ..ReloadOn::default()
    };
    // A reload has nothing to apply: this image has only flags, and changing a flag needs a restart.
    handle.on_reload(on, load, |_, _| std::future::ready(Ok(Reloaded::default())));
    let starts = Arc::new(Starts(NamedMutex::new("starts", String::new())));
    handle.keep_state(Arc::<Starts>::clone(&starts));
    starts.0.lock().push_str("started\n");
    handle.set_ready(true);
    Ok(handle.run(work).into())
}

//! The command `ctl`, with which users and scripts operate a running process through its admin interface.
//!
//! This module reads the command line and runs a subcommand. The subcommands come from `tools` and from the image.

mod arguments;

use std::process::ExitCode;

use settings::Image;
use tokio::signal::unix::{SignalKind, signal};

use crate::client::http::Client;
use crate::client::note;
pub use crate::client::text::{row, table};
pub use crate::client::{CommandFuture, Ctl, Failure, ImageCommand, NoCommand};
use crate::tools::{ToolCommand, pod};
use arguments::Action;
pub use arguments::{Request, command, full_command};

/// Runs the command, and returns its exit code. 69 and 77 have the meanings of sysexits.h.
pub fn main(image: &Image, request: Request) -> ExitCode {
    let runtime = resource_limits::blocking::runtime(resource_limits::blocking::THREADS_MAX);
    let result = match runtime {
        Ok(runtime) => {
            let result = runtime.block_on(run_until_interrupted(image, request));
            // A thread may still wait for the standard input.
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(Failure::Refused(error.to_string())),
    };
    let Err(failure) = result else {
        return ExitCode::SUCCESS;
    };
    let code = match failure {
        Failure::OutputClosed => return ExitCode::SUCCESS,
        Failure::Interrupted(code) => return code.into(),
        Failure::Refused(_) => 1,
        Failure::Usage(_) => 2,
        Failure::Unreachable(_) => 69,
        Failure::Forbidden(_) => 77,
    };
    note(&format!("{} ctl: {failure}", image.name));
    ExitCode::from(code)
}

/// Cancels the command after Ctrl-C or SIGTERM, so that an incomplete file is removed.
async fn run_until_interrupted(image: &Image, request: Request) -> Result<(), Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::Refused(error.to_string()));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    tokio::select! {
        result = run(image, request) => result,
        _ = interrupt.recv() => Err(Failure::Interrupted(130)),
        _ = terminate.recv() => Err(Failure::Interrupted(143)),
    }
}

async fn run(image: &Image, request: Request) -> Result<(), Failure> {
    let args = &request.options.args;
    let names_interface = args.url.is_some() || args.socket.is_some() || args.token_file.is_some();
    if let Action::Tool(ToolCommand::Pod(pod_args)) = &request.action
        && !names_interface
    {
        return pod::run_here(pod_args, args.json).await;
    }

    let ctl = Ctl {
        image,
        client: Client::new(image, &request.options)?,
        json: request.options.args.json,
    };
    match request.action {
        Action::Tool(command) => command.run(&ctl).await,
        Action::Image(command) => command.run(&ctl).await,
    }
}

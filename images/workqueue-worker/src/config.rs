//! Flags, subcommands, and the file with the pipeline.

mod args;
mod command;
mod file;
#[cfg(test)]
mod generated;
mod notify;
mod outline;
mod redis_args;
mod scale;
mod stage;
mod store;

use clap::Command;
use management::settings::{ProcessEnvironment, Source};
use management::{Invocation, LoadError, Loaded, Subcommand, UsualFile};

use crate::IMAGE;
pub(crate) use args::Args;
pub(crate) use command::{
    ClientCommand, GcArgs, ItemArgs, MakeArgs, OwnCommand, RunArgs, StageArgs, SubmitArgs,
    WaitArgs, command,
};
pub(crate) use file::{Config, read_settings};
pub(crate) use scale::ScaleArgs;

const USUAL_FILE: UsualFile = UsualFile("/etc/workqueue-worker/pipeline.yml");
/// The last choice of `make`.
const PROJECT_FILE: UsualFile = UsualFile("pipeline.yml");

/// Reads flags, environment and file.
pub(crate) fn load() -> Result<Invocation<Args>, LoadError> {
    if USUAL_FILE.may_exist() {
        return USUAL_FILE.load(command, needs_file, load_with);
    }
    let is_make =
        |loaded: &Loaded<Args>| matches!(loaded.subcommand, Subcommand::Own(OwnCommand::Make(_)));
    PROJECT_FILE.load(command, is_make, load_with)
}

fn load_with(command: Command) -> Result<Invocation<Args>, LoadError> {
    let argv = std::env::args_os();
    management::load(&IMAGE, command, argv, &ProcessEnvironment, read_settings)
}

fn needs_file(loaded: &Loaded<Args>) -> bool {
    match &loaded.subcommand {
        Subcommand::Run | Subcommand::Check(_) => true,
        Subcommand::Own(command) => command.needs_file(),
    }
}

/// The flags of a client such as `status`. A client that names neither a queue nor a token takes the token file from the
/// usual file, and nothing else, so that it works under `docker exec` in the container of a protected queue.
pub(crate) fn client_args(loaded: &Loaded<Args>) -> Args {
    let mut args = loaded.args.clone();
    let url = loaded.effective.get("url");
    let has_default_url = url.is_some_and(|url| url.source == Source::Default);
    if has_default_url
        && args.token_file.is_none()
        && loaded.shared.config.is_none()
        && USUAL_FILE.may_exist()
        && let Ok(Invocation::Program(queue)) = load_with(USUAL_FILE.as_default_of(command()))
        && queue.args.read_tokens().is_ok()
    {
        args.token_file = queue.args.token_file;
    }
    args
}

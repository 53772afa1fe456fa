//! Reads and checks `--stage`, which limits a worker to some stages.

use anyhow::{Result, bail, ensure};
use management::{Loaded, Subcommand};
use queue::StageName;
use queue::pipeline::Pipeline;

use super::is_set_by_flag;
use crate::config::Args;

/// The stages that flags, a variable or the configuration file name. Empty for all stages.
pub(super) fn chosen(loaded: &Loaded<Args>) -> Vec<StageName> {
    if let Subcommand::Own(command) = &loaded.subcommand
        && let Some(names) = command.worker_stages()
        && !names.is_empty()
    {
        return names.to_vec();
    }
    loaded.args.worker_stages.clone()
}

/// Refuses `--stage` before the name of a command such as `cancel`, which would then act on all stages.
pub(super) fn refuse_misplaced(loaded: &Loaded<Args>) -> Result<()> {
    if let Subcommand::Own(command) = &loaded.subcommand
        && command.worker_stages().is_none()
        && is_set_by_flag(loaded, "stage")
    {
        let name = command.name();
        bail!("--stage before the name of a command is only for workers; write it after `{name}`");
    }
    Ok(())
}

/// Fails if a worker would never get an item of one of these stages.
pub(super) fn check(names: &[StageName], pipeline: &Pipeline) -> Result<()> {
    let known: Vec<&str> = pipeline
        .stages
        .iter()
        .filter(|stage| stage.run.is_some())
        .map(|stage| stage.name.as_str())
        .collect();
    for name in names {
        ensure!(
            known.contains(&name.as_str()),
            "invalid --stage {name:?}: the pipeline has no stage of this name that runs a command; choose from {}",
            known.join(", ")
        );
    }
    Ok(())
}

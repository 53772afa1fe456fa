//! `ci`: runs all checks that must pass before a merge. `.ci/run` only calls this command.

mod changes;

use std::time::Instant;

use anyhow::Result;

use self::changes::Changes;
use crate::process::{Selection, cargo, chosen_images, run as run_command};
use crate::steps::Steps;
use crate::test::run_cargo_test;

/// The commands of xtask that check everything that `cargo test` does not.
pub(crate) const COMPLETE: [&str; 4] = ["test --remaining", "lint", "e2e", "kubernetes --short"];

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    selection: Selection,
    /// Check only the images that have changed since this commit, also in uncommitted files.
    #[arg(long, value_name = "REV", conflicts_with = "images")]
    since: Option<String>,
    /// Print the commands, and run nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Runs every command even after a failure, so that one run shows everything that must be fixed.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let images = &args.selection.images;
    chosen_images(images)?;
    let changes = match &args.since {
        Some(revision) => Changes::since(&e2e::root(), revision)?,
        None => Changes {
            images: images.iter().cloned().collect(),
            touches_all: images.is_empty(),
        },
    };
    let commands = commands(&changes);
    if changes.touches_all {
        println!("cargo test");
    }
    for command in &commands {
        println!("cargo xtask {command}");
    }
    if args.dry_run {
        return Ok(true);
    }

    let start = Instant::now();
    let mut steps = Steps::default();
    if changes.touches_all {
        steps.run("cargo test", run_cargo_test);
    }
    for command in &commands {
        std::thread::scope(|scope| {
            if command.starts_with("lint") {
                // The download runs while clippy compiles. If it fails, `e2e` tries again and reports the error.
                scope.spawn(|| cargo(&["xtask", "images", "--main-containers"]).output());
            }
            steps.run(&format!("cargo xtask {command}"), || {
                run_command(cargo(&["xtask"]).args(command.split(' ')))
            });
        });
    }
    let is_success = steps.finish();
    println!("total: {} s", start.elapsed().as_secs());
    Ok(is_success)
}

/// The commands of xtask that check these changes. A changed image always gets its slow tests too.
fn commands(changes: &Changes) -> Vec<String> {
    let images: String = changes
        .images
        .iter()
        .map(|image| format!(" --image {image}"))
        .collect();
    if changes.touches_all {
        let mut commands = COMPLETE.map(String::from).to_vec();
        if !images.is_empty() {
            commands.push(format!("test --slow{images}"));
        }
        return commands;
    }

    let mut commands = vec!["test --repository".to_owned()];
    if images.is_empty() {
        commands.push("site".to_owned());
    } else {
        commands.extend(["test", "lint", "e2e"].map(|command| format!("{command}{images}")));
    }
    commands
}

#[cfg(test)]
mod tests;

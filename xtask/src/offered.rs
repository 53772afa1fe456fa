//! `offered`: stores what the images offer today, so that later versions must offer it too.

use anyhow::Result;

use crate::process::{cargo, chosen_images, run as run_command};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only this image; may be repeated.
    #[arg(value_name = "IMAGE")]
    images: Vec<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    add_to_lists(&chosen_images(&args.images)?)
}

/// Runs the tests that check the lists in `images/*/tests/offered/`, in the mode that adds missing lines.
pub(crate) fn add_to_lists(images: &[String]) -> Result<()> {
    let mut test = cargo(&["test", "--no-fail-fast", "--test", "it"]);
    for image in images {
        test.args(["--package", image]);
    }
    test.args(["--", "offered_by_released_versions"]);
    run_command(test.env("OFFERED_ADD", "1"))
}

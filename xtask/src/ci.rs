//! `ci`: runs all checks that must pass before a merge.

use anyhow::Result;

use crate::process::{Selection, chosen_images};
use crate::{end_to_end, kubernetes, lint, test};

/// Runs every part even after a failure, so that one run shows everything that must be fixed.
pub(crate) fn run(selection: &Selection) -> Result<bool> {
    chosen_images(&selection.images)?;
    let results = [
        test::run(selection)?,
        lint::run(selection)?,
        end_to_end::run(selection)?,
        // The tests on the node need all images.
        !selection.images.is_empty() || kubernetes::run(&kubernetes::Args::SHORT)?,
    ];
    Ok(results == [true; 4])
}

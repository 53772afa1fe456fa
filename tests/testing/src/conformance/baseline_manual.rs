//! Checks that an image still has the names and accepts the configurations that the baseline's manual shows.
//! `cargo xtask compat` runs the commands of that manual.

mod configurations;
mod names;

use std::path::Path;

use crate::baseline::Manual;
use crate::binaries::program_under_test;

/// The flags, variables, keys, routes and metrics of the baseline's manual exist, and its configurations pass `check`.
/// `built` is the debug build of the image, also if `TEST_BINARIES` names another one.
///
/// # Panics
/// A program that follows that manual would fail, and no exception names its upgrade step.
pub fn manual_of_the_baseline_holds(built: &Path) {
    let Some(manual) = Manual::get() else {
        return;
    };
    let program = &program_under_test(built);
    let image = program.file_name().unwrap().to_str().unwrap();
    if !manual.root().join("docs").join(image).exists() {
        // The image is newer than the baseline.
        return;
    }

    let mut breaks = names::missing(&manual, image, program, built);
    breaks.extend(configurations::rejected(&manual, image, program));
    assert!(
        breaks.is_empty(),
        "programs that follow the baseline's manual would fail; if users gain by that, add the upgrade step to \
         CHANGELOG.md and tests/baseline-exceptions.txt:\n{}",
        breaks.join("\n")
    );
}

//! `compat`: runs the integration tests of the last released commit against today's binaries.
//!
//! The lists in `tests/offered/` guard names. These tests guard results, and a change cannot adapt them to itself.

mod checkout;
mod exceptions;
#[cfg(test)]
#[expect(
    unreachable_pub,
    reason = "the released tests call it from other crates"
)]
mod longer_lists;
mod patches;
mod selection;

use anyhow::Result;

use self::checkout::Checkout;
use crate::nextest::Nextest;
use crate::process::chosen_images;
use crate::steps::Steps;
use crate::{dist, setup};

const LAST_RELEASE: &str = "8f1e6d0d";
/// leader-elector can be upgraded from this commit too.
const FIRST_RELEASE: &str = "e882618";
const ELECTOR: &str = "leader-elector";
/// The feature that compiles leader-elector's `tests/it/upgrade.rs`.
pub(crate) const UPGRADE_FEATURE: &str = "leader-elector/old-binary";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Images to test. Without a name, all are tested.
    images: Vec<String>,
    /// Run only the old tests whose names contain this text.
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
}

/// Returns whether all tests passed, apart from the listed exceptions.
pub(crate) fn run(args: &Args) -> Result<bool> {
    let mut images = chosen_images(&args.images)?;
    let exceptions = exceptions::read()?;
    let release = Checkout::of(LAST_RELEASE)?;
    images.retain(|image| release.has_image(image));
    if images.is_empty() {
        println!("{LAST_RELEASE} has none of these images, so there is nothing to compare");
        return Ok(true);
    }

    let mut steps = Steps::default();
    let nextest = steps
        .run("setup", setup::for_tests)
        .and_then(|()| steps.run("build", || dist::binaries(&images, dist::TEST)))
        .and_then(|binaries| {
            steps.run(&format!("build {LAST_RELEASE}"), || {
                release.tests_against(&images, &binaries)
            })
        });
    let Some(mut nextest) = nextest else {
        return Ok(steps.finish());
    };
    nextest.arguments.extend(args.only.clone());
    let may_fail: Vec<&str> = exceptions.keys().map(String::as_str).collect();
    let report = nextest.run_step(&mut steps, "tests", &may_fail);

    if args.only.is_none() && images.iter().any(|image| image == ELECTOR) {
        test_upgrade(&mut steps, &release);
        test_upgrade(&mut steps, &Checkout::of(FIRST_RELEASE)?);
    }
    let is_success = steps.finish();

    if let Some(report) = report {
        println!("The tests of {LAST_RELEASE}: {}", report.totals());
        for name in report.failed() {
            match exceptions.get(&name) {
                Some(reason) => println!("allowed: {name}: {reason}"),
                None => println!("not allowed by {}: {name}", exceptions::FILE),
            }
        }
    }
    println!(
        "The binaries of {LAST_RELEASE} are in {}",
        release.binaries().display()
    );
    Ok(is_success)
}

/// Replaces the members of a running leader-elector cluster by today's binary, and back.
fn test_upgrade(steps: &mut Steps, from: &Checkout) {
    let name = format!("{ELECTOR} of {}, for upgrade.rs", from.commit);
    let Some(old_binary) = steps.run(&name, || from.binary(ELECTOR)) else {
        return;
    };
    let arguments = [
        "--package",
        ELECTOR,
        "--features",
        UPGRADE_FEATURE,
        "--test=it",
        "upgrade::",
    ];
    let mut nextest = Nextest::new("default", arguments.map(String::from).into());
    nextest.variables = vec![("OLD_LEADER_ELECTOR", old_binary.display().to_string())];
    nextest.run(steps);
}

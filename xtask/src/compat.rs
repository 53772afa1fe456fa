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
use crate::nextest::{Nextest, Shard};
use crate::process::chosen_images;
use crate::steps::Steps;
use crate::{dist, setup};

const LAST_RELEASE: &str = "c8a1fb66";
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
    /// Run only this part of the old tests. The last part includes the upgrades of leader-elector.
    #[arg(long, value_name = "N/COUNT", default_value = "1/1")]
    shard: Shard,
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
    nextest.arguments.push(args.shard.argument());
    nextest.arguments.extend(args.only.clone());
    let may_fail: Vec<&str> = exceptions.keys().map(String::as_str).collect();
    let report = nextest.run_step(&mut steps, "tests", &may_fail);

    let has_upgrades = args.only.is_none() && args.shard.is_last();
    if has_upgrades && images.iter().any(|image| image == ELECTOR) {
        test_upgrade(&mut steps, &release, &images);
        test_upgrade(&mut steps, &Checkout::of(FIRST_RELEASE)?, &images);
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
fn test_upgrade(steps: &mut Steps, from: &Checkout, images: &[String]) {
    let name = format!("{ELECTOR} of {}, for upgrade.rs", from.commit);
    let Some(old_binary) = steps.run(&name, || from.binary(ELECTOR)) else {
        return;
    };
    let mut arguments = vec![
        format!("--features={UPGRADE_FEATURE}"),
        "--test=it".to_owned(),
        format!("--filterset=package(={ELECTOR}) & test(/^upgrade::/)"),
    ];
    // Another set of packages would compile the dependencies again, with other features.
    arguments.extend(images.iter().map(|image| format!("--package={image}")));
    let mut nextest = Nextest::new("default", arguments);
    nextest.variables = vec![("OLD_LEADER_ELECTOR", old_binary.display().to_string())];
    nextest.run(steps);
}

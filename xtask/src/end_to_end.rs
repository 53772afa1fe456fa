//! `e2e`: builds the images, and runs the tests that start them in containers.

use anyhow::Result;

use crate::nextest::Nextest;
use crate::process::{Selection, chosen_images, recipes_of};
use crate::steps::Steps;
use crate::{dist, images, setup, stand_ins};

const OF_THE_COMPOSE_GUIDE: &[&str] = &[
    "ambassador-proxy",
    "container-init",
    "leader-elector",
    "log-sidecar",
    "metrics-adapter",
];

/// Filters for the tests that belong to no recipe, with the images that each runs. The tests that run all images
/// together are not listed, so no selection of images includes them.
const OTHER_TESTS: [(&str, &[&str]); 14] = [
    ("manual::scheduled_job::", &["leader-elector"]),
    ("manual::breakages::of_", OF_THE_COMPOSE_GUIDE),
    ("manual::compose_guide::", OF_THE_COMPOSE_GUIDE),
    ("manual::pods::", OF_THE_COMPOSE_GUIDE),
    (
        "applications::flask",
        &["ambassador-proxy", "log-sidecar", "metrics-adapter"],
    ),
    ("applications::jvm", &["container-init", "metrics-adapter"]),
    ("applications::nginx", &["log-sidecar"]),
    ("applications::shell_script", &["leader-elector"]),
    ("applications::the_first_example", &["metrics-adapter"]),
    ("copies::", &["workqueue-worker"]),
    ("lost_network::", &["ambassador-proxy"]),
    ("management::", &["leader-elector"]),
    ("manual::django", OF_THE_COMPOSE_GUIDE),
    ("workqueue_bucket::", &["workqueue-worker"]),
];

/// Runs the tests, and prints the totals on the last line. Returns whether all passed.
pub(crate) fn run(selection: &Selection) -> Result<bool> {
    let (nextest, images) = tests_of(&selection.images)?;

    let mut steps = Steps::default();
    // The images get the binaries of `cargo xtask test`. No test measures speed, and optimised ones take long to build.
    let report = steps
        .run("setup", prepare)
        .and_then(|()| steps.run("images", || images::build(&images, dist::TEST)))
        .and_then(|()| nextest.run(&mut steps));
    let is_success = steps.finish();

    if let Some(report) = report {
        println!("{}", report.totals());
    }
    Ok(is_success)
}

/// The tests of the selected images, or all tests if none is selected, and the images that those tests need.
pub(crate) fn tests_of(selected: &[String]) -> Result<(Nextest, Vec<String>)> {
    let mut images = chosen_images(selected)?;
    // The service `pod` of the recipes is container-init.
    images.push("container-init".to_owned());
    let mut filters = modules(selected)?;
    for (filter, needed) in OTHER_TESTS {
        if selected
            .iter()
            .any(|image| needed.contains(&image.as_str()))
        {
            filters.push(filter.to_owned());
            images.extend(needed.iter().map(ToString::to_string));
        }
    }
    images.sort();
    images.dedup();
    Ok((nextest(filters), images))
}

/// Like [`tests_of`], but container-init gets all tests, so that those of several images belong to some image.
pub(crate) fn tests_counted_for(images: &[String]) -> Result<(Nextest, Vec<String>)> {
    let has_all = images.iter().any(|image| image == "container-init");
    tests_of(if has_all { &[] } else { images })
}

/// The tests in containers, with further arguments of nextest.
pub(crate) fn nextest(further: Vec<String>) -> Nextest {
    let mut arguments = ["--package", "e2e", "--test", "containers"]
        .map(String::from)
        .to_vec();
    arguments.extend(further);
    Nextest::new("e2e", arguments)
}

/// Installs the tools, and provides the images of other projects.
pub(crate) fn prepare() -> Result<()> {
    setup::for_containers()?;
    setup::for_tests()?;
    stand_ins::provide(&e2e::main_containers::ALL)
}

/// Filters for the end-to-end tests of these images: those of their READMEs and of the recipes that
/// show them. No filter means all tests.
fn modules(images: &[String]) -> Result<Vec<String>> {
    let mut modules = Vec::new();
    for image in images {
        modules.push(format!("images::{}", image.replace('-', "_")));
        modules.push(format!("manual::{}", image.replace('-', "_")));
        modules.push(format!("manual::breakages::{}", image.replace('-', "_")));
        modules.push(format!("manual::procedures::{}", image.replace('-', "_")));
        let recipes = recipes_of(image)?.into_iter();
        modules.extend(recipes.map(|recipe| format!("{}::", recipe.replace('-', "_"))));
    }
    Ok(modules)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Modules whose tests run all images together.
    const OF_ALL_IMAGES: [&str; 7] = [
        "document_search::",
        "monitoring::",
        "overload::",
        "podman::",
        "release::",
        "restricted::",
        "usual_file::",
    ];

    #[test]
    fn each_test_is_selected_by_an_image_or_needs_all() {
        let mut filters = modules(&chosen_images(&[]).unwrap()).unwrap();
        filters.extend(OTHER_TESTS.map(|(filter, _)| filter.to_owned()));
        filters.extend(OF_ALL_IMAGES.map(String::from));

        let mut tests = Vec::new();
        for entry in std::fs::read_dir(e2e::root().join("tests/e2e/tests/containers")).unwrap() {
            let path = entry.unwrap().path();
            let module = path.file_stem().unwrap().display();
            let source = std::fs::read_to_string(&path).unwrap_or_default();
            for rest in source.split("#[test]\nfn ").skip(1) {
                tests.push(format!("{module}::{}", rest.split_once('(').unwrap().0));
            }
        }
        assert!(!tests.is_empty());
        tests.retain(|test| !filters.iter().any(|filter| test.starts_with(filter)));
        assert!(tests.is_empty(), "add these to OTHER_TESTS: {tests:?}");
    }
}

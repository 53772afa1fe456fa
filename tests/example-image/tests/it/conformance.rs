//! Runs the shared tests of the management interface on the example image.

use testing::conformance::{CANARY, Setup, Subject};

testing::management_conformance!(subject());

fn subject() -> Subject {
    let setup = |_: &std::path::Path, _: &str| {
        let auth = ("EXAMPLE_IMAGE_AUTH".to_owned(), CANARY.to_owned());
        Setup {
            env: vec![auth],
            ..Setup::default()
        }
    };
    Subject {
        program: crate::process::program(),
        setup,
        resting: &[],
        misnamed: &[],
    }
}

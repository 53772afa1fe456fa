//! Opens state that released versions have stored, with the program as it is built today.
//!
//! An image keeps samples of such state in `tests/released/COMMIT/CASE/`. `state.tar.gz` is the directory that
//! the version of this commit left behind. `EXPECTED` is a [transcript](crate::transcript) of the commands that open
//! it, which run in the unpacked directory. [`crate::released!`] makes a test of each sample.
//!
//! If such a test fails, let the program read the old format too. `EXPECTED` may follow a renamed flag or a reworded
//! message, but the sample and its data never change.
//!
//! For a sample of another version, stop or kill that version and pack its directory with
//! `tar -C DIR -czf state.tar.gz .`. It must not contain the name of a person or a path of your machine.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::transcript::Session;

/// Makes a test of each sample of an image, and one that fails if a sample has no test.
///
/// ```text
/// testing::released!(env!("CARGO_BIN_EXE_…"); name_of_the_test: "COMMIT/CASE", …);
/// ```
#[macro_export]
macro_rules! released {
    ($program:expr; $($name:ident: $sample:literal),+ $(,)?) => {
        const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");

        $(
            #[test]
            fn $name() {
                let sample = std::path::Path::new(SAMPLES).join($sample);
                if let Err(failure) = $crate::released::open($program.as_ref(), &sample) {
                    panic!("{failure}");
                }
            }
        )+

        #[test]
        fn every_sample_has_a_test() {
            let tested = [$($sample),+];
            assert_eq!($crate::released::untested(SAMPLES.as_ref(), &tested), Vec::<String>::new());
        }
    };
}

/// Unpacks a copy of a sample and runs its commands with `program`.
///
/// # Errors
/// A command printed something else than expected, or did not end.
///
/// # Panics
/// The sample cannot be read, or a tool is missing that `cargo xtask setup` installs.
pub fn open(program: &Path, sample: &Path) -> anyhow::Result<()> {
    let session = Session::new(program);
    let archive = sample.join("state.tar.gz");
    let unpacked = Command::new("tar")
        .arg("-xzpf")
        .arg(&archive)
        .arg("-C")
        .arg(session.working_dir())
        .status()
        .expect("tar is installed (`cargo xtask setup`)");
    assert!(unpacked.success(), "{}: {unpacked}", archive.display());

    session.follow(&sample.join("EXPECTED"))
}

/// The samples in a directory that are not among the `tested` ones, as `COMMIT/CASE`.
///
/// # Panics
/// The directory cannot be read.
#[must_use]
pub fn untested(samples: &Path, tested: &[&str]) -> Vec<String> {
    let mut untested = Vec::new();
    for commit in fs::read_dir(samples).unwrap() {
        let commit = commit.unwrap();
        for case in fs::read_dir(commit.path()).unwrap() {
            let name = Path::new(&commit.file_name()).join(case.unwrap().file_name());
            let name = name.display().to_string();
            if !tested.contains(&name.as_str()) {
                untested.push(name);
            }
        }
    }
    untested
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_without_a_test_are_found() {
        let samples = tempfile::tempdir().unwrap();
        for case in ["1a/clean", "1a/killed", "2b/clean"] {
            fs::create_dir_all(samples.path().join(case)).unwrap();
        }
        assert_eq!(
            untested(samples.path(), &["1a/clean", "2b/clean"]),
            ["1a/killed"]
        );
    }
}

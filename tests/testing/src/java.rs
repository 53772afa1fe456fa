//! Compiles the Java programs of tests.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::python::checked;

/// Flags with which a JVM that runs for a few seconds needs half the CPU time.
pub const QUICK_START: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// Compiles source files with the compiler `javac`, unless another test has done that. Returns the directory with the
/// classes, which is below `cache`.
///
/// # Panics
/// The sources cannot be read or compiled.
#[must_use]
pub fn classes(mut javac: Command, sources: &[PathBuf], cache: &Path) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    format!("{javac:?}").hash(&mut hasher);
    for source in sources {
        fs::read(source).unwrap().hash(&mut hasher);
    }
    let classes = cache.join(format!("java-{:016x}", hasher.finish()));
    fs::create_dir_all(&classes).unwrap();

    // Tests in other processes may need the same classes at this moment.
    let lock = File::create(classes.join("lock")).unwrap();
    lock.lock().unwrap();
    let done = classes.join("done");
    if !done.exists() {
        javac.args(QUICK_START.map(|flag| format!("-J{flag}")));
        javac.arg("-d").arg(&classes).args(sources);
        checked(&mut javac).unwrap_or_else(|error| panic!("{error}"));
        fs::write(done, "").unwrap();
    }
    classes
}

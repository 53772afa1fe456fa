//! Replaces files as Kubernetes does in the volume of a `ConfigMap` or a Secret.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

/// Writes files, given as name and text, into a new directory, and points the link `..data` in `dir` to it. Each file
/// appears in `dir` as a link through `..data`.
///
/// # Panics
/// A file cannot be written.
pub fn mount(dir: &Path, files: &[(&str, &str)]) {
    let version = tempfile::tempdir_in(dir).unwrap().keep();
    for (name, text) in files {
        fs::write(version.join(name), text).unwrap();
    }

    replace_link(dir, "..data", &version);
    for (name, _) in files {
        replace_link(dir, name, &Path::new("..data").join(name));
    }
}

fn replace_link(dir: &Path, name: &str, target: &Path) {
    let next = dir.join("..next");
    symlink(target, &next).unwrap();
    fs::rename(&next, dir.join(name)).unwrap();
}

//! Reads the mount table of this process to find out how the logs are mounted.

use std::fs;
use std::path::{Path, PathBuf};

/// Whether a directory is on an `emptyDir` of Kubernetes, so that no earlier pod has had its files.
pub(crate) fn is_ephemeral(dir: &Path) -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    is_on_empty_dir(dir, &mounts)
}

/// Whether the device with these numbers is a mount of fuse-overlayfs.
pub(super) fn is_fuse_overlay(major: u32, minor: u32) -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let device = format!("{major}:{minor}");
    mounts.lines().any(|line| {
        line.split(' ').nth(2) == Some(&device) && line.contains(" - fuse.fuse-overlayfs ")
    })
}

/// The files and directories on which something is mounted.
pub(super) fn mount_points() -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    parse(&mounts)
        .map(|(_, path)| PathBuf::from(path.replace(r"\040", " ")))
        .collect()
}

/// `mounts` has a line for each mount. Its fourth field is the mounted directory, and its fifth one the mount point.
fn parse(mounts: &str) -> impl Iterator<Item = (&str, &str)> {
    mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        Some((fields.next()?, fields.next()?))
    })
}

/// The mounted directory of the innermost mount that contains `dir`.
fn source_of<'m>(dir: &Path, mounts: &'m str) -> Option<&'m str> {
    parse(mounts)
        .filter(|(_, mount_point)| dir.starts_with(mount_point.replace(r"\040", " ")))
        .max_by_key(|(_, mount_point)| mount_point.len())
        .map(|(source, _)| source)
}

fn is_on_empty_dir(dir: &Path, mounts: &str) -> bool {
    source_of(dir, mounts).is_some_and(|source| source.contains("/kubernetes.io~empty-dir/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_innermost_mount_of_a_dir_counts() {
        let mounts = "1 0 0:1 / / rw - overlay overlay rw\n\
            2 1 8:1 /var/lib/kubelet/pods/7/volumes/kubernetes.io~empty-dir/logs /logs rw - ext4 /dev/sda1 rw\n\
            3 2 8:2 / /logs/kept rw - ext4 /dev/sdb rw\n";
        for (dir, expected) in [
            ("/logs", true),
            ("/logs/web", true),
            ("/logs/kept/web", false),
            ("/logs2", false),
        ] {
            assert_eq!(is_on_empty_dir(Path::new(dir), mounts), expected);
        }
    }
}

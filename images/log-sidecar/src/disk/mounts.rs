//! Reads the mount table of this process to find out how the logs are mounted.

use std::path::{Path, PathBuf};

use processes::MountTable;

/// Whether a directory is on an `emptyDir` of Kubernetes, so that no earlier pod has had its files.
pub(crate) fn is_ephemeral(dir: &Path) -> bool {
    is_on_empty_dir(dir, &MountTable::read())
}

/// Whether the device with these numbers is a mount of fuse-overlayfs.
pub(super) fn is_fuse_overlay(major: u32, minor: u32) -> bool {
    MountTable::read()
        .iter()
        .any(|mount| mount.device == (major, minor) && mount.file_system == "fuse.fuse-overlayfs")
}

/// The files and directories on which something is mounted.
pub(super) fn mount_points() -> Vec<PathBuf> {
    let mounts = MountTable::read();
    mounts.iter().map(|mount| mount.point.clone()).collect()
}

fn is_on_empty_dir(dir: &Path, mounts: &MountTable) -> bool {
    mounts.containing(dir).is_some_and(|mount| {
        let root = mount.root.to_string_lossy();
        root.contains("/kubernetes.io~empty-dir/")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_innermost_mount_of_a_dir_counts() {
        let mounts = "1 0 0:1 / / rw - overlay overlay rw\n\
            2 1 8:1 /var/lib/kubelet/pods/7/volumes/kubernetes.io~empty-dir/logs /logs rw - ext4 /dev/sda1 rw\n\
            3 2 8:2 / /logs/kept rw - ext4 /dev/sdb rw\n";
        let mounts = MountTable::parse(mounts.as_bytes());
        for (dir, expected) in [
            ("/logs", true),
            ("/logs/web", true),
            ("/logs/kept/web", false),
            ("/logs2", false),
        ] {
            assert_eq!(is_on_empty_dir(Path::new(dir), &mounts), expected);
        }
    }
}

//! Reads the mount table of this process to find out how the logs are mounted.

use std::fs;
use std::path::{Path, PathBuf};

/// Whether a directory is on an `emptyDir` of Kubernetes, so that no earlier pod has had its files.
pub(crate) fn is_ephemeral(dir: &Path) -> bool {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    is_on_empty_dir(dir, &mounts)
}

/// The files and directories on which something is mounted.
pub(super) fn mount_points() -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mount_points = parse(&mounts).map(|(_, path)| PathBuf::from(path.replace(r"\040", " ")));
    mount_points.collect()
}

/// `mounts` has a line for each mount. Its fourth field is the mounted directory, and its fifth one the mount point.
fn parse(mounts: &str) -> impl Iterator<Item = (&str, &str)> {
    mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        Some((fields.next()?, fields.next()?))
    })
}

fn is_on_empty_dir(dir: &Path, mounts: &str) -> bool {
    let innermost = parse(mounts)
        .filter(|(_, mount_point)| dir.starts_with(mount_point))
        .max_by_key(|(_, mount_point)| mount_point.len());
    innermost.is_some_and(|(source, _)| source.contains("/kubernetes.io~empty-dir/"))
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

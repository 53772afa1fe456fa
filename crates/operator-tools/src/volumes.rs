//! Reads the mount table to find out whether a data directory outlives its container.

use std::path::{Path, PathBuf};

use processes::MountTable;
use rustix::fs::{StatVfsMountFlags, statvfs};

/// The files with which Docker and Podman mark a container.
const ENGINE_MARKS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];
const ON_TMPFS: &str = "on a tmpfs";

/// Where a directory is, such as `on an anonymous volume`, if it is lost with this process's container. The directory
/// need not exist yet.
#[must_use]
pub fn transient_place(dir: &Path) -> Option<&'static str> {
    let dir = std::path::absolute(dir).ok()?;
    let dir = dir.ancestors().find_map(|dir| dir.canonicalize().ok())?;
    // A process that a shell has started in a development container does not own that container.
    let is_main = std::os::unix::process::parent_id() <= 1;
    let has_mark = ENGINE_MARKS.iter().any(|mark| Path::new(mark).exists());
    place_in(&dir, &MountTable::read(), is_main, has_mark)
}

/// Like [`transient_place`], if no other container sees the directory. The engines mount the tmpfs of a container with
/// `nodev`. One without that option is a named volume.
#[must_use]
pub fn private_place(dir: &Path) -> Option<&'static str> {
    let is_shared = || statvfs(dir).is_ok_and(|it| !it.f_flag.contains(StatVfsMountFlags::NODEV));
    transient_place(dir).filter(|place| *place != ON_TMPFS || !is_shared())
}

/// A data directory is on the root file system of a read-only container.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} is on no volume, and the container is read-only; in Compose, add \"state:{0}\" to the `volumes` of this \
     service, and `state: {{}}` to those of the project"
)]
pub struct MissingVolume(PathBuf);

/// Makes sure that a read-only container has a volume for a data directory, which need not exist yet.
///
/// # Errors
/// The directory is on no volume. The error names the directory that the image has prepared for one.
pub fn ensure_mounted(dir: &Path) -> Result<(), MissingVolume> {
    let dir = std::path::absolute(dir).unwrap_or_default();
    let Some(existing) = dir.ancestors().find_map(|dir| dir.canonicalize().ok()) else {
        return Ok(());
    };
    let root = Path::new("/");
    let is_read_only =
        statvfs(&existing).is_ok_and(|it| it.f_flag.contains(StatVfsMountFlags::RDONLY));
    let is_on_root = || {
        MountTable::read()
            .containing(&existing)
            .is_some_and(|it| it.point == root)
    };
    if !is_read_only || !is_on_root() {
        return Ok(());
    }
    Err(MissingVolume(if existing == root { dir } else { existing }))
}

fn place_in(
    dir: &Path,
    mounts: &MountTable,
    is_main: bool,
    has_mark: bool,
) -> Option<&'static str> {
    let mount = mounts.containing(dir)?;

    if is_anonymous_volume(&mount.root.to_string_lossy()) {
        Some("on an anonymous volume")
    } else if is_main
        && mount.point == Path::new("/")
        && (has_mark || mount.file_system.contains("overlay"))
    {
        Some("on no volume")
    } else if is_main && has_mark && mount.file_system == "tmpfs" && mount.root == Path::new("/") {
        Some(ON_TMPFS)
    } else {
        None
    }
}

/// Both engines keep a volume in `NAME/_data`, and name an anonymous one with 64 hexadecimal digits.
fn is_anonymous_volume(source: &str) -> bool {
    let name = source
        .strip_suffix("/_data")
        .and_then(|volume| volume.rsplit('/').next());
    name.is_some_and(|name| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "1 0 0:1 / / rw - overlay overlay rw";

    #[test]
    fn anonymous_volumes_are_recognized_by_their_generated_names() {
        for (source, expected) in [
            ("/var/lib/docker/volumes/ID/_data", true),
            (
                "/ann/.local/share/containers/storage/volumes/ID/_data",
                true,
            ),
            ("/ID/_data", true),
            ("/var/lib/docker/volumes/shop_saved/_data", false),
            // A persistent volume of a Kubernetes node that is itself a container.
            ("/var/lib/docker/volumes/ID/_data/local-path/pvc-1", false),
        ] {
            let source = source.replace("ID", &"3f".repeat(32));
            let mounts =
                format!("{ROOT}\n2 1 8:1 {source} /my\\040data rw shared:1 - ext4 /dev/sda1 rw");
            let mounts = MountTable::parse(mounts.as_bytes());
            assert_eq!(
                place_in(Path::new("/my data/store"), &mounts, true, true).is_some(),
                expected,
                "{source}"
            );
        }
    }

    #[test]
    fn the_root_is_transient_only_for_the_main_process_of_a_container() {
        let dir = Path::new("/data");
        let overlay_root = MountTable::parse(ROOT.as_bytes());
        let plain_root = MountTable::parse(b"1 0 8:1 / / rw - btrfs /dev/sda1 rw");
        assert_eq!(
            place_in(dir, &overlay_root, true, false),
            Some("on no volume")
        );
        assert_eq!(place_in(dir, &plain_root, true, true), Some("on no volume"));
        assert_eq!(place_in(dir, &plain_root, true, false), None);
        assert_eq!(place_in(dir, &overlay_root, false, true), None);
    }
}

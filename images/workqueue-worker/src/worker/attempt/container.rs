//! Finds out whether a directory is deleted together with the container of this process.

use std::path::Path;
use std::sync::LazyLock;

use rustix::fs::{AtFlags, CWD, StatxFlags, statfs, statx};

/// Files that Docker and Podman put into their containers.
const MARKERS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];
/// The type of file system that containerd and CRI-O use for the root of a container.
const OVERLAYFS: rustix::fs::FsWord = 0x794c_7630;

/// The device and the mount id. Linux before 5.8 reports only the device.
type Mount = (u32, u32, u64);

/// The mount of `/`, if this process runs in a container.
static CONTAINER_ROOT: LazyLock<Option<Mount>> = LazyLock::new(|| {
    let is_container = MARKERS.iter().any(|marker| Path::new(marker).exists())
        || statfs("/").is_ok_and(|root| root.f_type == OVERLAYFS);
    mount_of(Path::new("/")).filter(|_| is_container)
});

/// Whether a directory, which need not exist yet, is in the container's own file system instead of a volume.
pub(super) fn is_ephemeral(directory: &Path) -> bool {
    CONTAINER_ROOT.is_some_and(|root| mount_of(directory) == Some(root))
}

fn mount_of(directory: &Path) -> Option<Mount> {
    let directory = std::path::absolute(directory).ok()?;
    let status = (directory.ancestors())
        .find_map(|path| statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok())?;
    Some((
        status.stx_dev_major,
        status.stx_dev_minor,
        status.stx_mnt_id,
    ))
}

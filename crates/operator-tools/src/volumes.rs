//! Reads the mount table to find out whether a data directory outlives its container.

use std::fs;
use std::path::Path;

/// The files with which Docker and Podman mark a container.
const ENGINE_MARKS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

/// Where a directory is, such as `on an anonymous volume`, if it is lost with this process's container. The directory
/// need not exist yet.
#[must_use]
pub fn transient_place(dir: &Path) -> Option<&'static str> {
    let dir = std::path::absolute(dir).ok()?;
    let dir = dir.ancestors().find_map(|dir| dir.canonicalize().ok())?;
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    // A process that a shell has started in a development container does not own that container.
    let is_main = std::os::unix::process::parent_id() <= 1;
    let has_mark = ENGINE_MARKS.iter().any(|mark| Path::new(mark).exists());
    place_in(&dir, &String::from_utf8_lossy(&mounts), is_main, has_mark)
}

struct Mount<'a> {
    /// The mounted directory within its file system.
    source: &'a str,
    point: &'a str,
    file_system: &'a str,
}

fn parse(line: &str) -> Option<Mount<'_>> {
    let mut fields = line.split(' ').skip(3);
    Some(Mount {
        source: fields.next()?,
        point: fields.next()?,
        file_system: fields.skip_while(|field| *field != "-").nth(1)?,
    })
}

fn place_in(dir: &Path, mounts: &str, is_main: bool, has_mark: bool) -> Option<&'static str> {
    let mount = mounts
        .lines()
        .filter_map(parse)
        .filter(|mount| dir.starts_with(mount.point.replace(r"\040", " ")))
        .max_by_key(|mount| mount.point.len())?;

    if is_anonymous_volume(mount.source) {
        Some("on an anonymous volume")
    } else if is_main && mount.point == "/" && (has_mark || mount.file_system.contains("overlay")) {
        Some("on no volume")
    } else if is_main && has_mark && mount.file_system == "tmpfs" && mount.source == "/" {
        Some("on a tmpfs")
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
        let plain_root = "1 0 8:1 / / rw - btrfs /dev/sda1 rw";
        assert_eq!(place_in(dir, ROOT, true, false), Some("on no volume"));
        assert_eq!(place_in(dir, plain_root, true, true), Some("on no volume"));
        assert_eq!(place_in(dir, plain_root, true, false), None);
        assert_eq!(place_in(dir, ROOT, false, true), None);
    }
}

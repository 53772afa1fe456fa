//! Reads the mount table of this process from `/proc/self/mountinfo`.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// The mounts that a process sees, in the kernel's order.
#[derive(Debug)]
pub struct MountTable(Vec<Mount>);

/// One line of the mount table.
#[derive(Debug, PartialEq)]
pub struct Mount {
    /// The major and minor number of the device.
    pub device: (u32, u32),
    /// The mounted directory or file, as a path within its own file system.
    pub root: PathBuf,
    /// The path at which the process sees the mount.
    pub point: PathBuf,
    /// The type of the file system, such as `ext4` or `fuse.sshfs`.
    pub file_system: String,
}

// === impl MountTable ===

impl MountTable {
    /// Reads the table of this process. Without `/proc`, the table is empty.
    #[must_use]
    pub fn read() -> Self {
        Self::parse(&fs::read("/proc/self/mountinfo").unwrap_or_default())
    }

    /// Parses the content of a `mountinfo` file, whose paths need not be UTF-8. Malformed lines are skipped.
    #[must_use]
    pub fn parse(content: &[u8]) -> Self {
        let lines = content.split(|byte| *byte == b'\n');
        Self(lines.filter_map(Mount::parse).collect())
    }

    /// Iterates over all mounts.
    pub fn iter(&self) -> impl Iterator<Item = &Mount> {
        self.0.iter()
    }

    /// The innermost mount that contains an absolute path. The last of several mounts at one point hides the others.
    #[must_use]
    pub fn containing(&self, path: &Path) -> Option<&Mount> {
        self.iter()
            .filter(|mount| path.starts_with(&mount.point))
            .max_by_key(|mount| mount.point.as_os_str().len())
    }
}

// === impl Mount ===

impl Mount {
    fn parse(line: &[u8]) -> Option<Self> {
        // A line begins with the ids of the mount and of its parent.
        let mut fields = line.split(|byte| *byte == b' ').skip(2);
        let (major, minor) = str::from_utf8(fields.next()?).ok()?.split_once(':')?;
        let root = fields.next()?;
        let point = fields.next()?;
        // A dash ends the optional fields.
        let file_system = fields.skip_while(|field| *field != b"-").nth(1)?;

        Some(Self {
            device: (major.parse().ok()?, minor.parse().ok()?),
            root: unescape(root).into(),
            point: unescape(point).into(),
            file_system: unescape(file_system).to_string_lossy().into_owned(),
        })
    }
}

/// Decodes the octal escapes, such as `\040`, that the kernel writes for spaces, tabs, newlines and backslashes.
fn unescape(mut field: &[u8]) -> OsString {
    let mut bytes = Vec::with_capacity(field.len());
    while let Some((&first, rest)) = field.split_first() {
        let (byte, rest) = split_escape(field).unwrap_or((first, rest));
        bytes.push(byte);
        field = rest;
    }
    OsString::from_vec(bytes)
}

fn split_escape(field: &[u8]) -> Option<(u8, &[u8])> {
    let (digits, rest) = field.strip_prefix(b"\\")?.split_at_checked(3)?;
    let byte = u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok()?;
    Some((byte, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_keep_their_bytes_and_escapes_are_decoded_once() {
        let table = MountTable::parse(
            b"malformed\n2 1 8:17 /caf\xe9 /a\\040b\\011c\\012d\\134040\\9 rw shared:1 master:2 - ext4 /dev/sdb1 rw\n",
        );
        let expected = Mount {
            device: (8, 17),
            root: OsString::from_vec(b"/caf\xe9".to_vec()).into(),
            point: "/a b\tc\nd\\040\\9".into(),
            file_system: "ext4".to_owned(),
        };
        assert_eq!(table.0, [expected]);
    }

    #[test]
    fn a_path_belongs_to_the_last_of_its_innermost_mounts() {
        let table = MountTable::parse(
            b"2 1 8:1 / /logs rw - ext4 /dev/sda1 rw\n\
              3 2 0:2 / /logs rw - tmpfs tmpfs rw\n\
              1 0 0:1 / / rw - overlay overlay rw\n",
        );
        for (path, expected) in [("/logs/web", "tmpfs"), ("/logs2", "overlay")] {
            assert_eq!(
                table.containing(Path::new(path)).unwrap().file_system,
                expected
            );
        }
    }

    #[test]
    fn the_table_of_this_process_has_proc() {
        let table = MountTable::read();
        assert_eq!(
            table
                .containing(Path::new("/proc/self"))
                .unwrap()
                .file_system,
            "proc"
        );
    }
}

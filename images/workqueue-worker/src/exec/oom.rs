//! Counts the processes that the kernel has killed because the container was out of memory.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

use processes::Cgroup;

/// The number of kills so far, if the system reports it.
pub(super) fn kills() -> Option<u64> {
    read_kills(events_file()?)
}

/// The file stays open, because it is read before every command. [`processes::oom_kills`] would find and open
/// it each time.
fn events_file() -> Option<&'static File> {
    static FILE: OnceLock<File> = OnceLock::new();

    FILE.get().or_else(|| {
        let path = Cgroup::own("memory").file(&["memory.events", "memory.oom_control"])?;
        let file = File::open(path).ok()?;
        Some(FILE.get_or_init(|| file))
    })
}

fn read_kills(file: &File) -> Option<u64> {
    let mut text = [0; 1024];
    let length = file.read_at(&mut text, 0).ok()?;
    str::from_utf8(&text[..length])
        .ok()?
        .lines()
        .find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::read_kills;

    #[test]
    fn an_open_file_gives_the_current_count_in_both_cgroup_versions() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [
            ("oom 9\noom_kill 2\noom_group_kill 0\n", Some(2)),
            ("oom_kill_disable 0\nunder_oom 0\noom_kill 3\n", Some(3)),
            ("oom_kill_disable 0\n", None),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(read_kills(file.as_file()), expected);
        }
    }
}

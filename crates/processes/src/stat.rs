//! Parses the file `stat` of a process or a thread, which proc_pid_stat(5) describes.

use std::fs::File;
use std::os::unix::fs::FileExt;

use rustix::process::Pid;

/// Number of the first field after the name. The manual page counts from 1.
const FIELD_AFTER_NAME: usize = 3;
/// More than the kernel can write for the fields that [`Stat`] has.
const BYTES_MAX: usize = 1024;
/// `PF_FORKNOEXEC` among the flags of a process.
const FORKED_WITHOUT_EXEC: u64 = 0x40;

/// A process or a thread at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// Name of the program or the thread. The kernel keeps at most 15 bytes of it.
    pub name: String,
    /// The state as a letter, such as `R` for running.
    pub state: char,
    /// The parent process, unless it is outside the PID namespace.
    pub parent: Option<Pid>,
    /// The process group, unless it is outside the PID namespace.
    pub group: Option<Pid>,
    /// Whether the process has a controlling terminal.
    pub has_terminal: bool,
    /// Whether the process has not called `exec` since it was forked.
    pub is_only_forked: bool,
    /// CPU time in user mode, in clock ticks.
    pub user_ticks: u64,
    /// CPU time in the kernel, in clock ticks.
    pub kernel_ticks: u64,
    /// CPU time of the children that the process has reaped, in clock ticks.
    pub reaped_ticks: u64,
    /// Number of threads in the process.
    pub threads: u64,
    /// When the process started, in clock ticks since the boot.
    pub start_ticks: u64,
    /// Size of the virtual memory, in bytes.
    pub virtual_bytes: u64,
    /// Size of the resident memory, in pages.
    pub resident_pages: u64,
    /// The signal that has stopped the process. Older kernels do not show it.
    pub stop_signal: Option<i32>,
}

impl Stat {
    /// Reads the file at a path such as `/proc/self/stat`. Returns `None` if the process or thread does not exist.
    #[must_use]
    pub fn read(path: impl AsRef<std::path::Path>) -> Option<Self> {
        Self::read_open(&File::open(path).ok()?)
    }

    /// Reads a process. Returns `None` if it does not exist.
    #[must_use]
    pub fn of(pid: Pid) -> Option<Self> {
        Self::read(format!("/proc/{pid}/stat"))
    }

    /// Reads the current values from an open file, which can be used again. Returns `None` after the process or thread
    /// is gone.
    #[must_use]
    pub fn read_open(file: &File) -> Option<Self> {
        let mut bytes = [0; BYTES_MAX];
        let length = file.read_at(&mut bytes, 0).ok()?;
        Self::parse(&bytes[..length])
    }

    /// CPU time of the process or thread itself, in clock ticks.
    #[must_use]
    pub fn own_ticks(&self) -> u64 {
        self.user_ticks + self.kernel_ticks
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        // The name may contain any bytes, including spaces and parentheses. Only a letter and numbers follow it.
        let text = String::from_utf8_lossy(bytes);
        let (_, after_id) = text.split_once('(')?;
        let (name, after_name) = after_id.rsplit_once(") ")?;

        let fields: Vec<&str> = after_name.split_ascii_whitespace().collect();
        let number = |field: usize| fields.get(field - FIELD_AFTER_NAME)?.parse::<u64>().ok();
        let process = |field| Pid::from_raw(i32::try_from(number(field)?).ok()?);
        Some(Self {
            name: name.to_owned(),
            state: after_name.chars().next()?,
            parent: process(4),
            group: process(5),
            has_terminal: number(7) != Some(0),
            is_only_forked: number(9)? & FORKED_WITHOUT_EXEC != 0,
            user_ticks: number(14)?,
            kernel_ticks: number(15)?,
            reaped_ticks: number(16)? + number(17)?,
            threads: number(20)?,
            start_ticks: number(22)?,
            virtual_bytes: number(23)?,
            resident_pages: number(24)?,
            stop_signal: match number(52) {
                Some(signal @ 1..) if after_name.starts_with('T') => i32::try_from(signal).ok(),
                _ => None,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_cannot_fake_its_fields() {
        let line = b"7 (a) Z 9 (\xff) S 1 0 7 0 -1 64 0 0 0 0 10 20 3 4 20 0 2 0 100 4096 55\n";
        let expected = Stat {
            name: "a) Z 9 (\u{fffd}".to_owned(),
            state: 'S',
            parent: Some(Pid::INIT),
            group: None,
            has_terminal: false,
            is_only_forked: true,
            user_ticks: 10,
            kernel_ticks: 20,
            reaped_ticks: 7,
            threads: 2,
            start_ticks: 100,
            virtual_bytes: 4096,
            resident_pages: 55,
            stop_signal: None,
        };
        assert_eq!(Stat::parse(line), Some(expected));
    }

    #[test]
    fn an_open_file_can_be_read_again() {
        let file = File::open("/proc/thread-self/stat").unwrap();
        for _ in 0..2 {
            let stat = Stat::read_open(&file).unwrap();
            assert_eq!(stat.state, 'R');
            assert_eq!(stat.parent, rustix::process::getppid());
        }
    }
}
